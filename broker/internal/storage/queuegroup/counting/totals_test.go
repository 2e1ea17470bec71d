package counting

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Refused messages, and delayed ones that were purged, never count as published.
func TestTotalsKeepTheRemovalsOfAQueueWithoutPublishes(t *testing.T) {
	var totals Totals
	var before, after groupmsg.QueueCounts
	before.Removed[figures.Refused] = 10
	totals.Record(1, 1, &before)
	totals.Record(1, 2, &after)
	if after.Removed != before.Removed {
		t.Errorf("the removals under the next leader are %v, want %v", after.Removed, before.Removed)
	}
}

func TestTotalsNeverFall(t *testing.T) {
	var totals Totals
	for _, step := range []struct {
		name              string
		group             entry.GroupID
		term, acked, want uint64
	}{
		{"the first reading", 1, 1, 100, 100},
		{"an older reading arrives late", 1, 1, 90, 100},
		{"no leader answers", 1, 0, 0, 100},
		{"the same leader answers again", 1, 1, 120, 120},
		{"a new leader starts from zero", 1, 2, 5, 120},
		{"the new leader counts 10 more", 1, 2, 15, 130},
		{"a new leader starts from a higher total", 1, 3, 140, 140},
		{"another group has the same term", 2, 3, 0, 140},
		{"the new group counts 7 more", 2, 3, 7, 147},
	} {
		c := groupmsg.QueueCounts{Published: step.acked, QueueTraffic: groupmsg.QueueTraffic{Acked: step.acked}}
		totals.Record(1, Epoch(step.group, step.term, &c), &c)
		if c.Acked != step.want {
			t.Errorf("%s: the total of acks is %d, want %d", step.name, c.Acked, step.want)
		}
	}
	totals.Record(2, 1, &groupmsg.QueueCounts{Published: 1})
	totals.KeepOnly([]*topology.Queue{{ID: 2}})
	totals.Record(3, 1, &groupmsg.QueueCounts{}) // Queue 3 never had a message.
	if len(totals.mu.queues) != 1 || totals.mu.queues[2] == nil {
		t.Errorf("the records are %v, want only queue 2", totals.mu.queues)
	}
}
