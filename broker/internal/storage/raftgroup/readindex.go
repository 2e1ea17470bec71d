package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// reads holds read requests until a majority confirms that this broker still leads. This is raft's
// ReadIndex (Ongaro's thesis, section 6.4). A leader that was partitioned may not know that it has been
// replaced, and its state may be stale. So a leader must wait for that confirmation before it reports
// a queue's counts, or reports that a queue does not exist.
type reads struct {
	round   uint64 // the number of the latest ReadIndex round
	waiting []read
}

type read struct {
	round uint64    // the round that must be confirmed; 0 until that round begins
	began time.Time // no heartbeat of that round was sent before this time
	f     func()
}

// AfterReadIndex runs f once all earlier submissions are applied or refused, and leadership has
// been confirmed since the call. If this broker loses leadership first, f may be dropped or may
// still run, so f must check Loop.Term and Loop.Err.
//
// If submissions are pending, their commit confirms leadership at no extra cost. Otherwise the loop
// asks the mirrors once for all waiting reads, which costs one round trip and no write. A broker
// without mirrors need not ask.
func (l *Loop) AfterReadIndex(f func()) {
	if l.term == 0 || l.err != nil || len(l.pending) > 0 {
		l.After(f)
		return
	}
	both := base.NewCountdown(2, f)
	l.awaitRound(both.Done)
	l.After(both.Done)
}

// OnceLeading is like AfterReadIndex, but does not wait for earlier submissions. It always needs a round.
func (l *Loop) OnceLeading(f func()) {
	if l.term != 0 && l.err == nil {
		l.awaitRound(f)
	}
}

// awaitRound runs f once the next ReadIndex round is confirmed.
func (l *Loop) awaitRound(f func()) {
	l.reads.waiting = append(l.reads.waiting, read{f: f})
	l.Wake()
}

// sendReadIndex begins a ReadIndex round for the reads that have no round yet.
func (l *Loop) sendReadIndex() {
	r := &l.reads
	n := len(r.waiting)
	if l.term == 0 || n == 0 || r.waiting[n-1].round > 0 {
		return
	}
	r.round++
	now := l.Now()
	for i := n - 1; i >= 0 && r.waiting[i].round == 0; i-- {
		r.waiting[i].round, r.waiting[i].began = r.round, now
	}
	l.consensus.ReadIndex(r.round)
}

// runConfirmedReads runs the reads whose round is confirmed.
func (l *Loop) runConfirmedReads() {
	confirmed := l.consensus.ReadConfirmed()
	for len(l.reads.waiting) > 0 {
		next := l.reads.waiting[0]
		if next.round == 0 || next.round > confirmed {
			return
		}
		l.reads.waiting[0] = read{}
		l.reads.waiting = l.reads.waiting[1:]
		l.lease.end = next.began.Add(l.config.ReadLease)
		next.f()
	}
	l.reads.waiting = nil
}
