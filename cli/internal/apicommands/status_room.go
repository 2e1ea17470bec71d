package apicommands

import (
	"context"
	"fmt"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// maxShownQueues limits how many queues of a finding get a line.
const maxShownQueues = 10

// fetchFindings returns the findings that need attention. It ignores errors, because RabbitMQ lacks the route.
func fetchFindings(ctx context.Context, a *api.Client) (findings []apitypes.Attention) {
	if a.Get(ctx, "attention", &findings) != nil {
		return nil
	}
	return findings
}

// findingFor returns the finding with the given reason, or nil.
func findingFor(findings []apitypes.Attention, reason string) *apitypes.Attention {
	for i := range findings {
		if findings[i].Reason == reason {
			return &findings[i]
		}
	}
	return nil
}

// describeQueues returns a line for each queue of a finding, up to a limit. The finding may be nil.
func describeQueues(finding *apitypes.Attention, limit int) (lines []string) {
	if finding == nil {
		return nil
	}
	for _, c := range finding.Cases[:min(len(finding.Cases), limit)] {
		trouble := "waits for " + awaited(c.Cause)
		switch finding.Reason {
		case apitypes.ReasonNotMirrored:
			trouble = "is not mirrored yet"
		case apitypes.ReasonPaused:
			trouble = "is paused"
		}
		lines = append(lines, ui.VisibleCell(fmt.Sprintf("queue '%s' in vhost '%s' %s", c.Queue, c.Vhost, trouble)))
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
	case figures.LacksTarget.String():
		return "a queue that takes its dead letters"
	}
	return "room"
}

// printFinding prints a paragraph about the queues of a finding, which may be nil.
func printFinding(p *ui.Lines, s ui.Style, finding *apitypes.Attention) {
	if finding == nil {
		return
	}
	p.Line("")
	for _, line := range describeQueues(finding, maxShownQueues) {
		p.Line("%s", s.Alarm(line))
	}
	p.Line("%s", finding.Advice)
}
