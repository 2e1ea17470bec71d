package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// program returns the mirrormq program, for the tests that start brokers.
func program(t *testing.T) string {
	t.Helper()
	if testing.Short() {
		t.Skip("starts brokers")
	}
	return systemtest.Binary(t)
}

// compare runs the compare command and returns its JSON output. It checks that the brokers leave no
// files behind.
func compare(t *testing.T, arguments ...string) report.Document {
	t.Helper()
	brokers, files := t.TempDir(), t.TempDir()
	name := func(file string) string { return filepath.Join(files, file) }
	app := &cli.App{Name: "bench", Commands: Command(program(t), atURL).Subcommands, Writer: &strings.Builder{}}
	arguments = append([]string{"bench", "compare", "--dir", brokers, "--rounds", "1", "--warm-up", "0", "--duration", "0",
		"--json", name("json"), "--html", name("html"), "--history", name("history")}, arguments...)
	if err := app.RunContext(t.Context(), arguments); err != nil {
		t.Fatal(marked(err))
	}
	if left, err := os.ReadDir(brokers); err != nil || len(left) > 0 {
		t.Errorf("the directory holds %v (error %v), want it empty", left, err)
	}
	text, err := os.ReadFile(name("json"))
	testsupport.Must(t, err)
	var d report.Document
	testsupport.Must(t, json.Unmarshal(text, &d))
	for _, file := range []string{"html", "history"} {
		if info, err := os.Stat(name(file)); err != nil || info.Size() == 0 {
			t.Errorf("output file %s is missing or empty: %v", file, err)
		}
	}
	return d
}

// marked adds a prominent prefix to an error that reports lost, duplicated or reordered messages.
func marked(err error) error {
	if errors.Is(err, errVerification) {
		return fmt.Errorf("BROKEN PROMISE: %w", err)
	}
	return err
}

// expect checks that each broker handled the given number of messages in each scenario.
func expect(t *testing.T, d report.Document, brokers []string, messages uint64) {
	t.Helper()
	for _, c := range d.Comparisons {
		for i, name := range brokers {
			if len(c.Reports[i]) != 1 {
				t.Fatalf("%s: %d reports for %s, want 1", c.Scenario, len(c.Reports[i]), name)
			}
			r := c.Reports[i][0]
			if r.Broker != name || r.Total != messages || len(r.Problems) > 0 || r.PeakRSS <= 0 {
				t.Errorf("%s: %s: the report is %+v, want %d messages, no problems and a peak RSS", c.Scenario, name, r, messages)
			}
		}
	}
}

func TestCompareOurBrokerWithTheNullBrokerAndJetStream(t *testing.T) {
	t.Parallel()
	d := compare(t, "--against", "null,jetstream", "--scenario", "one-broker,fan-out", "--brokers", "1", "--count", "400", "--driver", "lean")
	expect(t, d, []string{"mirrormq", "null", "jetstream"}, 400)
	if len(d.Comparisons) != 2 || d.Comparisons[0].Reports[0][0].Fsyncs <= 0 {
		t.Errorf("the comparisons are %+v, want two, with fsyncs counted for our broker", d.Comparisons)
	}
}

func TestCompareClusters(t *testing.T) {
	t.Parallel()
	d := compare(t, "--against", "jetstream-sync", "--scenario", "cluster", "--count", "200")
	expect(t, d, []string{"mirrormq", "jetstream-sync"}, 200)
	if d.Comparisons[0].Reports[1][0].Brokers != 3 {
		t.Errorf("the comparisons are %+v, want 3 brokers for the peer", d.Comparisons)
	}
}

func TestCompareABacklog(t *testing.T) {
	t.Parallel()
	d := compare(t, "--against", "null", "--scenario", "backlog", "--count", "300")
	expect(t, d, []string{"mirrormq"}, 300)
	if ours := d.Comparisons[0].Reports[0][0]; ours.FillRate() <= 0 || ours.Drained <= 0 {
		t.Errorf("the report is %+v, want a fill rate and a drain time", ours)
	}
	if len(d.Comparisons[0].Reports[1]) != 0 {
		t.Error("the null broker ran the backlog scenario, want it skipped")
	}
}

// The test uses one consumer. With several, a message may be on its way to one consumer when the
// leader is killed. That message may then reach another consumer out of order.
func TestCompareAFailover(t *testing.T) {
	t.Parallel()
	d := compare(t, "--against", "null", "--scenario", "failover", "--consumers", "1", "--duration", "1s", "--kill-after", "300ms")
	ours := d.Comparisons[0].Reports[0][0]
	if ours.KilledAt == 0 || ours.ConfirmGap <= 0 || ours.DeliveryGap <= 0 || ours.Brokers != 3 || ours.Copies != 3 || ours.AckQuorum != "majority" {
		t.Errorf("the report is %+v, want a kill time, both gaps, 3 brokers, 3 copies and the quorum majority", ours)
	}
	if len(ours.Problems) > 0 {
		t.Errorf("want no problems, got: %v", marked(fault(ours)))
	}
}

func TestCompareWithRabbitMQ(t *testing.T) {
	t.Parallel()
	systemtest.Suite(t)
	peer.RabbitMQ(t)
	d := compare(t, "--against", "rabbitmq", "--scenario", "cluster", "--count", "200")
	expect(t, d, []string{"mirrormq", "rabbitmq"}, 200)
}

// The brokers must exit whether the measurement succeeds, fails or is interrupted.
func TestWithClusterAlwaysStopsItsBrokers(t *testing.T) {
	t.Parallel()
	ends := map[string]func(cancel context.CancelFunc) error{
		"success": func(context.CancelFunc) error { return nil },
		"failure": func(context.CancelFunc) error { return errors.New("something went wrong") },
		"interrupt": func(cancel context.CancelFunc) error {
			cancel()
			return context.Canceled
		},
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			dir := t.TempDir()
			var pids []int
			err := withCluster(ctx, launch.MirrorMQ{Binary: program(t)}, launch.Config{Dir: dir}, 3, func(c *launch.Cluster) error {
				pids = c.PIDs()
				return end(cancel)
			})
			if (err == nil) != (name == "success") {
				t.Error(err)
			}
			if len(pids) != 3 || slices.ContainsFunc(pids, runs) {
				t.Errorf("the broker processes are %v, want three that have all exited", pids)
			}
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("the directory holds %v (error %v), want it empty", left, err)
			}
		})
	}
}

func TestBrokersThatDontStartAreTriedAgain(t *testing.T) {
	for starts, want := range map[int]bool{2: true, startTries + 1: false} {
		count := filepath.Join(t.TempDir(), "count")
		script := filepath.Join(t.TempDir(), "mirrormq")
		text := fmt.Sprintf("#!/bin/sh\necho >> %s\n[ $(wc -l < %[1]s) -ge %d ] || exit 1\nexec %s \"$@\"\n", count, starts, program(t))
		testsupport.Must(t, os.WriteFile(script, []byte(text), 0o700))
		dir, used := t.TempDir(), false
		err := withCluster(t.Context(), launch.MirrorMQ{Binary: script}, launch.Config{Dir: dir}, 1, func(*launch.Cluster) error {
			used = true
			return nil
		})
		if (err == nil) != want || used != want {
			t.Errorf("with a broker that starts only on attempt %d: got error %v, want success = %t", starts, err, want)
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("the directory holds %v (error %v), want it empty", left, err)
		}
	}
}

func TestUnknownBrokersAndScenariosAreRefused(t *testing.T) {
	for _, arguments := range [][]string{{"--against", "kafka"}, {"--scenario", "none"}, {"--size", "big"}} {
		app := &cli.App{Name: "bench", Commands: Command("./no-such-program", atURL).Subcommands, Writer: &strings.Builder{}}
		if err := app.RunContext(t.Context(), append([]string{"bench", "compare"}, arguments...)); err == nil {
			t.Errorf("%v: accepted, want an error", arguments)
		}
	}
}

// runs reports whether the process exists.
func runs(pid int) bool {
	p, err := os.FindProcess(pid)
	return err == nil && p.Signal(syscall.Signal(0)) == nil
}
