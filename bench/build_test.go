package bench

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// script writes an executable file that stands in for a program.
func script(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "program")
	testsupport.Must(t, os.WriteFile(path, []byte("#!/bin/sh\n"+text+"\n"), 0o700))
	return path
}

func TestAnotherBuildIsAPeerWithItsOwnName(t *testing.T) {
	old := script(t, `[ "$1" = version ] && echo mirrormq 0.1.0`)
	peers, missing, err := peersOf(t.Context(), "old="+old+",v0.1.0-3-gabc="+old, "./mirrormq")
	if err != nil || len(missing) > 0 {
		t.Fatalf("peersOf: missing %v, error %v, want neither", missing, err)
	}
	var names []string
	for _, p := range peers {
		names = append(names, p.Program.Name())
		if !p.isBuild() || p.counters == nil || p.leader == nil {
			t.Errorf("the peer is %+v, want a build with counters and a leader function", p)
		}
	}
	if want := []string{"mirrormq", "old", "v0.1.0-3-gabc"}; !slices.Equal(names, want) {
		t.Errorf("the peers are %q, want %q", names, want)
	}
	if got := peers[1].Program.(launch.MirrorMQ).Binary; got != old {
		t.Errorf("the peer's binary is %s, want %s", got, old)
	}
}

func TestBuildsThatCannotBeComparedAreRefused(t *testing.T) {
	old := script(t, "echo mirrormq 0.1.0")
	plain := filepath.Join(t.TempDir(), "plain")
	testsupport.Must(t, os.WriteFile(plain, nil, 0o600))
	for against, want := range map[string]string{
		"old":                                "NAME=PATH",
		"old=":                               "no path",
		"=" + old:                            "a name must have",
		"a b=" + old:                         "a name must have",
		strings.Repeat("a", 33) + "=x":       "a name must have",
		"null=" + old:                        "taken",
		"mirrormq=" + old:                    "taken",
		"old=" + old + ",old=" + old:         "taken",
		"old=no/such/program":                "no such file",
		"old=sh":                             "no such file", // $PATH is not searched
		"old=" + t.TempDir():                 "not an executable file",
		"old=" + plain:                       "not an executable file",
		"old=" + script(t, "echo other 1.0"): "not a mirrormq program",
		"old=" + script(t, "echo mirrormq 0.1.0; exit 1"):     "not a mirrormq program",
		"old=" + script(t, "while :; do echo mirrormq; done"): "not a mirrormq program",
	} {
		_, _, err := peersOf(t.Context(), against, "./mirrormq")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got error %v, want %q", against, err, want)
		}
	}
}

func TestNoWorseNeedsABuildAndRounds(t *testing.T) {
	old := "old=" + script(t, "echo mirrormq 0.1.0")
	for _, c := range []struct {
		arguments string
		rounds    roundLimits
	}{
		{"--against " + old, roundLimits{2, 2}},
		{"--against " + old + " --rounds 1", roundLimits{1, 1}},
		{"--against " + old + " --rounds 0", roundLimits{}},
		{"--against " + old + " --max-rounds 8", roundLimits{}},
		{"--against " + old + " --no-worse", roundLimits{6, 30}},
		{"--against " + old + " --no-worse --rounds 5", roundLimits{5, 30}},
		{"--against " + old + " --no-worse --rounds 40", roundLimits{40, 40}},
		{"--against " + old + " --no-worse --max-rounds 8", roundLimits{6, 8}},
		{"--against " + old + " --no-worse --max-rounds 15", roundLimits{6, 14}},
		{"--against " + old + " --no-worse --rounds 9 --max-rounds 8", roundLimits{}},
		{"--against " + old + " --no-worse --rounds 5 --max-rounds 5", roundLimits{}},
		{"--against " + old + " --no-worse --rounds 4", roundLimits{}},
		{"--against " + old + " --no-worse --time-limit -1s", roundLimits{}},
		{"--against null --no-worse", roundLimits{}},
	} {
		var rounds roundLimits
		command := compareCommand("./mirrormq")
		command.Action = func(c *cli.Context) error {
			peers, _, err := peersOf(c.Context, c.String("against"), "/bin/sh")
			if err == nil {
				rounds, err = roundsOf(c, peers)
			}
			return err
		}
		app := &cli.App{Commands: []*cli.Command{command}}
		err := app.RunContext(t.Context(), append([]string{"bench", "compare"}, strings.Fields(c.arguments)...))
		if rounds != c.rounds || (err == nil) != (c.rounds.least > 0) {
			t.Errorf("%s: got %+v rounds and error %v, want %+v rounds (0 means that an error is expected)", c.arguments, rounds, err, c.rounds)
		}
	}
}

func TestNoWorseJudgesAgainstEachBuild(t *testing.T) {
	for _, rates := range [][]uint64{{100, 100, 100}, {100, 200, 100}, {100, 100, 200}, {100, 200, 200}} {
		var peers []Peer
		var c report.Comparison
		names := []string{"new", "first", "second"}
		for i, name := range names {
			peers = append(peers, mirrorMQ(launch.MirrorMQ{Label: name}))
			r := report.Report{Broker: name, Measured: time.Second, Confirmed: rates[i], Consumed: rates[i], BrokerCPU: time.Second}
			c.Reports = append(c.Reports, slices.Repeat([]report.Report{r}, report.RoundsToFail))
		}
		err := judge(io.Discard, peers, []report.Comparison{c}, 1)
		for i, name := range names {
			if blamed := err != nil && strings.Contains(err.Error(), "("+name+")"); blamed != (rates[i] > rates[0]) {
				t.Errorf("rates %v: got error %v, want it to name exactly the faster builds", rates, err)
			}
		}
	}
}

func TestRoundsAreAddedOnlyWhileAFigureIsUndecided(t *testing.T) {
	peers := []Peer{mirrorMQ(launch.MirrorMQ{Label: "new"}), mirrorMQ(launch.MirrorMQ{Label: "old"})}
	round := func(name string, messages uint64, cpu time.Duration) report.Report {
		return report.Report{Broker: name, Measured: time.Second, Confirmed: messages, BrokerCPU: time.Duration(messages) * cpu, Allocations: -1}
	}
	for name, c := range map[string]struct {
		messages   uint64
		cpu        []time.Duration // of our build, in turn; the other build takes 1000
		rounds     int
		worse      bool
		lastOutput string
	}{
		"clearly the same": {100, []time.Duration{990, 1010}, 6, false, "verdict: no worse (figures: 2 passed, 0 likely, 0 failed, 0 undecided, 1 unknown)"},
		"clearly worse":    {100, []time.Duration{1190, 1210}, 10, true, "verdict: WORSE (figures: 1 passed, 0 likely, 1 failed, 0 undecided, 1 unknown)"},
		"a failure ends the rounds for the other figures": {
			50, []time.Duration{800, 1250}, 10, true, "verdict: WORSE (figures: 0 passed, 1 likely, 1 failed, 0 undecided, 1 unknown)",
		},
		"noisy, with an estimate that meets the bound": {
			100, []time.Duration{800, 1250, 2000, 500}, 30, false,
			"likely: cluster (old): broker CPU µs/msg is 1.000 times as much (0.791 to 1.265 in 30 rounds), must be at most 1.10\n" +
				"not known: cluster (old): allocations/msg was not measured\n" +
				"verdict: no worse (figures: 1 passed, 1 likely, 0 failed, 0 undecided, 1 unknown)",
		},
		"noisy, with an estimate that misses it": {
			100, []time.Duration{960, 1500, 2400, 600}, 30, false, "verdict: UNDECIDED (figures: 1 passed, 0 likely, 0 failed, 1 undecided, 1 unknown)",
		},
	} {
		var out strings.Builder
		comparison := report.Comparison{Scenario: "cluster", Reports: make([][]report.Report, 2)}
		needs, done := roundLimits{5, 30}.needs(peers, timeLimit{}, &out), 0
		for ; needs(comparison, done); done++ {
			comparison.Reports[0] = append(comparison.Reports[0], round("new", c.messages, c.cpu[done%len(c.cpu)]))
			comparison.Reports[1] = append(comparison.Reports[1], round("old", 100, 1000))
		}
		err := judge(&out, peers, []report.Comparison{comparison}, 1)
		if done != c.rounds || (err != nil) != c.worse || !strings.HasSuffix(out.String(), c.lastOutput+"\n") {
			t.Errorf("%s: got %d rounds and error %v, want %d rounds, worse=%v and %q at the end of\n%s", name, done, err, c.rounds, c.worse, c.lastOutput, &out)
		}
	}
}

func TestARunThatEndsEarlyJudgesItsFinishedScenarios(t *testing.T) {
	peers := []Peer{mirrorMQ(launch.MirrorMQ{Label: "new"}), mirrorMQ(launch.MirrorMQ{Label: "old"})}
	rounds := slices.Repeat([]report.Report{{Broker: "old", Measured: time.Second, Confirmed: 100, BrokerCPU: time.Second}}, report.RoundsToPass)
	var out strings.Builder
	testsupport.Must(t, judge(&out, peers, []report.Comparison{{Scenario: "cluster", Reports: [][]report.Report{rounds, rounds}}}, 2))
	testsupport.ExpectText(t, "the output", out.String(), "cluster, no worse than old?")
	testsupport.ExpectText(t, "the output", out.String(), "verdict: INCOMPLETE")
}

func TestAJudgedRunLastsUntilItsKill(t *testing.T) {
	got, err := scenarios(t, "--no-worse", "--scenario", "cluster", "--kill-after", "5s")
	testsupport.Must(t, err)
	if s := got[0]; s.Duration <= s.KillAfter {
		t.Errorf("the run lasts %v, want longer than the %v until the kill", s.Duration, s.KillAfter)
	}
}

func TestEveryOtherRoundReversesThePeers(t *testing.T) {
	for round, want := range [][]int{{0, 1, 2}, {2, 1, 0}, {0, 1, 2}} {
		if got := turns(3, round); !slices.Equal(got, want) {
			t.Errorf("round %d: the order is %v, want %v", round, got, want)
		}
	}
}

// The program is compared with itself, in too few rounds to fail.
func TestCompareTwoBuildsAndJudge(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	app := &cli.App{Name: "bench", Commands: Command(program(t), atURL).Subcommands, Writer: &out}
	err := app.RunContext(t.Context(), []string{
		"bench", "compare", "--against", "old=" + program(t), "--no-worse", "--max-rounds", "6", "--dir", t.TempDir(),
		"--driver", "lean", "--warm-up", "0", "--duration", "0", "--count", "5000",
	})
	if err != nil {
		t.Fatal(marked(err))
	}
	text := out.String()
	for what, times := range map[string]int{"mirrormq (1): one-broker": 6, "old (1): one-broker": 6, "\nverdict: ": 1, "one-broker, no worse than old?": 1, "not known": 0} {
		if got := strings.Count(text, what); got != times {
			t.Errorf("%q appears %d times, want %d:\n%s", what, got, times, text)
		}
	}
}
