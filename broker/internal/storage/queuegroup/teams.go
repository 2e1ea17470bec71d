package queuegroup

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// team names the consumers of a stream that take turns: see turns.go.
type team struct {
	stream entry.QueueID
	name   string
}

// teams holds the consumers that take turns. The zero value is empty.
type teams struct {
	members map[team][]*consumer // oldest first, by Turn.Joined; never an empty list
	changed map[team]struct{}    // passTurns must look at these
	// beginning holds the teams whose op BeginTurn is not applied yet. That op ends any earlier turn, even if its
	// own consumer has left meanwhile.
	beginning map[team]bool
}

// report records a consumer's state, puts the consumer at its place in its team, and marks the team for passTurns.
func (t *teams) report(c *consumer, turn groupmsg.Turn) {
	if t.members == nil {
		t.members = make(map[team][]*consumer)
		t.changed = make(map[team]struct{})
		t.beginning = make(map[team]bool)
	}
	t.remove(c)
	key := team{c.Queue, turn.Name}
	at, _ := slices.BinarySearchFunc(t.members[key], turn.Joined, func(other *consumer, joined uint64) int {
		return cmp.Or(cmp.Compare(other.turn.Joined, joined), cmp.Compare(other.ID, c.ID))
	})
	c.turn = &turn
	t.members[key] = slices.Insert(t.members[key], at, c)
	t.changed[key] = struct{}{}
}

func (t *teams) remove(c *consumer) {
	if c.turn == nil {
		return
	}
	key := team{c.Queue, c.turn.Name}
	c.turn = nil
	t.changed[key] = struct{}{}
	t.members[key] = slices.DeleteFunc(t.members[key], func(other *consumer) bool { return other == c })
	if len(t.members[key]) == 0 {
		delete(t.members, key)
		delete(t.changed, key)
	}
}

func (c *consumer) isActive() bool { return c.turn != nil && c.turn.Active }

// activeAmong returns a team's active member, or nil.
func activeAmong(members []*consumer) *consumer {
	if i := slices.IndexFunc(members, (*consumer).isActive); i >= 0 {
		return members[i]
	}
	return nil
}

// chosenAmong returns the member that should have a team's turn.
func chosenAmong(members []*consumer) *consumer {
	// A super stream consists of several streams, its partitions, which are numbered from 1. To spread the load,
	// partition 1 chooses the oldest member, partition 2 the second oldest, and so on, wrapping around.
	if partition := members[0].turn.Partition; partition > 0 {
		return members[(partition-1)%uint64(len(members))]
	}
	if active := activeAmong(members); active != nil {
		return active
	}
	return members[0]
}
