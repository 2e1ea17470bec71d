package apicommands

import (
	"context"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// maxDownLinks limits how many links get a line that says why they are down.
const maxDownLinks = 10

// fetchDownLinks returns the links that are down. It ignores errors, because RabbitMQ and older
// releases of MirrorMQ lack the API endpoint for links.
func fetchDownLinks(ctx context.Context, a *api.Client) (list []apitypes.Link) {
	if a.Get(ctx, "links", &list) != nil {
		return nil
	}
	return onlyDown(list)
}

func onlyDown(list []apitypes.Link) []apitypes.Link {
	return slices.DeleteFunc(slices.Clone(list), func(l apitypes.Link) bool { return !l.Down() })
}

// describeDown returns a line for each of the given links, up to a limit.
func describeDown(down []apitypes.Link, limit int) (lines []string) {
	for _, l := range down[:min(len(down), limit)] {
		lines = append(lines, ui.VisibleCell(fmt.Sprintf("%s is down: %s", l.String(), l.Reason)))
	}
	if more := len(down) - limit; more > 0 {
		lines = append(lines, "… and "+ui.Plural(more, "more link"))
	}
	return lines
}

// printDownLinks prints a paragraph about those links of the list that are down, if there are any.
func printDownLinks(p *ui.Lines, s ui.Style, list []apitypes.Link) {
	for i, line := range describeDown(onlyDown(list), maxDownLinks) {
		if i == 0 {
			p.Line("")
		}
		p.Line("%s", s.Alarm(line))
	}
}

// describeWaiting returns a line for each link that runs, but can't pass some or all of its messages.
func describeWaiting(list []apitypes.Link) (lines []string) {
	for _, l := range list {
		if l.State == apitypes.LinkRunning && l.Reason != "" {
			lines = append(lines, ui.VisibleCell(fmt.Sprintf("%s waits: %s", l.String(), l.Reason)))
		}
	}
	return lines
}
