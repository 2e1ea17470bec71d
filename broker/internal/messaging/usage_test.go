package messaging

import (
	"testing"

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
			ch := &Channel{conn: newClient(s, nil)}
			for i := range consumers {
				ch.conn.addConsumer(&consumer{id: queue.ConsumerID(i), channel: ch})
			}
			return ch.conn
		}
		with(c.total - c.own)
		with(1).removeConsumer(0)
		with(0).removeConsumer(0)
		if refusal := with(c.own).checkCrowded(); (refusal != nil) != c.refused {
			t.Errorf("%+v: the refusal is %v", c, refusal)
		}
	}
}
