package broker

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
)

func TestOnlyASlowStepOfTheStartClosesThePorts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		closed, began := make(chan struct{}), time.Now()
		gate := startGate{life: lifecycle.New(t.Context()), logger: slog.New(slog.DiscardHandler), closePorts: func() { close(closed) }}
		quick := func() error { return nil }
		slow := func() error {
			<-closed
			return nil
		}
		for _, step := range []func() error{quick, slow} {
			if err := gate.awaitOthers(step); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != leaderTimeout {
			t.Errorf("the ports closed after %v, want %v", took, leaderTimeout)
		}
		gate.refuseQuietly() // Closing the ports again would panic.
	})
}
