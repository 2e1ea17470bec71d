package client

import (
	"context"
	"math/rand/v2"
	"time"
)

// backoff yields pauses that start at a minimum and double up to a maximum. Each pause is then
// shortened by a random amount of up to half its length, so that clients don't all retry at once.
type backoff struct {
	least, most time.Duration
	next        time.Duration
}

// pause returns how long to wait now.
func (b *backoff) pause() time.Duration {
	b.next = min(max(2*b.next, b.least), b.most)
	return b.next - rand.N(b.next/2+1)
}

func (b *backoff) reset() { b.next = 0 }

// outlast returns a context with the values of ctx, which ends the given time after ctx.
func outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = sleep(longer, by) // An error means that it is cancelled already.
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}

// sleep waits for d. If ctx ends first, it returns ctx's cause.
func sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return causeOf(ctx)
	}
}
