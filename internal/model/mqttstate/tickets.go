package mqttstate

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Tickets ensures that the retained messages of one topic reach the queues in the order in which they were stored. A
// writer, normally an MQTT connection, first stores a retained message in this state, and then routes it to the
// queues. Writer A could store before writer B, but route after it. Subscribers would then get A's message last,
// although B's is retained. So each routing key has a line of tickets, and a writer goes through these steps:
//
//  1. It begins a ticket (Begin).
//  2. It stores its messages, which puts the ticket in the line of each message's key (Join).
//  3. It waits until no other writer's ticket is before its own in any of those lines (MustWait).
//  4. It routes the messages, and ends the ticket (End).
//
// All lines follow the log's order, so two writers can't deadlock by waiting for each other. A writer may begin
// further tickets before the queues have the first one's messages. It routes them in order, so it doesn't wait for its
// own tickets. The methods identify a writer as "holder": the Holder.ID of its session.
//
// A writer waits only for a limited time, and then routes its messages anyway. When it ends its ticket, the tickets
// still before it count as overtaken, and nobody waits for them again. Otherwise one stalled writer would delay each
// later message of its topics.
//
// Tickets only advise the writers. No op's result may depend on them, because no checkpoint has them.
type Tickets struct {
	byHolder map[uint64][]*ticket // oldest first
	lines    map[string][]*ticket // by key
}

// MaxTickets bounds the tickets of one writer.
const MaxTickets = 100

type ticket struct {
	holder      uint64
	number      uint64
	replaced    map[string]*Retained // for each key whose line the ticket has joined: the key's former message, or nil
	isOvertaken bool
}

// Tickets returns the writers' tickets.
func (s *State) Tickets() *Tickets { return &s.tickets }

// Begin begins a ticket. If the holder already has MaxTickets, Begin first ends the oldest of them.
func (t *Tickets) Begin(holder, number uint64) {
	if open := t.byHolder[holder]; len(open) == MaxTickets {
		t.End(holder, open[0].number)
	}
	base.Put(&t.byHolder, holder, append(t.byHolder[holder], &ticket{holder: holder, number: number}))
}

// End ends a ticket, and its holder's earlier ones. Any tickets before them in a line are marked as overtaken.
// Overtaken tickets stay in line, because they remember the messages that their writers have replaced. If such a
// writer's publish is refused later, it must put the replaced message back: see Withdraw.
func (t *Tickets) End(holder, number uint64) {
	for _, mine := range t.upTo(holder, number) {
		for key := range mine.replaced {
			for _, earlier := range t.before(mine, key) {
				earlier.isOvertaken = true
			}
		}
		t.removeOldest(holder)
	}
}

// upTo returns a holder's tickets, from the oldest up to and including the one with the given number. It returns none
// if that ticket is unknown.
func (t *Tickets) upTo(holder, number uint64) []*ticket {
	open := t.byHolder[holder]
	return open[:1+slices.IndexFunc(open, func(mine *ticket) bool { return mine.number == number })]
}

func lastOf(tickets []*ticket) *ticket {
	if len(tickets) == 0 {
		return nil
	}
	return tickets[len(tickets)-1]
}

// before returns the tickets that precede one in a key's line. REQUIRES: the ticket is in that line.
func (t *Tickets) before(mine *ticket, key string) []*ticket {
	line := t.lines[key]
	return line[:slices.Index(line, mine)]
}

func (t *Tickets) forget(holder uint64) {
	for range t.byHolder[holder] {
		t.removeOldest(holder)
	}
}

func (t *Tickets) removeOldest(holder uint64) {
	open := t.byHolder[holder]
	mine := open[0]
	open[0] = nil
	t.byHolder[holder] = open[1:]
	if len(open) == 1 {
		delete(t.byHolder, holder)
	}
	for key := range mine.replaced {
		t.lines[key] = slices.DeleteFunc(t.lines[key], func(other *ticket) bool { return other == mine })
		if len(t.lines[key]) == 0 {
			delete(t.lines, key)
		}
	}
}

// Join puts a holder's latest ticket in line for a key, whose message it is about to replace.
func (t *Tickets) Join(holder uint64, key string, replaced *Retained) {
	mine := lastOf(t.byHolder[holder])
	if mine == nil {
		return
	}
	if _, hasJoined := mine.replaced[key]; !hasJoined {
		base.Put(&mine.replaced, key, replaced)
		base.Put(&t.lines, key, append(t.lines[key], mine))
	}
}

// MustWait reports whether, in the line of any of a ticket's keys, another holder's ticket comes before it and is not
// overtaken.
func (t *Tickets) MustWait(holder, number uint64) bool {
	mine := lastOf(t.upTo(holder, number))
	if mine == nil || len(t.byHolder) == 1 {
		return false
	}
	for key := range mine.replaced {
		for _, other := range t.before(mine, key) {
			if other.holder != holder && !other.isOvertaken {
				return true
			}
		}
	}
	return false
}

// IsAwaited reports whether another holder is in line behind the given ticket, or behind an earlier ticket of the
// same holder.
func (t *Tickets) IsAwaited(holder, number uint64) bool {
	if len(t.byHolder) == 1 {
		return false
	}
	for _, mine := range t.upTo(holder, number) {
		for key := range mine.replaced {
			line := t.lines[key]
			if slices.ContainsFunc(line[slices.Index(line, mine):], func(other *ticket) bool { return other.holder != holder }) {
				return true
			}
		}
	}
	return false
}

// Replaced returns the message that a key had before a ticket replaced it, or nil if the key had none. known is false
// if the ticket is unknown, or is not in that key's line.
func (t *Tickets) Replaced(holder, number uint64, key string) (m *Retained, known bool) {
	if mine := lastOf(t.upTo(holder, number)); mine != nil {
		m, known = mine.replaced[key]
	}
	return m, known
}

// Withdraw undoes the storing of a retained message whose publish was then refused. isRefused recognizes that message,
// and former is the message that it replaced, or has an empty Message if the key had none. If the key still has the
// refused message, Withdraw puts former back.
//
// A later writer may already have replaced the refused message, which its ticket then remembers. If that writer were
// refused too, it would put the refused message back. So Withdraw makes such a ticket remember former instead.
func (s *State) Withdraw(isRefused func(*Retained) bool, former *Retained) {
	for _, later := range s.tickets.lines[former.Key] {
		if isRefused(later.replaced[former.Key]) {
			later.replaced[former.Key] = former
		}
	}
	if isRefused(s.RetainedAt(former.Key)) {
		s.Retain(former)
	}
}
