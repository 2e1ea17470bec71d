package bench

import (
	"io"
	"maps"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The test treats its cluster as a user's, and then gives it both faults. It judges no figure.
func TestTheQuorumsAreComparedOnARunningClusterAndUnderFaults(t *testing.T) {
	t.Parallel()
	load := quorumLoad()
	load.WarmUp, load.Duration, load.Count, load.Drain = 0, 0, 20, time.Minute
	peer := mirrorMQ(launch.MirrorMQ{Binary: program(t)})
	testsupport.Must(t, peer.withSeats(t.Context(), t.TempDir(), 3, time.Millisecond, func(own seated) error {
		target, _, err := (&Cluster{URLs: own.URLs, API: own.api}).target(t.Context(), nil)
		testsupport.Must(t, err)
		if got := target.urlsByName(t.Context()); !maps.Equal(got, own.urls) {
			t.Errorf("the brokers are %v, want %v", got, own.urls)
		}
		p := &pricing{scenario: load, log: io.Discard}
		testsupport.Must(t, p.onRunning(t.Context(), target))
		testsupport.Must(t, marked(p.broken))
		if len(p.comparisons) != 3 {
			t.Errorf("got %d comparisons, want full speed, the leader and a mirror", len(p.comparisons))
		}
		for _, c := range p.comparisons {
			for i, quorum := range quorums {
				if r := c.Reports[i][0]; r.Confirm.Count != 20 || r.AckQuorum != quorum || r.Brokers != 3 || r.Copies != 3 || r.Client != "Go SDK" {
					t.Errorf("%s: got %+v, want 20 confirms of the SDK with 3 brokers, 3 copies and the quorum %s", c.Scenario, r, quorum)
				}
			}
		}
		var queues []struct {
			Name    string
			Durable bool
		}
		testsupport.Must(t, own.api(t.Context(), "queues", &queues))
		for _, q := range queues {
			if q.Durable {
				t.Errorf("the queue %s is left behind", q.Name)
			}
		}

		if stopSignal != nil {
			if r, err := own.play(t.Context(), slowMirror, p.scenarioOf(slowMirror, "all")); err != nil || r.Confirm.Count != 20 || fault(r) != nil {
				t.Errorf("with a slow mirror, got %+v and %v, want 20 verified messages", r, err)
			}
		}
		load.AckQuorum, load.Count, load.Duration, load.KillAfter = "majority", 0, 300*time.Millisecond, 100*time.Millisecond
		r, err := own.play(t.Context(), killedLeader, load)
		if err != nil || r.KilledAt == 0 || r.Total == 0 || fault(r) != nil {
			t.Errorf("with a killed leader, got %+v and %v, want a kill and verified messages", r, marked(err))
		}
		return nil
	}))
}

func TestASlowedProcessRunsAgainAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var signals []os.Signal
		end := slowDown(func(s os.Signal) error {
			signals = append(signals, s)
			return nil
		})
		<-time.After(slowStop + slowRun + slowStop/2)
		end()
		if want := slices.Repeat([]os.Signal{stopSignal, continueSignal}, 2); !slices.Equal(signals, want) {
			t.Errorf("the signals are %v, want %v", signals, want)
		}
	})
}

func TestDelaysAreDifferentTimes(t *testing.T) {
	for list, want := range map[string][]time.Duration{
		"": {0}, "0, 2ms": {0, 2 * time.Millisecond}, "2": nil, "-1ms": nil, "2s": nil, "0,0ms": nil, "2ms,": nil,
	} {
		if got, err := parseDelays(list); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("%q: got %v and %v, want %v", list, got, err, want)
		}
	}
}

func TestARunWithoutAConfirmHasNoRate(t *testing.T) {
	if got := outcomeOf(report.Report{Consumed: 10, Measured: time.Second}); got != "no confirm" {
		t.Errorf("got %q, want no confirm", got)
	}
}
