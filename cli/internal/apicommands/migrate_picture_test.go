package apicommands

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mattn/go-runewidth"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const awkwardName = "a.long.name.that.services.make.for.their.queues.队列.\x1b[2J\n.and.that.goes.on.for.more.than.a.line"

func bridging() *apitypes.Migration {
	m := &apitypes.Migration{
		OldBroker: apitypes.OldBroker{Product: "RabbitMQ", Version: "3.13.7", Nodes: 3}, Vhosts: []string{"/"}, Step: apitypes.StepBridge, Live: true,
		ClientCount: 9, Clients: []apitypes.MigrationClient{{Name: awkwardName, Address: "10.0.0.7"}}, LeftOut: []string{awkwardName},
	}
	for i := range 50 {
		m.Queues = append(m.Queues, apitypes.MigrationQueue{Vhost: "/", Name: fmt.Sprint(awkwardName, i), Checked: time.Unix(1, 0), There: 98112})
	}
	return m
}

func wantFitsATerminal(t *testing.T, text string, parts ...string) {
	t.Helper()
	for line := range strings.SplitSeq(text, "\n") {
		if runewidth.StringWidth(line) > 80 || strings.ContainsFunc(line, ui.IsControl) {
			t.Errorf("got the line %q, want at most 80 columns and no control character", line)
		}
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("want %q in:\n%s", part, text)
		}
	}
}

func TestAMigrationFitsEightyColumns(t *testing.T) {
	m := bridging()
	m.Queues[49].Problem = "the queue is full"
	var screen, summary, report strings.Builder
	for _, l := range fit(migrationView{m}.blocks(80), ui.Size{Width: 80, Height: 24}) {
		screen.WriteString(l.text + "\n")
	}
	wantFitsATerminal(t, screen.String(), "3 of 6: bridging", "9 clients", "move these clients", "the queue is full", `line49"  98,112`, "more")
	err := errors.Join(printMigration(&summary, migrationView{m}), printReport(&report, &apitypes.MigrationReport{
		Findings: []apitypes.Finding{{Level: apitypes.FindingLeftOut, Text: strings.Repeat("A stream stays. ", 9), Advice: "Keep it.", Objects: []string{awkwardName}, More: 7}},
	}))
	if err != nil {
		t.Fatal(err)
	}
	wantFitsATerminal(t, summary.String(), "Left out", "line48")
	wantFitsATerminal(t, report.String(), "Does not come along", "and 7 more", "→ Keep it.")
}

func TestTheLogOfAMigrationHasALineForEachChange(t *testing.T) {
	var text strings.Builder
	m, now := bridging(), time.Unix(0, 0)
	l := &migrationLog{w: &text, now: func() time.Time { return now }}
	for _, step := range []struct {
		what    string
		change  func()
		trouble error
		want    string // "" for no line
	}{
		{"the first status", func() {}, nil, "3 of 6: bridging"},
		{"no change", func() { now = now.Add(time.Second) }, nil, ""},
		{"new figures, too soon", func() { m.Queues[0].Moved = 5 }, nil, ""},
		{"a warning", func() { m.Warnings = []string{"mind the limit"} }, nil, "warning: mind the limit"},
		{"new figures, in time", func() { now = now.Add(figuresInterval) }, nil, "5 moved"},
		{"no change for long", func() { now = now.Add(time.Hour) }, nil, ""},
		{"a lost broker", func() {}, errors.New("cannot reach b1"), "cannot reach b1"},
		{"the broker is still lost", func() {}, errors.New("cannot reach b1"), ""},
		{"the next step", func() { m.Step = apitypes.StepDrain }, nil, "4 of 6: draining"},
	} {
		text.Reset()
		step.change()
		err := l.show(m, step.trouble)
		if got := text.String(); err != nil || !strings.Contains(got, step.want) || (step.want == "" && got != "") || strings.Contains(got, "\x1b") {
			t.Errorf("%s: got %q, %v; want %q", step.what, got, err, step.want)
		}
	}
}

func TestAMigrationShowsBacklogsAndDeadNodesFirst(t *testing.T) {
	m := bridging()
	for i := range m.Queues {
		m.Queues[i].There, m.Queues[i].ConsumersThere = 0, 1
	}
	m.Queues[48].Name, m.Queues[48].There, m.Queues[48].Twice = "small", 5, 3001
	m.Queues[49].Name, m.Queues[49].There = "large", 5000
	m.OldBroker.NodesDown = []string{"rabbit@b"}
	view := migrationView{m}
	if rows := view.queueTable().rows; rows[0][0] != "large" || rows[1][0] != "small" {
		t.Errorf("the table begins with %q, want the large and the small backlog", rows[:2])
	}
	wantFitsATerminal(t, view.title()+"\n"+view.next()+"\n"+view.totals(), "1 of 3 nodes down", "start rabbit@b", "up to 3,001 may have come twice")
	m.Step = apitypes.StepDone
	if got := fmt.Sprint(view.facts()); !strings.Contains(got, "password stays") {
		t.Errorf("the end says %s, want the advice to change the password", got)
	}
}

func TestTheStatusSaysWhatLinksNeed(t *testing.T) {
	m := bridging()
	m.Step, m.Waiting, m.LeftOut = apitypes.StepReady, "the finish can't take over the shovel 's1'", []string{"shovel 's2': it arrives stopped"}
	var text strings.Builder
	if err := printMigration(&text, migrationView{m}); err != nil {
		t.Fatal(err)
	}
	wantFitsATerminal(t, text.String(), "next: replace or move that link", "Left out or stopped")
}
