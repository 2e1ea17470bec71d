package apicommands

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// stepTitles holds the title of each step. Step 1, the look, comes before the migration is stored.
var stepTitles = map[string]string{
	apitypes.StepMake:    "2 of 6: copying definitions",
	apitypes.StepBridge:  "3 of 6: bridging",
	apitypes.StepDrain:   "4 of 6: draining",
	apitypes.StepCompare: "5 of 6: comparing",
	apitypes.StepReady:   "ready to finish",
	apitypes.StepFinish:  "6 of 6: finishing",
	apitypes.StepDone:    "done",
	apitypes.StepCancel:  "cancelling",
}

// clientsShown is how many clients a picture or a log line names.
const clientsShown = 3

// linkSteps is the advice for a link that makes the finish refuse.
const linkSteps = `replace or move that link, delete it at the old broker once its queue is empty, and only then finish: ` +
	`see "Shovels and federation" under "Live migration" in the manual`

// migrationView formats the status of a migration.
type migrationView struct{ *apitypes.Migration }

func (m migrationView) title() string {
	step := cmp.Or(stepTitles[m.Step], m.Step)
	if m.Back {
		return describeOldBroker(m.OldBroker) + " ← MirrorMQ (back)   " + step
	}
	return describeOldBroker(m.OldBroker) + " → MirrorMQ   " + step
}

// made says what the step make has copied. It returns "" during that step.
func (m migrationView) made() string {
	if m.Step == apitypes.StepMake {
		return ""
	}
	text := describeTotals(m.Made)
	if n := len(m.LeftOut) + m.MoreLeftOut; n > 0 {
		text += "; " + ui.Thousands(n) + " left out" + m.orStopped()
	}
	return text
}

// orStopped completes the words "left out", because that list also has the links that arrive stopped.
func (m migrationView) orStopped() string {
	if m.hasStoppedLinks() {
		return " or stopped"
	}
	return ""
}

// totals adds up the figures of all queues.
func (m migrationView) totals() string {
	var sum apitypes.MigrationQueue
	known := len(m.Queues) > 0
	for _, q := range m.Queues {
		sum.There, sum.Moved, sum.Returned, sum.Twice = sum.There+q.There, sum.Moved+q.Moved, sum.Returned+q.Returned, sum.Twice+q.Twice
		known = known && !q.Checked.IsZero()
	}
	text := ui.Thousands(sum.Moved) + " moved"
	if sum.Returned > 0 {
		text += ", " + ui.Thousands(sum.Returned) + " returned"
	}
	if sum.Twice > 0 {
		text += ", up to " + ui.Thousands(sum.Twice) + " may have come twice"
	}
	if known {
		text += ", " + ui.Thousands(sum.There) + " at the old broker"
	}
	return text
}

// clients names the clients that have not moved yet. It returns "" if there are none.
func (m migrationView) clients() string {
	if m.ClientCount <= 0 {
		return ""
	}
	var names []string
	for _, client := range m.Clients[:min(len(m.Clients), clientsShown)] {
		names = append(names, ui.Cut(cmp.Or(client.Name, client.User), textWidth/2)+" ("+cmp.Or(client.Address, "a link")+")")
	}
	if m.ClientCount > len(names) {
		names = append(names, "…")
	}
	return ui.Plural(m.ClientCount, "client") + ": " + strings.Join(names, ", ")
}

// next says what the user should do.
func (m migrationView) next() string {
	command, target := ui.ProgramName()+" migrate", "this cluster"
	if m.Back {
		command, target = command+" --back", "the old broker"
	}
	switch {
	case m.Step == apitypes.StepDone && m.Back:
		return "nothing; the old broker stays in use"
	case m.Step == apitypes.StepDone && m.OldBroker.URI == "":
		return "let your consumers empty the old broker; only definitions were copied"
	case m.Step == apitypes.StepDone && m.SomeVhosts:
		return "keep the old broker running if it has other vhosts; only the selected vhosts were migrated"
	case m.Step == apitypes.StepDone:
		return "switch the old broker off, unless it still holds something that was not migrated"
	case len(m.OldBroker.NodesDown) > 0:
		return "start " + strings.Join(m.OldBroker.NodesDown, ", ") + "; the finish needs every node of the old broker"
	case m.Step == apitypes.StepReady && m.waitsForLink():
		return linkSteps
	case m.Step == apitypes.StepReady:
		return command + " --finish (with the same --to or --url)"
	case m.Step == apitypes.StepBridge && m.Live && m.ClientCount < 0:
		return "move all clients to " + target + "; if the old broker doesn't list them, then give --drain"
	case m.Step == apitypes.StepBridge && m.ClientCount > 0:
		return "move these clients to " + target + ", in any order"
	}
	return "wait"
}

// migrationFact is a labelled line of the status.
type migrationFact struct {
	label, text string
	// changing marks a text with figures that change all the time. A log repeats such a text rarely.
	changing bool
}

// facts returns everything but the title and the queues.
func (m migrationView) facts() []migrationFact {
	left := "left there"
	if m.Back {
		left = "left here"
	}
	facts := []migrationFact{{"problem", m.Problem, false}, {"copied", m.made(), false}}
	if !m.Live && m.Step != apitypes.StepDone && m.Problem == "" && len(m.Queues) > 0 {
		facts = append(facts, migrationFact{"note", "the migration's broker has no current figures; these are the stored ones", false})
	}
	if len(m.Queues) > 0 {
		facts = append(facts, migrationFact{"messages", m.totals(), true})
	}
	facts = append(facts, migrationFact{left, m.clients(), true}, migrationFact{"waiting", m.Waiting, true}, migrationFact{"next", m.next(), false})
	if m.Step == apitypes.StepDone {
		facts = append(facts, migrationFact{"note", "the old broker's password stays in this cluster's data files: change it on both sides", false})
	}
	for _, warning := range m.Warnings {
		facts = append(facts, migrationFact{"warning", warning, false})
	}
	for _, q := range m.Queues {
		if q.Problem != "" {
			facts = append(facts, migrationFact{"problem", "queue " + m.queueName(&q) + ": " + q.Problem, false})
		}
	}
	return slices.DeleteFunc(facts, func(f migrationFact) bool { return f.text == "" })
}

func (m migrationView) queueName(q *apitypes.MigrationQueue) string {
	if len(m.Vhosts) == 1 || q.Vhost == "/" {
		return ui.PrintableName(q.Name)
	}
	return ui.PrintableName(q.Vhost) + "/" + ui.PrintableName(q.Name)
}

// factsShown is how many facts a picture holds, so that many problems leave room for the queues.
const factsShown = 9

// blocks returns the parts of the status for a picture of the given width.
func (m migrationView) blocks(width int) []block {
	head := block{lines: wrapLines("", m.title(), width, ui.BoldMark)}
	facts := m.facts()
	for _, f := range facts[:min(len(facts), factsShown)] {
		mark := ""
		if f.label == "problem" {
			mark = ui.AlarmMark
		}
		head.lines = append(head.lines, wrapLines("  "+f.label+": ", f.text, width, mark)...)
	}
	if len(facts) > factsShown {
		head.lines = append(head.lines, pictureLine{text: "  … and " + ui.Thousands(len(facts)-factsShown) + " more; --json shows all"})
	}
	if len(m.Queues) == 0 {
		return []block{head}
	}
	return []block{head, m.queueTable()}
}

// queueTable lists the queues. Queues with a problem come first, then the backlogs, then the queues
// whose consumers have not moved.
func (m migrationView) queueTable() block {
	b := block{header: []string{"QUEUE", "THERE", "HERE", "MOVED", "BACK", "TWICE?", "CONSUMERS"}, things: "queue", total: len(m.Queues), least: 3}
	for _, q := range troubleFirst(m.Queues, m.urgency) {
		there, here, consumers := "-", "-", "-"
		if !q.Checked.IsZero() {
			there, here, consumers = ui.Thousands(q.There), ui.Thousands(q.Here), fmt.Sprintf("%d there, %d here", q.ConsumersThere, q.ConsumersHere)
		}
		b.rows = append(b.rows, []string{m.queueName(&q), there, here, ui.Thousands(q.Moved), ui.Thousands(q.Returned), ui.Thousands(q.Twice), consumers})
	}
	if m.Step == apitypes.StepDone { // Only the counts are left.
		b.header = []string{"QUEUE", "MOVED", "BACK", "TWICE?"}
		for i, row := range b.rows {
			b.rows[i] = []string{row[0], row[3], row[4], row[5]}
		}
	}
	return b
}

// urgency ranks a queue for the table. Only the digits of a backlog count, so that rows seldom change places.
func (m migrationView) urgency(q *apitypes.MigrationQueue) int {
	messages, consumers := q.There, q.ConsumersThere
	if m.Back {
		messages, consumers = q.Here, q.ConsumersHere
	}
	switch {
	case q.Problem != "":
		return math.MaxInt
	case messages > 0:
		return 2 + len(fmt.Sprint(messages))
	case consumers > 0:
		return 2
	case q.Twice > 0:
		return 1
	}
	return 0
}

// wrapLines is like wrap, but returns lines of a picture.
func wrapLines(prefix, text string, width int, mark string) (lines []pictureLine) {
	for _, line := range wrap(prefix, text, width) {
		lines = append(lines, pictureLine{line, mark})
	}
	return lines
}
