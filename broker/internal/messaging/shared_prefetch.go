package messaging

// sharedPrefetch implements SetSharedPrefetch. It limits the total number of unacked
// deliveries over all consumers of a channel.
//
// Each group enforces the limit separately. If a channel consumes from several groups, the total of
// their deliveries may exceed the limit. The excess deliveries are parked in this struct until acks
// make room. The struct is unused while there is no limit. The outbox's lock guards it.
type sharedPrefetch struct {
	limit  int
	sent   int // number of unsettled deliveries in the outbox or at the client
	parked []delivery
}

// set changes the limit; 0 means no limit. s.sent is not kept up to date without a limit.
// REQUIRES: if this call introduces a limit, the caller has set s.sent to the consumers' unacked deliveries.
func (s *sharedPrefetch) set(limit int, o *output) {
	s.limit = limit
	s.sendParked(o)
}

// offer puts a delivery into the outbox, or parks it if the limit is reached. REQUIRES: s.limit > 0.
func (s *sharedPrefetch) offer(d delivery, o *output) {
	if s.sent >= s.limit {
		s.parked = append(s.parked, d)
		return
	}
	s.sent++
	o.PutDelivery(d)
}

// settled makes room for n more deliveries. s.sent has never counted the deliveries that were still in the outbox when
// the limit was introduced. n may include those, so the count stops at 0.
func (s *sharedPrefetch) settled(n int, o *output) {
	s.sent = max(s.sent-n, 0)
	s.sendParked(o)
}

func (s *sharedPrefetch) sendParked(o *output) {
	for len(s.parked) > 0 && (s.limit == 0 || s.sent < s.limit) {
		o.PutDelivery(s.parked[0])
		s.parked[0] = delivery{}
		s.parked = s.parked[1:]
		s.sent++
	}
	if len(s.parked) == 0 {
		s.parked = nil
	}
}

// sendAllTo sends all parked deliveries of a consumer that the client has cancelled, or that has timed out. It ignores
// the limit, because the deliveries must precede the consumer's end.
func (s *sharedPrefetch) sendAllTo(to *consumer, o *output) {
	for _, d := range s.remove(to.tag) {
		s.sent++
		o.PutDelivery(d)
	}
}

// remove removes and returns the parked deliveries for a consumer tag.
func (s *sharedPrefetch) remove(tag string) (removed []delivery) {
	kept := s.parked[:0]
	for _, d := range s.parked {
		if d.to.tag == tag {
			removed = append(removed, d)
		} else {
			kept = append(kept, d)
		}
	}
	clear(s.parked[len(kept):])
	s.parked = kept
	return removed
}
