package messaging

import (
	"context"
	"strconv"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// countingBackend records how counts were asked for.
type countingBackend struct {
	Metadata
	reading gateway.Reading
}

func (b *countingBackend) QueueCounts(_ context.Context, _ *topology.Queue, r gateway.Reading) (uint64, int, error) {
	b.reading = r
	return 0, 0, nil
}

// A link may delete a queue that it finds empty.
func TestLinksGetStrictCounts(t *testing.T) {
	for _, c := range []struct {
		link, passive bool
		want          gateway.Reading
	}{{false, false, gateway.Forecast}, {false, true, gateway.Leased}, {true, false, gateway.Strict}, {true, true, gateway.Strict}} {
		state := fakes.WithQueue(t, "q")
		s := newTestService(state, nil)
		backend := &countingBackend{Metadata: s.metadata}
		s.metadata = backend
		ch := &Channel{conn: newClient(s, nil)}
		ch.conn.isLink = c.link
		testsupport.Must(t, ch.queueDeclared(t.Context(), state.Queue("/", "q"), false, QueueSpec{Passive: c.passive}, func(QueueInfo) {}))
		if backend.reading != c.want {
			t.Errorf("link: %t, passive: %t: the reading is %d, want %d", c.link, c.passive, backend.reading, c.want)
		}
	}
}

// Otherwise a cancellation after the declaration could overtake the channel's own message.
func TestARedeclarationWaitsForPublishesIfItsChannelConsumesFromTheQueue(t *testing.T) {
	state := fakes.WithQueue(t, "q")
	q := state.Queue("/", "q")
	for consumed, want := range map[*topology.Queue]gateway.Reading{q: gateway.Leased, {ID: q.ID + 1}: gateway.Forecast} {
		ch := &Channel{conn: newClient(newTestService(state, nil), nil), out: channelOutput{tags: map[string]*consumer{"tag": {queue: consumed}}}}
		if got := ch.readingFor(q, QueueSpec{}); got != want {
			t.Errorf("with a consumer on queue %d, the reading of queue %d is %d, want %d", consumed.ID, q.ID, got, want)
		}
	}
}

func TestARedeclarationDoesNotSearchManyConsumers(t *testing.T) {
	ch := &Channel{conn: newClient(newTestService(fakes.WithQueue(t, "q"), nil), nil), out: channelOutput{tags: map[string]*consumer{}}}
	for i := range maxSearchedConsumers + 1 {
		ch.out.tags[strconv.Itoa(i)] = &consumer{queue: &topology.Queue{ID: 2}}
	}
	if got := ch.readingFor(&topology.Queue{ID: 1}, QueueSpec{}); got != gateway.Leased {
		t.Errorf("the reading is %d, want %d", got, gateway.Leased)
	}
}
