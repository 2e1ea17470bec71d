package testcluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// pausedWrite is how much a paused broker may still write, besides the message that filled its buffer.
const pausedWrite = 64 << 10

// excuses are the rows of the manual that this ledger uses.
var excuses = []*losses.Excuse{losses.ConsumerEnded, losses.BrokerAbsent, losses.PausedWriter, losses.StoredLate}

// Shares returns how often the ledger has used each excuse.
func (l *Ledger) Shares() losses.Shares {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := losses.Shares{Deliveries: l.mu.counts.Delivered}
	for _, e := range excuses {
		s.Count(e, 0)
	}
	s.Add(l.mu.shares)
	return s
}

// The again method checks a repeated delivery, whose body has the given size. Either the queue has taken the
// message back from the connection that had it, or this delivery is the older one, and was slow on its way.
// REQUIRES: mu held.
func (l *Ledger) again(m message, r *record, connection int32, redelivered bool, size int) {
	had, to, since := l.mu.links[r.to], l.mu.links[connection], millis(r.delivered)
	tookBack := !l.well(had.broker, since)
	if tookBack && redelivered {
		l.mu.counts.Returned++
		l.mu.shares.Count(had.excuse(), 1)
		return
	}
	// Only the first delivery lacks the flag, so no other can be older than that one.
	mayBeOlder := !r.unflagged || (redelivered && r.count > 1)
	if mayBeOlder && l.excuseLate(to, since+time.Millisecond, size) {
		l.mu.counts.Returned++
		if l.well(to.broker, l.timeline.now()) {
			l.mu.counts.Late++
		}
		return
	}
	came := fmt.Sprintf("%v (published %.3f) came to b%d (connection %d, redelivered %t), but b%d (connection %d) got it at %.3f",
		m, millis(r.published).Seconds(), to.broker+1, connection, redelivered, had.broker+1, r.to, since.Seconds())
	if tookBack {
		l.mu.counts.Unflagged++
		l.problem("%s, want the flag", came)
	} else {
		l.mu.counts.Duplicated++
		l.problem("%s, and is healthy", came)
	}
}

// excuse says why a connection to an unhealthy broker has lost its messages.
func (k *link) excuse() *losses.Excuse {
	if k.broken {
		return losses.ConsumerEnded
	}
	return losses.BrokerAbsent
}

// excuseLate reports whether the queue may have given a message to a connection, and taken it back, before another
// got it at the given time. Deliveries keep their order, so no newer message can have come first. REQUIRES: mu held.
func (l *Ledger) excuseLate(to *link, taken time.Duration, size int) bool {
	notBefore := max(to.began, millis(to.newest))
	between := func(fault interval) bool {
		return fault.from <= taken && (fault.until == 0 || notBefore <= fault.until)
	}
	if notBefore > taken || !slices.ContainsFunc(l.mu.faults[to.broker], between) {
		return false
	}
	pause := l.mu.pauses[to.broker]
	if pause.until < taken {
		l.mu.shares.Count(to.excuse(), 1)
		return true
	}
	// Only brokers are paused, not clients. So a client has read everything that its broker sent before the
	// pause. After resuming, the broker may only finish a write that it had begun.
	if to.resumed != pause.until {
		to.resumed = pause.until
		to.stale = 0
	}
	if millis(to.newest) > pause.from || to.stale >= pausedWrite {
		return false
	}
	to.stale += size
	l.mu.shares.Count(losses.PausedWriter, 1)
	return true
}
