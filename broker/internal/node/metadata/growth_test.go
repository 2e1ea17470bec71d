package metadata

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestNothingIsAddedToAFullTopology(t *testing.T) {
	m := &Limits{state: &lockedState{state: topology.New()}}
	for _, c := range []struct {
		limit int64
		full  bool
	}{{0, false}, {1 << 20, false}, {100, true}} {
		m.maxTopology = c.limit
		if err := m.awaitRoom(t.Context(), topology.Growth{}); (err != nil) != c.full {
			t.Errorf("limit %d: awaitRoom returned %v, want an error: %v", c.limit, err, c.full)
		} else if c.full && !strings.HasPrefix(err.Error(), "406 PRECONDITION_FAILED - topology limit in cluster (100 bytes) is reached") {
			t.Errorf("awaitRoom returned %v, want PRECONDITION_FAILED for the topology limit of 100 bytes", err)
		}
	}
}

// Most memory alarms are short, so a declare waits for the alarm to end instead of failing.
func TestTopologyGrowthWaitsForAMemoryAlarmToEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Limits{state: &lockedState{state: topology.New()}}
		m.SetMemoryAlarm(true)
		m.SetMemoryAlarm(true)
		began := time.Now()
		time.AfterFunc(time.Second, func() { m.SetMemoryAlarm(false) })
		if err := m.awaitRoom(t.Context(), topology.Growth{}); err != nil || time.Since(began) != time.Second {
			t.Errorf("a short alarm: awaitRoom returned %v after %v, want nil after 1s", err, time.Since(began))
		}
		m.SetMemoryAlarm(true)
		if err := m.awaitRoom(t.Context(), topology.Growth{}); err == nil || time.Since(began) != time.Second+alarmTimeout {
			t.Errorf("a lasting alarm: awaitRoom returned %v after %v, want an error after 1s plus alarmTimeout", err, time.Since(began))
		}
		m.SetMemoryAlarm(false)
		if err := m.awaitRoom(t.Context(), topology.Growth{}); err != nil {
			t.Error(err)
		}
	})
}
