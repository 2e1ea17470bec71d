package bench

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/peer"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// plainDrivers lists the drivers that the null broker can serve, and that don't reconnect by themselves.
var plainDrivers = map[string]driver.Driver{"amqp091-go": driver.AMQP091{}, "lean": driver.Lean{}}

// startNull serves the null broker in this process until stop is called or the
// test ends.
func startNull(t *testing.T) (target Target, stop func()) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() { served <- peer.Null(ctx, listener) }()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return Target{Name: "null", URLs: []string{"amqp://guest:guest@" + listener.Addr().String() + "/"}}, cancel
}

func TestBothDriversCompleteARun(t *testing.T) {
	cases := map[string]func(*Scenario){
		"smallest bodies":       func(s *Scenario) { s.Sizes = fixed(MinimumSize) },
		"defaults":              func(*Scenario) {},
		"multi-frame bodies":    func(s *Scenario) { s.Sizes, s.Count = fixed(300_000), 100 },
		"mixed sizes":           func(s *Scenario) { s.Sizes = Sizes{{MinimumSize, 2000, 1}, {131_000, 132_000, 0.05}} },
		"one message at a time": func(s *Scenario) { s.Window, s.Prefetch, s.Count = 1, 1, 200 },
		"multiple acks":         func(s *Scenario) { s.AckEvery = 50 },
		"two queues":            func(s *Scenario) { s.Queues = 2 },
		"fanout":                func(s *Scenario) { s.FanOut, s.Queues, s.Consumers = true, 3, 6 },
	}
	for name, client := range plainDrivers {
		for what, change := range cases {
			t.Run(name+" "+what, func(t *testing.T) {
				target, _ := startNull(t)
				s := counted(2000)
				s.Driver = client
				change(&s)
				result, err := Run(t.Context(), target, s)
				if err != nil || result.Total != uint64(s.Count) || result.Consumed != uint64(s.Count*max(result.FanOut, 1)) {
					t.Errorf("Run returned %+v, %v, want all messages sent and consumed", result, marked(err))
				}
			})
		}
	}
}

func TestALostBrokerEndsTheRunWithAnError(t *testing.T) {
	for name, client := range plainDrivers {
		t.Run(name, func(t *testing.T) {
			target, stop := startNull(t)
			scenario := throughput()
			scenario.Driver, scenario.WarmUp, scenario.Duration = client, 0, time.Minute
			drop := time.AfterFunc(200*time.Millisecond, stop)
			defer drop.Stop()
			_, err := Run(t.Context(), target, scenario)
			if !driver.IsLost(err) || errors.Is(err, errVerification) {
				t.Errorf("Run returned %v, want a connection error", err)
			}
		})
	}
}

func TestADeadPortIsAnError(t *testing.T) {
	dead, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	url := "amqp://guest:guest@" + dead[0] + "/"
	for name, client := range plainDrivers {
		if _, err := client.OpenPublisher(url, driver.Route{}, nil); err == nil {
			t.Errorf("%s: OpenPublisher succeeded on a closed port", name)
		}
	}
}

// deletions wraps a driver and counts its Delete calls.
type deletions struct {
	driver.Driver
	count int
}

type countedAdmin struct {
	driver.Admin
	of *deletions
}

func (d *deletions) OpenAdmin(url string) (driver.Admin, error) {
	admin, err := d.Driver.OpenAdmin(url)
	return countedAdmin{admin, d}, err
}

func (a countedAdmin) Delete(t driver.Topology) error {
	a.of.count++
	return a.Admin.Delete(t)
}

func TestAnInterruptedRunDeletesItsQueues(t *testing.T) {
	target, _ := startNull(t)
	scenario := throughput()
	counted := &deletions{Driver: drivers["lean"]}
	scenario.Driver, scenario.Queues, scenario.WarmUp, scenario.Duration = counted, 1, 0, time.Minute
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(200*time.Millisecond, cancel).Stop()
	if _, err := Run(ctx, target, scenario); !errors.Is(err, context.Canceled) || counted.count != 1 {
		t.Errorf("Run returned %v after %d deletions, want context.Canceled and 1", err, counted.count)
	}
}
