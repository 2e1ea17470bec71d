package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func TestTotalsNeverFall(t *testing.T) {
	var totals Totals
	for _, step := range []struct {
		name                     string
		group                    entry.GroupID
		term, acked, want, epoch uint64
	}{
		{"the first reading", 1, 1, 100, 100, 1},
		{"an overtaken reading", 1, 1, 90, 100, 1},
		{"no leader answers", 1, 0, 0, 100, 1},
		{"the same leader answers again", 1, 1, 120, 120, 1},
		{"a new leader starts from zero", 1, 2, 5, 120, 2},
		{"it counts on", 1, 2, 15, 130, 2},
		{"a new leader knows more", 1, 3, 140, 140, 3},
		{"another group has the same term", 2, 3, 0, 140, 4},
		{"that group counts on", 2, 3, 7, 147, 4},
	} {
		c := gateway.QueueCounts{QueueTraffic: gateway.QueueTraffic{Acked: step.acked}}
		if epoch := totals.Record(&topology.Queue{ID: 1, Group: step.group}, step.term, &c); c.Acked != step.want || epoch != step.epoch {
			t.Errorf("%s: %d acks in epoch %d, want %d in epoch %d", step.name, c.Acked, epoch, step.want, step.epoch)
		}
	}
	totals.Record(&topology.Queue{ID: 2}, 1, &gateway.QueueCounts{})
	totals.KeepOnly([]*topology.Queue{{ID: 2}})
	if len(totals.mu.queues) != 1 || totals.mu.queues[2] == nil {
		t.Errorf("records %v, want only queue 2", totals.mu.queues)
	}
}
