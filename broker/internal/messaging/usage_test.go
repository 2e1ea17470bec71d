package messaging

import (
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

func TestOnlyACrowdedBrokerThatIsLowOnMemoryRefusesConsumers(t *testing.T) {
	for _, c := range []struct {
		memoryAlarm bool
		own, total  int
		refused     bool
	}{
		{true, crowdedShare, crowdedTotal, true},
		{true, crowdedShare - 1, crowdedTotal, false},
		{true, crowdedShare, crowdedTotal - 1, false},
		{false, crowdedShare, crowdedTotal, false},
	} {
		s := newTestService(nil, nil)
		s.SetMemoryAlarm(c.memoryAlarm)
		with := func(consumers int) *Connection {
			ch := testChannel(newClient(s, nil))
			for i := range consumers {
				ch.conn.consumers.addConsumer(&consumer{id: queue.ConsumerID(i), channel: ch, queue: new(topology.Queue)})
			}
			return ch.conn
		}
		with(c.total - c.own)
		with(1).consumers.unregister(0)
		with(0).consumers.unregister(0)
		if refusal := with(c.own).quota.checkCrowded(); (refusal != nil) != c.refused {
			t.Errorf("%+v: the refusal is %v", c, refusal)
		}
	}
}

func TestConsumersOfStreamsCrowdABrokerSooner(t *testing.T) {
	s := newTestService(nil, nil)
	s.SetMemoryAlarm(true)
	ch := testChannel(newClient(s, nil))
	for i := range 4096 {
		if refusal := ch.conn.quota.checkCrowded(); refusal != nil {
			t.Fatalf("consumer %d is refused: %v", i, refusal)
		}
		ch.conn.consumers.addConsumer(&consumer{id: queue.ConsumerID(i), channel: ch, stream: new(streamConsumer)})
	}
	if ch.conn.quota.checkCrowded() == nil {
		t.Error("a further consumer is accepted, want a refusal")
	}
}

func TestBeyondTheBudgetOnlyGreedyConnectionsAreRefused(t *testing.T) {
	const budget, connections = 100_000, 10
	for _, c := range []struct {
		own, all    int64
		wantRefusal bool
	}{{2500, budget, true}, {2499, budget, false}, {2500, budget - 1, false}} {
		s := newTestService(nil, nil)
		s.held.Consumers.Limit = budget * weightBytes
		for range connections {
			s.connections.add(newClient(s, io.Discard))
		}
		client := s.First()
		for range c.own {
			client.consumers.addConsumer(&consumer{id: s.newConsumerID(), channel: new(Channel), queue: new(topology.Queue)})
		}
		s.held.Consumers.Add(c.all*weightBytes - s.held.Consumers.Used())
		if refusal := client.quota.checkCrowded(); (refusal != nil) != c.wantRefusal {
			t.Errorf("with %d of %d consumers, a connection gets %v, want a refusal: %t", c.own, c.all, refusal, c.wantRefusal)
		}
	}
}
