package apicommands

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// maxWaitingQueues limits how many queues get a line that says what they wait for.
const maxWaitingQueues = 10

// fetchWaitingQueues returns the finding for the queues that wait for room, or nil. It ignores errors, because
// RabbitMQ lacks the route.
func fetchWaitingQueues(ctx context.Context, a *api.Client) *apitypes.Attention {
	var findings []apitypes.Attention
	if a.Get(ctx, "attention", &findings) != nil {
		return nil
	}
	for i := range findings {
		if findings[i].Reason == apitypes.ReasonWaitsForRoom {
			return &findings[i]
		}
	}
	return nil
}

// describeWaitingQueues returns a line for each queue of the finding, up to a limit. The finding may be nil.
func describeWaitingQueues(finding *apitypes.Attention, limit int) (lines []string) {
	if finding == nil {
		return nil
	}
	for _, c := range finding.Cases[:min(len(finding.Cases), limit)] {
		lines = append(lines, ui.VisibleCell(fmt.Sprintf("queue '%s' in vhost '%s' waits for %s", c.Queue, c.Vhost, awaited(c.Cause))))
	}
	if more := finding.Count - len(lines); more > 0 {
		lines = append(lines, "… and "+ui.Plural(more, "more queue"))
	}
	return lines
}

// awaited turns the name of a figures.Shortage into the words that follow "waits for".
func awaited(shortage string) string {
	switch shortage {
	case figures.LacksMemory.String():
		return "memory"
	case figures.LacksDisk.String():
		return "disk space"
	case figures.LacksTargetRoom.String():
		return "room in a full dead-letter queue"
	}
	return "room"
}

// printWaitingQueues prints a paragraph about the queues that wait for room, if there are any.
func printWaitingQueues(p *ui.Lines, s ui.Style, finding *apitypes.Attention) {
	if finding == nil {
		return
	}
	p.Line("")
	for _, line := range describeWaitingQueues(finding, maxWaitingQueues) {
		p.Line("%s", s.Alarm(line))
	}
	p.Line("%s", finding.Advice)
}
