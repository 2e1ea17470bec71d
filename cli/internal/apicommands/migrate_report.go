package apicommands

import (
	"cmp"
	"io"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// textWidth is the width at which the texts of a migration are wrapped.
const textWidth = 80

// findingHeadings holds the heading for each level of a finding.
var findingHeadings = map[string]string{
	apitypes.FindingBlocker: "Blocks the migration",
	apitypes.FindingLeftOut: "Does not come along",
	apitypes.FindingUnread:  "Could not be read",
	apitypes.FindingWarning: "Needs care",
	apitypes.FindingNote:    "Good to know",
}

// printReport prints the report on an old broker, followed by an empty line.
func printReport(w io.Writer, r *apitypes.MigrationReport) error {
	p, style, width := &ui.Lines{W: w}, ui.StyleOf(w), min(ui.SizeOf(w).Width, textWidth)
	paragraph := func(prefix, text string) {
		for _, line := range wrap(prefix, text, width) {
			p.Line("%s", line)
		}
	}
	title := describeOldBroker(r.OldBroker) + " at " + oldAddress(r.OldBroker)
	if r.Connections >= 0 {
		title += ", with " + ui.Plural(r.Connections, "client")
	}
	paragraph("", title)
	p.Line("\n%s", style.Bold("Comes along"))
	paragraph("  ", ui.Plural(len(r.Vhosts), "vhost")+", "+describeTotals(r.Comes))
	if r.OldBroker.URI != "" {
		messages := ui.Plural(r.Comes.Messages, "message")
		if r.Comes.Bytes > 0 {
			messages += " (" + bytesize.Format(int64(r.Comes.Bytes)) + ")"
		}
		paragraph("  ", messages)
	}
	for i, f := range r.Findings {
		if i == 0 || f.Level != r.Findings[i-1].Level {
			p.Line("\n%s", style.Bold(cmp.Or(findingHeadings[f.Level], ui.PrintableName(f.Level))))
		}
		paragraph("  - ", f.Text)
		for _, object := range f.Objects {
			paragraph("      ", object)
		}
		if f.More > 0 {
			paragraph("      ", "… and "+ui.Thousands(f.More)+" more")
		}
		if f.Advice != "" {
			paragraph("    → ", f.Advice)
		}
	}
	p.Line("")
	return p.Err
}

// describeOldBroker returns a text such as "RabbitMQ 3.13.7 (3 nodes)".
func describeOldBroker(old apitypes.OldBroker) string {
	text := strings.TrimSpace(cmp.Or(old.Product, "The old broker") + " " + old.Version)
	if old.Service != "" {
		text += " on " + old.Service
	}
	if down := len(old.NodesDown); down > 0 {
		text += " (" + ui.Thousands(down) + " of " + ui.Plural(old.Nodes, "node") + " down)"
	} else if old.Nodes > 1 {
		text += " (" + ui.Plural(old.Nodes, "node") + ")"
	}
	return text
}

// describeTotals lists the numbers of definitions.
func describeTotals(t apitypes.MigrationTotals) string {
	return strings.Join([]string{
		ui.Plural(t.Queues, "queue"), ui.Plural(t.Exchanges, "exchange"), ui.Plural(t.Bindings, "binding"), ui.Plural(t.Users, "user"),
		strings.Replace(ui.Plural(t.Policies, "policy"), "policys", "policies", 1),
	}, ", ")
}

// wrap escapes the control characters of a text, and breaks it into lines of the given width. The
// first line begins with the prefix, and the others are indented as far. A word that is longer than a
// line is split.
func wrap(prefix, text string, width int) []string {
	indent := runewidth.StringWidth(prefix)
	room := max(width-indent, leastColumn)
	var lines []string
	for word := range strings.SplitSeq(ui.VisibleCell(text), " ") {
		if last := len(lines) - 1; last >= 0 && runewidth.StringWidth(lines[last]+" "+word) <= room {
			lines[last] += " " + word
		} else {
			lines = append(lines, strings.Split(runewidth.Wrap(word, room), "\n")...)
		}
	}
	for i := range lines {
		lines[i], prefix = prefix+lines[i], strings.Repeat(" ", indent)
	}
	return lines
}
