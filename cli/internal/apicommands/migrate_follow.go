package apicommands

import (
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	// firstMigrationPoll is the first pause between two requests for the status. The pause doubles up
	// to watchInterval.
	firstMigrationPoll = 50 * time.Millisecond
	// figuresInterval is the shortest time between two log lines with changed figures.
	figuresInterval = 10 * time.Second
	// fullTime is how long a full queue may hold the migration up before the command gives up. It is longer than the
	// pause after which a bridge tries such a queue again.
	fullTime = 3 * time.Second
)

// followMigration shows the migration until it needs the user or has ended. Then it prints the result.
func followMigration(c *cli.Context) error {
	w := textOutput(c)
	show, end := (&migrationLog{w: w, now: time.Now}).show, func() {}
	if ui.IsTerminal(w) && os.Getenv("TERM") != "dumb" {
		screen := &migrationScreen{w: w}
		show, end = screen.show, screen.close
	}
	m, err := awaitMigration(c, show)
	end()
	switch {
	case c.Context.Err() != nil:
		return exit.Errorf(exit.Interrupted, "type the command again to see the state", "interrupted; the cluster goes on with the migration")
	case err != nil:
		return err
	case m == nil && c.Bool("cancel"):
		return ui.Report(c, map[string]bool{"cancelled": true}, "the migration was cancelled; messages stay where they are")
	case m == nil:
		return exit.Errorf(exit.NotFound, "", "the migration was cancelled")
	case c.Bool("json"):
		return ui.PrintJSON(c.App.Writer, m)
	}
	return printMigration(w, migrationView{m})
}

// awaitMigration polls the status until the command should end. It returns nil if the migration is
// gone. It keeps trying while the cluster does not answer, and passes each status or error to show.
func awaitMigration(c *cli.Context, show func(*apitypes.Migration, error) error) (*apitypes.Migration, error) {
	backoff := base.Backoff{Min: firstMigrationPoll, Max: watchInterval}
	unhindered := time.Now()
	for pause := backoff.Min; ; pause = backoff.After(pause) {
		m, err := fetchMigration(c)
		switch {
		case c.Bool("detach"), err == nil && (m == nil || needsUser(m)):
			return m, err
		case err != nil && slices.Contains([]int{exit.Refused, exit.Usage, exit.Interrupted}, exit.Classify(err).Code):
			return nil, err
		}
		if full := lackOfRoom(m); err != nil || full == nil {
			unhindered = time.Now()
		} else if time.Since(unhindered) > fullTime {
			return nil, full
		}
		if err := show(m, err); err != nil {
			return nil, err
		}
		if err := base.Sleep(c.Context, pause); err != nil {
			return nil, err
		}
	}
}

// lackOfRoom returns an error that names the queues whose destinations are full and have no consumers. Those bridges
// wait until the user acts.
func lackOfRoom(m *apitypes.Migration) error {
	if m == nil {
		return nil
	}
	var problems []string
	for _, q := range m.Queues {
		consumers := q.ConsumersHere
		if m.Back {
			consumers = q.ConsumersThere
		}
		if q.Full && consumers == 0 {
			problems = append(problems, "queue "+migrationView{m}.queueName(&q)+": "+q.Problem)
		}
	}
	if len(problems) == 0 {
		return nil
	}
	return exit.Errorf(exit.Undelivered, "the cluster goes on as soon as there is room; type the command again to see the state",
		"the migration waits for %s", strings.Join(problems, "; and for "))
}

// needsUser reports whether the cluster has nothing more to do by itself. A stored step "ready" does
// not count, because messages may have arrived at the old broker since.
func needsUser(m *apitypes.Migration) bool {
	return m.Step == apitypes.StepDone || (m.Step == apitypes.StepReady && m.Live && m.Problem == "")
}

// printMigration prints the whole status, with all queues and the objects that were left out.
func printMigration(w io.Writer, m migrationView) error {
	width := ui.SizeOf(w).Width
	blocks := m.blocks(width)
	if len(m.LeftOut) > 0 {
		omitted := block{lines: []pictureLine{{}, {"Left out" + m.orStopped(), ui.BoldMark}}}
		for _, text := range m.LeftOut {
			omitted.lines = append(omitted.lines, wrapLines("  - ", text, width, "")...)
		}
		if m.MoreLeftOut > 0 {
			omitted.lines = append(omitted.lines, pictureLine{text: "  … and " + ui.Thousands(m.MoreLeftOut) + " more"})
		}
		blocks = append(blocks, omitted)
	}
	// The title and the next step come last, so that a long table can't scroll them out of sight.
	lines := fit(append(blocks[1:], block{lines: []pictureLine{{}}}, blocks[0]), ui.Size{Width: width, Height: math.MaxInt32})
	p, style := &ui.Lines{W: w}, ui.StyleOf(w)
	for _, l := range lines[1:] { // The first line is empty.
		p.Line("%s", style.Code(l.mark, l.text))
	}
	return p.Err
}

// migrationScreen draws the status full-screen.
type migrationScreen struct {
	w    io.Writer
	open bool
	last *apitypes.Migration // nil before the first answer
}

func (s *migrationScreen) show(m *apitypes.Migration, trouble error) error {
	size, blocks := ui.SizeOf(s.w), troubleOf(trouble)
	if trouble == nil {
		s.last = m
	}
	if s.last != nil {
		blocks = append(blocks, migrationView{s.last}.blocks(size.Width)...)
	}
	blocks = append(blocks, block{lines: []pictureLine{{}, {text: "Ctrl-C is safe: the cluster goes on."}}})
	text := paint(fit(blocks, size), size, ui.StyleOf(s.w))
	if !s.open {
		text, s.open = openScreen+text, true
	}
	_, err := io.WriteString(s.w, text)
	return err
}

func (s *migrationScreen) close() {
	if s.open {
		_, _ = io.WriteString(s.w, closeScreen) // There is no way to report an error.
	}
}

// migrationLog writes a line for each change of the status.
type migrationLog struct {
	w   io.Writer
	now func() time.Time

	title   string
	written map[string]bool // the facts that were written, and still hold
	figures time.Time       // when changing facts were last written
}

func (l *migrationLog) show(m *apitypes.Migration, trouble error) error {
	var title string
	var facts []migrationFact
	if trouble != nil {
		title = "the cluster does not answer; asking again every second"
		facts = []migrationFact{{"problem", strings.ReplaceAll(exit.Classify(trouble).Error(), "\n", "; "), true}}
	} else {
		title, facts = migrationView{m}.title(), migrationView{m}.facts()
	}
	now, p := l.now(), &ui.Lines{W: l.w}
	write := func(text string) { p.Line("%s %s", now.Format(time.RFC3339), ui.VisibleCell(text)) }
	due := title != l.title || now.Sub(l.figures) >= figuresInterval
	if title != l.title {
		write(title)
	}
	written := make(map[string]bool)
	for _, f := range facts {
		text := f.label + ": " + f.text
		// A step's first list of clients must not wait, because the line "next" refers to that list.
		isNew := !l.written[text] && (!f.changing || due || !l.written[f.label])
		if isNew {
			write("  " + text)
		}
		if isNew && f.changing {
			l.figures = now
		}
		written[f.label], written[text] = true, isNew || l.written[text]
	}
	l.title, l.written = title, written
	return p.Err
}
