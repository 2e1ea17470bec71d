package bench

import (
	"context"
	"log/slog"
	"testing"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/peer"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// startJetStream runs a NATS server in this process until the test ends.
func startJetStream(t *testing.T) (url string) {
	t.Helper()
	addresses, err := freeport.Addresses(2)
	testsupport.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	served := make(chan error, 1)
	go func() {
		served <- peer.JetStream(ctx, peer.JetStreamConfig{
			Name: "b1", Data: t.TempDir(), Listen: addresses[0], HTTP: addresses[1],
			Logger: slog.New(slog.DiscardHandler),
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	wait.Until(t, "the server to start", func() error {
		_, err := get(t.Context(), "http://"+addresses[1]+"/healthz")
		return err
	})
	return "nats://" + addresses[0]
}

func TestJetStreamDriverCompletesARun(t *testing.T) {
	t.Parallel()
	url := startJetStream(t)
	cases := map[string]func(*Scenario){
		"one queue":     func(*Scenario) {},
		"multiple acks": func(s *Scenario) { s.AckEvery = 10 },
		"two queues":    func(s *Scenario) { s.Queues = 2 },
		"fanout":        func(s *Scenario) { s.FanOut, s.Queues, s.Consumers = true, 3, 3 },
		"backlog":       func(s *Scenario) { s.Backlog = true },
	}
	for name, change := range cases {
		t.Run(name, func(t *testing.T) {
			s := counted(1000)
			s.Driver = driver.JetStream{Replicas: 1}
			change(&s)
			result, err := Run(t.Context(), Target{URLs: []string{url}}, s)
			if err != nil || result.Total != 1000 || result.Consumed != uint64(1000*max(result.FanOut, 1)) {
				t.Errorf("Run returned %+v, %v, want 1000 messages sent and all copies consumed", result, err)
			}
		})
	}
}
