package queuegroup

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file chooses the single active consumers of streams. The log knows nothing of them: each gateway
// reports its consumers' states when it resumes, and the leader decides only after its recovery.

// team names the consumers that take turns.
type team struct {
	stream entry.QueueID
	name   string
}

// teams holds the consumers that take turns. The zero value is empty.
type teams struct {
	members map[team][]*consumer // in the order of Turn.Joined; never an empty list
	changed map[team]struct{}    // passTurns must look at these
}

// report records a consumer's state. c is nil if the consumer is gone.
func (t *teams) report(c *consumer, turn gateway.Turn) {
	if c == nil {
		return
	}
	if t.members == nil {
		t.members, t.changed = make(map[team][]*consumer), make(map[team]struct{})
	}
	t.remove(c)
	key := team{c.Queue, turn.Name}
	at, _ := slices.BinarySearchFunc(t.members[key], turn.Joined, func(other *consumer, joined uint64) int {
		return cmp.Or(cmp.Compare(other.turn.Joined, joined), cmp.Compare(other.ID, c.ID))
	})
	c.turn, t.members[key], t.changed[key] = &turn, slices.Insert(t.members[key], at, c), struct{}{}
}

func (t *teams) remove(c *consumer) {
	if c.turn == nil {
		return
	}
	key := team{c.Queue, c.turn.Name}
	c.turn, t.changed[key] = nil, struct{}{}
	if t.members[key] = slices.DeleteFunc(t.members[key], func(other *consumer) bool { return other == c }); len(t.members[key]) == 0 {
		delete(t.members, key)
		delete(t.changed, key)
	}
}

// passTurns tells consumers to start and to stop. REQUIRES: the leader is not recovering.
func (t *teams) passTurns() {
	for key := range t.changed {
		if passTurn(t.members[key]) {
			delete(t.changed, key)
		}
	}
}

// passTurn stops each active member but the right one, and starts that one once no other is active. It
// returns false if it must run again, because a gateway can't be told yet.
//
// Several members are active only after a gateway that the leader had given up has returned.
func passTurn(members []*consumer) (told bool) {
	right := max(slices.IndexFunc(members, func(c *consumer) bool { return c.turn.Active }), 0)
	if partition := members[0].turn.Partition; partition > 0 {
		right = int((partition - 1) % uint64(len(members)))
	}
	told, free := true, true
	for i, c := range members {
		if free = free && !c.turn.Active; c.turn.Active && i != right {
			told = c.tellTurn(false) && told
		}
	}
	if free {
		told = members[right].tellTurn(true)
		members[right].turn.Active = told
	}
	return told
}

// tellTurn sends nothing while the gateway resumes: a report that is still on its way would undo the change.
func (c *consumer) tellTurn(active bool) (sent bool) {
	to := c.session.gateway
	if sent = to.Ready() && to.Served(); sent {
		to.Send(gateway.NewTurn(c.ID, gateway.Turn{Active: active}))
	}
	return sent
}
