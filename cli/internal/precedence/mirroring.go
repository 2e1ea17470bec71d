package precedence

import (
	"context"
	"encoding/json"
	"net/url"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

const (
	// maxPatternSteps bounds the work of matching a pattern here. The broker has its own bound.
	maxPatternSteps = 1 << 16
	// AwaitMirroring gives up once no queue has arrived for mirroringPatience.
	mirroringPatience = 10 * time.Second
	mirroringPoll     = 200 * time.Millisecond
)

// AwaitMirroring waits while the brokers move the queues of a policy with ha-mode out of memory. Warnings names the
// queues that are left, and returns the errors that end this wait.
func AwaitMirroring(ctx context.Context, a *api.Client, p Policy) {
	awaitNone(ctx, func() int {
		names, _ := p.unmirrored(ctx, a)
		return len(names)
	})
}

// awaitNone returns once a count is 0, or has stopped changing. It leaves the command half of its time for the report.
func awaitNone(ctx context.Context, count func() int) {
	if deadline, has := ctx.Deadline(); has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	left, since := count(), time.Now()
	for left > 0 && time.Since(since) < mirroringPatience && base.Sleep(ctx, mirroringPoll) == nil {
		if now := count(); now != left {
			left, since = now, time.Now()
		}
	}
}

// mirroringWarnings returns the warnings for the queues that a policy with ha-mode has not mirrored yet.
func (p Policy) mirroringWarnings(ctx context.Context, a *api.Client) ([]string, error) {
	names, err := p.unmirrored(ctx, a)
	if len(names) == 0 {
		return nil, err
	}
	return []string{"ha-mode has no effect yet on " + describe(catalogue.Queue, names), apitypes.NotMirroredAdvice}, nil
}

// unmirrored returns the queues that are still in memory. Such a queue may not show the policy, so the pattern selects them.
func (p Policy) unmirrored(ctx context.Context, a *api.Client) (names []string, _ error) {
	var definition values
	if err := json.Unmarshal(p.Definition, &definition); err != nil || definition["ha-mode"] == nil {
		return nil, err
	}
	var queues []struct {
		Name        string `json:"name"`
		NotMirrored bool   `json:"not_mirrored"`
	}
	if err := a.Get(ctx, "queues/"+url.PathEscape(p.Vhost)+"?disable_stats=true&columns=name,not_mirrored", &queues); err != nil {
		return nil, err
	}
	matcher, unreadable := pattern.NewMatcher(p.Pattern, maxPatternSteps)
	for _, q := range queues {
		if q.NotMirrored && (unreadable != nil || matcher.Match(q.Name)) {
			names = append(names, ui.PrintableName(q.Name))
		}
	}
	return names, nil
}
