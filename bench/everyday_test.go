package bench

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestEveryPatternRunsOnACluster(t *testing.T) {
	t.Parallel()
	d := compare(t, "--against", "null,jetstream", "--scenario", "everyday", "--brokers", "3", "--duration", "5ms")
	c := d.Comparisons[0]
	if len(c.Reports[0]) != 1 || len(c.Reports[1])+len(c.Reports[2]) > 0 || !strings.Contains(c.What, "one fsync takes") {
		t.Fatalf("the comparison is %+v, want the time of an fsync, and a report of our broker only", c)
	}
	var table strings.Builder
	testsupport.Must(t, c.Write(&table))
	history := d.History().Results["everyday"]["mirrormq"]
	for _, p := range patternsOn("classic") {
		if history[p.key].Value <= 0 || !strings.Contains(table.String(), p.name) {
			t.Errorf("%s: the history has %+v, want a rate there and a row in the table:\n%s", p.key, history[p.key], &table)
		}
	}
	if rows := len(patternsOn("classic")); len(history) != rows || rows <= len(patternsOn("quorum")) {
		t.Errorf("the history has %d figures, want %d, including rows on quorum queues", len(history), rows)
	}
}

func TestEverydayRefusesToKillABroker(t *testing.T) {
	scenarios, err := named("everyday")
	testsupport.Must(t, err)
	s := scenarios[0].Scenario
	s.KillAfter = time.Second
	if err := s.validate(); err == nil || !strings.Contains(err.Error(), "--kill-after") {
		t.Errorf("the error is %v, want one that names --kill-after", err)
	}
}

// Each step here does to a message what a faulty broker might do.
func TestPatternsReportWrongMessages(t *testing.T) {
	t.Parallel()
	send := func(a *application) error { return a.sender.Publish("", a.queue, false, false, a.message) }
	faults := map[string]func(*application) error{
		"got message 2, want message 1": func(a *application) error {
			a.nextMessage()
			return a.publish(a.sender, a.queue)
		},
		"got message 1, want message 2": func(a *application) error {
			a.nextMessage()
			return errors.Join(confirming(a), send(a), send(a), a.fill(1))
		},
		"damaged": func(a *application) error {
			a.nextMessage().Body[100]++
			return send(a)
		},
		"0 of 2 messages received": func(a *application) error {
			a.nextMessage()
			return nil
		},
	}
	ours, err := peerOf("mirrormq", program(t))
	testsupport.Must(t, err)
	testsupport.Must(t, ours.use(t.Context(), t.TempDir(), Named{Brokers: 1}, func(target Target) error {
		for want, step := range faults {
			s := throughput()
			s.WarmUp, s.Duration = 0, time.Nanosecond // one step each
			if strings.HasSuffix(want, "received") {
				s.Drain = 2 * time.Second
			}
			r, err := newRun(s)
			testsupport.Must(t, err)
			got, err := r.measurePatterns(t.Context(), target, []pattern{{name: "faulty", step: step}})
			if !errors.Is(err, errVerification) || !strings.Contains(err.Error(), want) ||
				!slices.Equal(got.Patterns, []report.Pattern{{Name: "faulty", Rate: -1}}) {
				t.Errorf("got %+v and the error %v, want no rate and a failed verification with %q", got.Patterns, err, want)
			}
		}
		return nil
	}))
}

func TestNoWorseRefusesThePatterns(t *testing.T) {
	if _, err := scenarios(t, "--scenario", "everyday", "--no-worse"); err == nil {
		t.Error("--no-worse was accepted for a scenario without bounds, want an error")
	}
}

func TestPatternsAreChosenByTheirKeys(t *testing.T) {
	chosen, err := scenarios(t, "--scenario", "everyday", "--patterns", "requeue,quorum_redeclare")
	testsupport.Must(t, err)
	rows, err := chosen[0].chosenPatterns()
	if err != nil || len(rows) != 2 || rows[0].key != "requeue" || rows[1].queueType != "quorum" {
		t.Errorf("got the rows %+v and the error %v, want a requeue and a row on a quorum queue", rows, err)
	}
	if _, err := scenarios(t, "--scenario", "everyday", "--patterns", "declare"); err == nil || !strings.Contains(err.Error(), "redeclare") {
		t.Errorf("the error is %v, want one that lists the keys", err)
	}
}
