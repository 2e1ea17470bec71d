package links

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
)

const (
	// leaseTime is how long links keep running after the last contact with the topology's leader. A link
	// then needs up to two closeTimeouts to close its connections.
	leaseTime = 8 * time.Second
	// renewEvery is the interval between two renewals of the lease.
	renewEvery = 2 * time.Second
)

// errNoLease is the cause with which the links' current runs (attempts) end when the lease expires.
var errNoLease = errors.New("the link's broker has no contact with a majority of the brokers")

// lease is this broker's permission to run its links. Only the engine's goroutine uses it.
type lease struct {
	replica Replica
	// held is the context from which the contexts of all attempts derive. It is nil without a lease. A
	// timer cancels it, so the links stop on time even while the engine waits for a commit.
	held    context.Context
	cancel  context.CancelCauseFunc
	timer   *time.Timer
	renewed time.Time // when the last successful request was sent
}

func (l *lease) valid() bool { return l.held != nil && l.held.Err() == nil }

// keep acquires or renews the lease. A failure needs no handling: the next round tries again.
func (l *lease) keep(ctx context.Context) {
	asked := time.Now()
	request, cancel := context.WithTimeout(ctx, link.RequestTimeout)
	defer cancel()
	if l.valid() {
		if asked.Sub(l.renewed) >= renewEvery && l.replica.ReachLeader(request) == nil && l.timer.Stop() {
			l.renewed = asked
			l.timer.Reset(leaseTime - time.Since(asked))
		}
		return
	}
	// The links may have gone to other brokers meanwhile, so the local topology must catch up.
	l.drop()
	if l.replica.CatchUp(request) == nil {
		held, end := context.WithCancelCause(context.WithoutCancel(ctx))
		l.held, l.cancel, l.renewed = held, end, asked
		l.timer = time.AfterFunc(leaseTime-time.Since(asked), func() { end(errNoLease) })
	}
}

// drop gives up the lease.
func (l *lease) drop() {
	if l.held != nil {
		l.timer.Stop()
		l.cancel(errNoLease)
		l.held = nil
	}
}
