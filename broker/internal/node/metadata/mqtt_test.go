package metadata

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// storeAt returns a store at a format level. The queue of its MQTT session takes 2 KiB, and the rest 4 KiB.
func storeAt(t *testing.T, level uint64) *Store {
	q := topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: mqttstate.SessionQueues("c")[1], Durable: true}
	ops, err := topology.AppendDeclareQueue(topology.AppendRaiseFormatLevel(nil, level), &q)
	testsupport.Must(t, err)
	state := topology.New()
	testsupport.Must(t, state.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 0), 1, 1, ops), new(topology.Effects)))
	return New(Config{MaxTopology: 5000, MaxRetained: 9000}, state)
}

func TestTheLimitsOnDevicesWaitForTheirFormatLevel(t *testing.T) {
	for level, isNew := range map[uint64]bool{topology.MQTTLimitsLevel - 1: false, topology.MQTTLimitsLevel: true} {
		m, ops := storeAt(t, level), topology.AppendDeleteVhost(nil, "v")
		if carries := !bytes.Equal(m.withLimits(ops, m.MQTTLimits()), ops); carries != isNew {
			t.Errorf("level %d: a submission carries limits: %t, want %t", level, carries, isNew)
		}
		if err := m.awaitRoom(t.Context(), topology.Growth{}); (err == nil) != isNew {
			t.Errorf("level %d: awaitRoom returned %v, want a session's queue to count only below the new level", level, err)
		}
		if got, want := m.MQTTLimits().Retained, map[bool]int64{false: 2500, true: 9000}[isNew]; got != want {
			t.Errorf("level %d: the limit on retained messages is %d, want %d", level, got, want)
		}
	}
}
