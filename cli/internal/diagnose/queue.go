package diagnose

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Queue returns what the HTTP API says of a queue, or nil. REQUIRES: the command has asked for its brokers.
func Queue(c *cli.Context, vhost, name string) *apitypes.Queue {
	return QueueAt(c.Context, brokerurl.InUse(c), vhost, name)
}

// QueueAt is like Queue, with a context of its own.
func QueueAt(ctx context.Context, brokers *brokerurl.List, vhost, name string) (found *apitypes.Queue) {
	ask(ctx, brokers, func(ctx context.Context, a *api.Client) (*Cause, bool) {
		if q := new(apitypes.Queue); a.Get(ctx, api.QueuePath(vhost, name), q) == nil {
			found = q
		}
		return nil, true
	})
	return found
}

// Unacked describes the messages that a queue counts as unacked. Dead letters that wait are among them.
func Unacked(q *apitypes.Queue) string {
	switch {
	case q.WaitsFor != figures.LacksTarget && q.WaitsFor != figures.LacksTargetRoom:
		return ui.Plural(q.Unacked, "unacked message")
	case q.Holders != nil && len(*q.Holders) > 0:
		return ui.Plural(q.Unacked, "unacked or dead message")
	}
	return ui.Plural(q.Unacked, "kept dead letter")
}

// OfEmptyQueue returns the other messages of a queue that has no ready one. It returns nil if there are none, or if
// q is nil.
func OfEmptyQueue(q *apitypes.Queue) *Cause {
	if q == nil || q.Unacked+q.Delayed == 0 {
		return nil
	}
	delayed := ui.Plural(q.Delayed, "delayed message")
	if q.Unacked == 0 {
		return &Cause{Text: delayed, Hint: "see " + ui.CommandLine("delayed list", q.Vhost, []string{q.Name})}
	}
	cause := &Cause{Text: Unacked(q), Hint: "see " + ui.CommandLine("queue show", q.Vhost, []string{q.Name})}
	if q.Delayed > 0 {
		cause.Text += " and " + delayed
	}
	return cause
}
