package metadata

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// smallStore returns a store whose topology may take 5,000 bytes. The queue of its MQTT session takes 2 KiB, and the rest 4 KiB.
func smallStore(t *testing.T) *Store {
	q := topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: mqttstate.SessionQueues("c")[1], Durable: true}
	ops, err := topology.AppendDeclareQueue(nil, &q)
	testsupport.Must(t, err)
	state := topology.New()
	testsupport.Must(t, state.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, 1, ops), new(topology.Effects)))
	return New(Config{Cluster: new(cluster.Cluster), MaxTopology: 5000, MaxRetained: 9000}, state)
}

func TestMQTTHasLimitsOfItsOwn(t *testing.T) {
	m := smallStore(t)
	if err := m.Limits.awaitRoom(t.Context(), topology.Growth{}); err != nil {
		t.Errorf("awaitRoom returned %v, want a session's queue not to count towards the topology's limit", err)
	}
	if got := m.MQTTLimits().Retained; got != 9000 {
		t.Errorf("the limit on retained messages is %d, want 9000", got)
	}
}
