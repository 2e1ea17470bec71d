package raftgroup

import "time"

// A read lease lets a leader answer reads without a ReadIndex round for each. Two rules make it hold:
//
//   - A confirmed round gives the leader a lease. The lease counts from the time before the round's
//     heartbeats were sent, not from the answers, which may be old when they are handled.
//   - A broker that has won an election waits for the length of a lease, and a quarter more, before it
//     serves.
//
// A majority still followed the leader after the round began. So every later leader is elected after
// that time, and serves only after the lease has ended.
//
// Consensus.HoldsLease can't give this guarantee. It expects mirrors to wait for a timeout before they
// elect, but a mirror that loses its connection to the leader votes at once. The read lease needs no
// promise from the mirrors, so it also survives their restarts, quiescence and paused processes. Its
// price is the wait at each change of leader, which is why the lease is short.
//
// The lease fails if the leader's clocks stand still, as in a paused virtual machine: for the rest of
// the lease, that leader may answer from old state. So no answer that can lead to a deletion may rely on
// the lease.

// ReadLease is the value of Config.ReadLease for groups of durable queues. It must never grow without a
// new format level, because brokers of earlier releases would not wait long enough.
const ReadLease = 4 * time.Millisecond

// readLease holds the times that the two rules need.
type readLease struct {
	end       time.Time // when this leader's lease ends; zero if it has had none in its term
	electedAt time.Time // when this broker learned that it had won; zero while it is not elected
}

// noteElection must follow each Advance of the consensus.
func (l *Loop) noteElection() {
	switch {
	case !l.consensus.Elected():
		l.lease.electedAt = time.Time{}
	case l.lease.electedAt.IsZero():
		l.lease.electedAt = l.Now()
	}
}

// awaitsFormerLease reports whether an earlier leader may still hold a lease. If so, it asks for a
// round at the end of that lease.
func (l *Loop) awaitsFormerLease() bool {
	end := l.lease.electedAt.Add(l.config.ReadLease + l.config.ReadLease/4) // The brokers' clocks may differ in speed.
	if !l.Now().Before(end) {
		return false
	}
	l.WakeBy(end)
	return true
}

// HoldsReadLease reports whether this broker may answer as the leader without asking its mirrors. It
// also checks the wall clock, because the monotonic clock stands still while a computer is suspended.
func (l *Loop) HoldsReadLease() bool {
	now := l.Now()
	return now.Before(l.lease.end) && now.Round(0).Before(l.lease.end) &&
		l.err == nil && !l.BarrierPending() && !l.consensus.Transferring()
}

// AfterLeasedRead is like AfterReadIndex, but needs no round while the leader holds a read lease.
func (l *Loop) AfterLeasedRead(f func()) {
	if l.HoldsReadLease() {
		l.RenewReadLease()
		l.After(f)
	} else {
		l.AfterReadIndex(f)
	}
}

// RenewReadLease begins a round in the last quarter of the lease, unless one is under way. A client that asks
// without a break would otherwise wait for the mirrors at the end of each lease. REQUIRES: this broker leads.
func (l *Loop) RenewReadLease() {
	if len(l.reads.waiting) == 0 && l.lease.end.Sub(l.Now()) < l.config.ReadLease/4 {
		l.awaitRound(func() {})
	}
}
