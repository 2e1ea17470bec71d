package messaging

import (
	"context"
	"strconv"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// countingBackend records how counts were asked for.
type countingBackend struct {
	Metadata
	reading groupmsg.Reading
}

func (b *countingBackend) AskCounts(_ *topology.Queue, r groupmsg.Reading) declare.AwaitCounts {
	b.reading = r
	return func(context.Context) (groupmsg.QueueCounts, error) { return groupmsg.QueueCounts{}, nil }
}

// A link may delete a queue that it finds empty.
func TestLinksGetStrictCounts(t *testing.T) {
	for _, c := range []struct {
		link, passive bool
		want          groupmsg.Reading
	}{{false, false, groupmsg.Forecast}, {false, true, groupmsg.Leased}, {true, false, groupmsg.Strict}, {true, true, groupmsg.Strict}} {
		state := fakes.WithQueue(t, "q")
		s := newTestService(state, nil)
		ch := testChannel(newClient(s, nil))
		ch.conn.declaring.IsLink = c.link
		if got := redeclare(t, ch, c.passive); got != c.want {
			t.Errorf("link: %t, passive: %t: the reading is %d, want %d", c.link, c.passive, got, c.want)
		}
	}
}

// Otherwise a cancellation after the declaration could overtake the channel's own message.
func TestARedeclarationWaitsForPublishesIfItsChannelConsumesFromTheQueue(t *testing.T) {
	state := fakes.WithQueue(t, "q")
	q := state.Queue("/", "q")
	for consumed, want := range map[*topology.Queue]groupmsg.Reading{q: groupmsg.Leased, {ID: q.ID + 1}: groupmsg.Forecast} {
		ch := testChannel(newClient(newTestService(state, nil), nil))
		ch.out.tags = map[string]*consumer{"tag": {queue: consumed}}
		if got := redeclare(t, ch, false); got != want {
			t.Errorf("with a consumer on queue %d, the reading of queue %d is %d, want %d", consumed.ID, q.ID, got, want)
		}
	}
}

func TestARedeclarationDoesNotSearchManyConsumers(t *testing.T) {
	ch := testChannel(newClient(newTestService(fakes.WithQueue(t, "q"), nil), nil))
	ch.out.tags = map[string]*consumer{}
	for i := range maxSearchedConsumers + 1 {
		ch.out.tags[strconv.Itoa(i)] = &consumer{queue: &topology.Queue{ID: 2}}
	}
	if got := redeclare(t, ch, false); got != groupmsg.Leased {
		t.Errorf("the reading is %d, want %d", got, groupmsg.Leased)
	}
}

func (b *countingBackend) DeclareQueue(_ context.Context, wanted topology.Queue) (q *topology.Queue, created bool, err error) {
	b.View(func(s *topology.State) { q = s.Queue(wanted.Vhost, wanted.Name) })
	return q, false, nil
}

// redeclare declares the existing queue "q", and returns how its counts were read.
func redeclare(t *testing.T, ch *Channel, passive bool) groupmsg.Reading {
	t.Helper()
	backend := &countingBackend{Metadata: ch.conn.service.metadata}
	ch.conn.service.useMetadata(backend)
	answered := false
	spec := declare.QueueSpec{Name: "q", Durable: true, Passive: passive}
	testsupport.Must(t, ch.Declarer.DeclareQueue(t.Context(), spec, func(declare.QueueInfo) { answered = true }))
	ch.Await()
	if !answered {
		t.Fatal("the declaration has failed, want an answer")
	}
	return backend.reading
}
