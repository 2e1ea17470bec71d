package links

import (
	"slices"
	"time"
)

// A message that the destination can't take must neither be lost nor stop the other messages. So a pump
// sets the message aside, and leaves it unacked at the source. Rejecting the message would lose it unless
// the source dead-letters it. Reconnecting would count against the delivery limit of every prefetched message.

// retryPerRoute is added to the pause between retries, once for each route that leads to no queue.
// This keeps the retry traffic low even if there are many such routes.
const retryPerRoute = 50 * time.Millisecond

// route is the address of a publish.
type route struct{ exchange, key string }

func (m *message) route() route { return route{m.out.Exchange, m.out.Key} }

// aside holds the messages that a transfer has set aside.
type aside struct {
	count  int    // the number of messages that were set aside and are not settled
	reason string // why the first of them was set aside; "" if count is 0
	// unrouted holds the messages of each route that leads to no queue, oldest first. The pump retries only
	// the oldest, and the others wait behind it. So the messages of one route stay in order.
	unrouted map[route][]*message
	due      []*message       // the oldest message of each route, unless its retry has begun
	retry    <-chan time.Time // nil if due is empty
}

func (t *transfer) setAside(m *message, reason string) {
	if !m.isAside {
		m.isAside = true
		t.aside.count++
	}
	if t.aside.reason == "" {
		t.aside.reason = "messages stay unacked at the source: " + reason
		t.attempt.waiting(t.aside.reason)
	}
}

// divert sets a message aside if it must not be published now, and reports whether it did.
func (t *transfer) divert(m *message) bool {
	if m.unfit != "" {
		t.setAside(m, m.unfit)
		t.releaseRoute(m)
		t.from.release(m) // Only the next attempt tries this message again.
		return true
	}
	if waiting := t.aside.unrouted[m.route()]; len(waiting) > 0 && waiting[0] != m {
		t.awaitRoute(m, t.aside.reason)
		return true
	}
	return false
}

// awaitRoute sets a message aside until its route leads to a queue.
func (t *transfer) awaitRoute(m *message, reason string) {
	t.setAside(m, reason)
	m.confirm, m.returned = nil, false
	a, r := &t.aside, m.route()
	if waiting := a.unrouted[r]; len(waiting) == 0 || waiting[0] != m {
		a.unrouted[r] = append(waiting, m)
	}
	if a.unrouted[r][0] != m {
		return
	}
	if a.due = append(a.due, m); a.retry == nil {
		a.retry = time.After(maxPause + time.Duration(len(a.unrouted))*retryPerRoute)
	}
}

func (t *transfer) retryRoutes() {
	t.refused = append(t.refused, t.aside.due...)
	t.aside.due, t.aside.retry = nil, nil
}

// releaseRoute unblocks the messages that are waiting behind m.
func (t *transfer) releaseRoute(m *message) {
	if waiting := t.aside.unrouted[m.route()]; len(waiting) > 0 && waiting[0] == m {
		delete(t.aside.unrouted, m.route())
		t.refused = slices.Concat(waiting[1:], t.refused)
	}
}

// settleAside records that the destination has stored a message that was set aside.
func (t *transfer) settleAside(m *message) {
	t.releaseRoute(m)
	if t.aside.count--; t.aside.count == 0 {
		t.aside.reason = ""
		t.attempt.waiting("")
	}
}

// resume continues after the destination has closed the channel because of one message. The destination
// does not say which message, so the pump publishes one at a time until the refusal repeats.
func (t *transfer) resume(refusal string) error {
	_, _ = t.sortFlight() // The results are not needed: a returned message is republished, and then returned again.
	if t.alone != nil {
		t.alone.confirm = nil // The destination has not stored this message, so the next publish is no repeat.
	}
	adapted, err := t.to.reopen()
	switch {
	case adapted:
	case t.alone != nil:
		t.alone.unfit, t.lastRefusal = "the destination refuses a message: "+refusal, time.Time{}
	default:
		t.window, t.lastRefusal = 1, time.Now()
	}
	return atDestination(err)
}
