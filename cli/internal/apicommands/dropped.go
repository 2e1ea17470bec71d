package apicommands

import (
	"context"
	"errors"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

const (
	// countTime is the timeout of a request for a queue's counts.
	countTime = 2 * time.Second
	// settlePoll is the interval between two such requests. A command repeats the request up to settlePolls times.
	settlePoll  = 100 * time.Millisecond
	settlePolls = 10
)

// dropWatch finds the messages that a queue drops while its delayed messages are released. Like a restore, it compares
// the queue's counts of removed messages. It never fails the command: without counts, it warns of that.
type dropWatch struct {
	c      *cli.Context
	queue  string
	before *queueCounts
	err    error // why the counts before the action are unknown
}

// queueCounts is a part of a queue from the API.
type queueCounts struct {
	Removed *figures.Removed `json:"messages_removed"` // nil from a broker of release 0.3.0
	Unacked uint64           `json:"messages_unacknowledged"`
}

// watchDrops begins to watch a queue.
func watchDrops(c *cli.Context, queue string) dropWatch {
	w := dropWatch{c: c, queue: queue}
	w.before, w.err = w.count()
	return w
}

// count returns the queue's counts.
func (w dropWatch) count() (*queueCounts, error) {
	var q queueCounts
	err := api.WithTimeout(w.c, min(w.c.Duration("timeout"), countTime), func(ctx context.Context, a *api.Client) error {
		return a.Get(ctx, api.QueuePath(w.c.String("vhost"), w.queue), &q)
	})
	if err == nil && q.Removed == nil {
		err = errors.New("the broker reports no counts of removed messages")
	}
	return &q, err
}

// settled returns the counts once they stand still. It must wait, because a dead message counts
// as unacked until its removal is committed.
func (w dropWatch) settled() (*queueCounts, error) {
	if w.err != nil {
		return nil, w.err
	}
	last, err := w.count()
	for i := 0; err == nil && i < settlePolls && base.Sleep(w.c.Context, settlePoll) == nil; i++ {
		var now *queueCounts
		if now, err = w.count(); err == nil && *now.Removed == *last.Removed && now.Unacked <= w.before.Unacked {
			break
		}
		last = now
	}
	return last, err
}

// warn prints what the queue has dropped during the action.
func (w dropWatch) warn(action string) {
	if exit.IsNotFound(w.err) { // The command itself reports a missing queue.
		return
	}
	now, err := w.settled()
	if err != nil {
		ui.Say(w.c, "warning: cannot tell whether queue %q dropped messages during the %s: %v", w.queue, action, err)
		return
	}
	for _, why := range []figures.Removal{figures.Expired, figures.OverLengthLimit, figures.OverDeliveryLimit} {
		if was, is := w.before.Removed[why], now.Removed[why]; is > was {
			warnDropped(w.c, w.c.String("vhost"), w.queue, is-was, action, why.String())
		}
	}
}

func warnDropped(c *cli.Context, vhost, queue string, messages uint64, action, reason string) {
	ui.Say(c, "warning: queue %q in vhost %q dropped %s during the %s: %s", queue, vhost, ui.Plural(messages, "message"), action, reason)
}
