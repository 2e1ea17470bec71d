package precedence

import (
	"context"
	"net/url"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// maxPatternSteps bounds the work of matching a pattern here. The broker has its own bound.
const maxPatternSteps = 1 << 16

// unmirrored returns the warnings for the queues that a policy with ha-mode can't mirror, because they are older.
// Such a queue may not show the policy, so the pattern selects them.
func (p Policy) unmirrored(ctx context.Context, a *api.Client, definition values) ([]string, error) {
	if definition["ha-mode"] == nil {
		return nil, nil
	}
	var queues []struct {
		Name        string `json:"name"`
		NotMirrored bool   `json:"not_mirrored"`
	}
	if err := a.Get(ctx, "queues/"+url.PathEscape(p.Vhost)+"?disable_stats=true&columns=name,not_mirrored", &queues); err != nil {
		return nil, err
	}
	matcher, unreadable := pattern.NewMatcher(p.Pattern, maxPatternSteps)
	var names []string
	for _, q := range queues {
		if q.NotMirrored && (unreadable != nil || matcher.Match(q.Name)) {
			names = append(names, ui.PrintableName(q.Name))
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	return []string{
		"ha-mode has no effect on " + describe(catalogue.Queue, names) + ": a queue that is in one broker's memory stays there, and is lost with that broker",
		"to mirror such a queue, empty it, delete it, and declare it again",
	}, nil
}
