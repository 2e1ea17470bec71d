package backbone

import "sync/atomic"

// counters count since the start of this process.
type counters struct {
	sentFrames, sentBytes         atomic.Uint64
	receivedFrames, receivedBytes atomic.Uint64
	broken, reset, gaps           atomic.Uint64
	dropped, malformed            atomic.Uint64
}

// Status describes the backbone for operators and metrics.
type Status struct {
	Peers []PeerStatus
	// Data frames of links with their headers, since the start. One publish to several
	// peers counts once.
	SentFrames, SentBytes, ReceivedFrames, ReceivedBytes uint64
	// Broken and Reset count the calls of LinkBroken and LinkReset. Gaps counts
	// detected gaps in a link's numbers.
	Broken, Reset, Gaps uint64
	// Dropped counts datagrams for which the queue had no space, Malformed the frames
	// that could not be parsed.
	Dropped, Malformed uint64
}

// PeerStatus is one peer with the links to it.
type PeerStatus struct {
	Name  string
	Up    bool
	Links [classes]LinkStatus // by Class
}

// LinkStatus is the sending end of a link.
type LinkStatus struct {
	Open bool
	// Waiting is the part of the window in use: the bytes that the peer has not consumed, plus 64 for
	// each message. InTransit is the bytes written that have not arrived. Queued is the number of
	// frames not yet written.
	Waiting, InTransit int64
	Queued             int
}

// Status returns the current status. It takes the lock of each class once per peer.
func (b *Backbone) Status() Status {
	s := Status{
		SentFrames: b.counters.sentFrames.Load(), SentBytes: b.counters.sentBytes.Load(),
		ReceivedFrames: b.counters.receivedFrames.Load(), ReceivedBytes: b.counters.receivedBytes.Load(),
		Broken: b.counters.broken.Load(), Reset: b.counters.reset.Load(), Gaps: b.counters.gaps.Load(),
		Dropped: b.counters.dropped.Load(), Malformed: b.counters.malformed.Load(),
	}
	for _, n := range b.roster().others {
		p := PeerStatus{Name: b.name(n), Up: b.epochs[n].Load() != 0}
		for c, conn := range b.conns {
			p.Links[c] = conn.out.status(n)
		}
		s.Peers = append(s.Peers, p)
	}
	return s
}

func (o *outgoing) status(n uint8) LinkStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.mu.links[n]
	return LinkStatus{
		Open: l.state == linkOpen, Waiting: l.cost - l.consumed,
		InTransit: int64(l.sent - l.received), Queued: l.queue.len(),
	}
}
