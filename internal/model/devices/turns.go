package devices

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Turns lines up the writers of retained messages. A writer begins a turn, retains its messages, waits until it
// is the first in line for all their keys, routes them, and ends the turn. So the queues get the messages of one
// topic in the order in which they were retained. All lines follow the log's order, so no two writers wait for each
// other.
//
// A writer stops waiting after a while. When it finishes, the turns before it count as overtaken, and nobody waits
// for them again. Otherwise one stalled writer would delay each later message of its topics.
//
// Turns only advise the writers. No op's result may depend on them, because no checkpoint has them.
type Turns struct {
	byHolder map[uint64]*turn
	lines    map[string][]*turn // by key
}

type turn struct {
	number      uint64
	replaced    map[string]*Retained // by key: the message before the turn, or nil
	isOvertaken bool
}

// Turns returns the writers' turns.
func (s *State) Turns() *Turns { return &s.turns }

// Begin begins a turn, and ends the holder's former one.
func (t *Turns) Begin(holder, number uint64) {
	t.finish(holder)
	base.Put(&t.byHolder, holder, &turn{number: number})
}

// End ends a turn, unless its holder has begun another.
func (t *Turns) End(holder, number uint64) {
	if mine := t.byHolder[holder]; mine != nil && mine.number == number {
		t.finish(holder)
	}
}

// finish ends a turn whose writer has routed its messages. The overtaken turns stay in line for Withdraw.
func (t *Turns) finish(holder uint64) {
	mine := t.byHolder[holder]
	if mine == nil {
		return
	}
	for key := range mine.replaced {
		for _, earlier := range t.before(mine, key) {
			earlier.isOvertaken = true
		}
	}
	t.forget(holder)
}

// before returns the turns that precede one in a key's line. REQUIRES: the turn is in that line.
func (t *Turns) before(mine *turn, key string) []*turn {
	line := t.lines[key]
	return line[:slices.Index(line, mine)]
}

func (t *Turns) forget(holder uint64) {
	mine := t.byHolder[holder]
	if mine == nil {
		return
	}
	delete(t.byHolder, holder)
	for key := range mine.replaced {
		t.lines[key] = slices.DeleteFunc(t.lines[key], func(other *turn) bool { return other == mine })
		if len(t.lines[key]) == 0 {
			delete(t.lines, key)
		}
	}
}

// Join puts a holder's turn in line for a key, whose message it is about to replace.
func (t *Turns) Join(holder uint64, key string, replaced *Retained) {
	mine := t.byHolder[holder]
	if _, hasJoined := t.Replaced(holder, key); mine == nil || hasJoined {
		return
	}
	base.Put(&mine.replaced, key, replaced)
	base.Put(&t.lines, key, append(t.lines[key], mine))
}

// MustWait reports whether an earlier turn has one of the keys of a holder's turn, and is not overtaken.
func (t *Turns) MustWait(holder uint64) bool {
	mine := t.byHolder[holder]
	if mine == nil {
		return false
	}
	for key := range mine.replaced {
		for _, other := range t.lines[key] {
			if other == mine {
				break
			}
			if !other.isOvertaken {
				return true
			}
		}
	}
	return false
}

// IsAwaited reports whether a later turn is in one of the lines of a holder's turn.
func (t *Turns) IsAwaited(holder uint64) bool {
	mine := t.byHolder[holder]
	if mine == nil {
		return false
	}
	for key := range mine.replaced {
		if line := t.lines[key]; line[len(line)-1] != mine {
			return true
		}
	}
	return false
}

// Replaced returns the message that a key had before a holder's turn, or nil.
func (t *Turns) Replaced(holder uint64, key string) (m *Retained, known bool) {
	if mine := t.byHolder[holder]; mine != nil {
		m, known = mine.replaced[key]
	}
	return m, known
}

// Withdraw puts the former message of a key back, if the key still has the refused one. A later writer may have
// replaced the refused one. If that writer is refused too, it must also go back to the former message.
func (s *State) Withdraw(isRefused func(*Retained) bool, former *Retained) {
	for _, later := range s.turns.lines[former.Key] {
		if isRefused(later.replaced[former.Key]) {
			later.replaced[former.Key] = former
		}
	}
	if isRefused(s.RetainedAt(former.Key)) {
		s.Retain(former)
	}
}
