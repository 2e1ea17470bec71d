package amqp091

import (
	"testing"

	"github.com/mirrormq/mirrormq/queue"
)

func TestOnlyACrowdedBrokerThatIsLowOnMemoryRefusesConsumers(t *testing.T) {
	for _, c := range []struct {
		alarm      string
		own, total int
		refused    bool
	}{
		{"low on memory", crowdedShare, crowdedTotal, true},
		{"low on memory", crowdedShare - 1, crowdedTotal, false},
		{"low on memory", crowdedShare, crowdedTotal - 1, false},
		{"low on disk", crowdedShare, crowdedTotal, false},
	} {
		s := &Server{connections: newConnections(0)}
		s.connections.mu.blocked = c.alarm
		for id, n := range map[string]int{"own": c.own, "other": c.total - c.own} {
			open := &connection{server: s, consumers: make(map[queue.ConsumerID]*consumer, n)}
			for i := range n {
				open.consumers[queue.ConsumerID(i)] = nil
			}
			s.connections.mu.open[id] = open
		}
		if refusal := s.connections.mu.open["own"].checkCrowded(); (refusal != nil) != c.refused {
			t.Errorf("%+v: the refusal is %v", c, refusal)
		}
	}
}
