package amqpcommands

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// The time between two looks at the queue doubles from minLook to maxLook.
	minLook, maxLook = time.Second, time.Minute
	// maxUnanswered ends the looks, because many users may not use the API.
	maxUnanswered = 3
)

// pauseWatch tells the user that a consumer's queue is paused. AMQP has no word for that, so it asks the HTTP API.
type pauseWatch struct {
	brokers      *brokerurl.List
	vhost, queue string
	warn         func(format string, args ...any)

	isPaused   bool // at the last look
	unanswered int  // the number of looks since the API's last answer
}

// start looks at the queue whenever the count of messages has stood still, until stop is called.
func (w *pauseWatch) start(ctx context.Context, passed *atomic.Int64) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		var seen int64
		for wait := minLook; w.unanswered < maxUnanswered && base.Sleep(ctx, wait) == nil; wait = min(2*wait, maxLook) {
			if now := passed.Load(); now != seen {
				seen, w.isPaused = now, false
			} else {
				w.look(ctx)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}

// look warns if the queue has been paused since the last look.
func (w *pauseWatch) look(ctx context.Context) {
	q := diagnose.QueueAt(ctx, w.brokers, w.vhost, w.queue)
	if q == nil {
		w.unanswered++
		return
	}
	if q.Paused && !w.isPaused {
		w.warn("queue %q is paused, with %s; to let it deliver: %s",
			w.queue, ui.Plural(q.Ready, "ready message"), ui.CommandLine("queue resume", w.vhost, []string{w.queue}))
	}
	w.isPaused, w.unanswered = q.Paused, 0
}
