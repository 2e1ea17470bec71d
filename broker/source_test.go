package broker

import (
	"context"
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func TestQueuesAreCountedInParts(t *testing.T) {
	b := memoryBroker(t, 1)
	ids := make([]entry.QueueID, 2*gateway.MaxCounted+3)
	for i := range ids {
		ids[i] = entry.QueueID(i + 1)
	}
	counts, err := b.gateways.Get(1).CountNow(t.Context(), ids)
	if err != nil || len(counts) != len(ids) {
		t.Fatalf("got %d counts, want %d (error: %v)", len(counts), len(ids), err)
	}
	if counts, err = b.gateways.Get(1).CountNow(t.Context(), nil); err != nil || len(counts) != 0 {
		t.Errorf("counting no queues returned %v, %v; want nothing", counts, err)
	}
}

func TestACancelledCallIsNotSent(t *testing.T) {
	w := gateway.NewClient(gateway.Config{Group: 1, Session: 1, Voters: 3})
	w.Connect = func(string) func(*gateway.Message) bool { return nil }
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.CountNow(ctx, []entry.QueueID{1}); !errors.Is(err, context.Canceled) {
		t.Errorf("CountNow without a leader returned %v, want context.Canceled", err)
	}
	if _, calls := w.Pending(); calls != 0 {
		t.Errorf("%d calls are pending for the next leader, want 0", calls)
	}
}

func TestAGroupOfOneBrokerIsNotTransferred(t *testing.T) {
	b := memoryBroker(t, 1)
	b.ready.Store(true)
	s := sourceOf(b)
	if err := s.Transfer(t.Context(), 1, b.config.Name); !errors.Is(err, httpapi.ErrRefused) || !errors.Is(err, gateway.ErrOneCopy) {
		t.Errorf("a transfer on a single broker returned %v, want ErrRefused and ErrOneCopy", err)
	}
	if err := s.Transfer(t.Context(), 7, b.config.Name); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("a transfer of an unknown group returned %v, want ErrNotFound", err)
	}
	if err := s.Transfer(t.Context(), 1, "b9"); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("a transfer to an unknown broker returned %v, want ErrRefused", err)
	}
	// The leader also refuses a gateway that asks it directly.
	var refused gateway.RemoteError
	if err := b.gateways.Get(1).Transfer(t.Context(), "b9"); !errors.As(err, &refused) || refused.Error() != gateway.ErrOneCopy.Error() {
		t.Errorf("a transfer through the gateway returned %v, want ErrOneCopy", err)
	}
}
