package log

import (
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// transfer simulates a leader that sends a checkpoint and the checkpoint's live entries to the log
// under test. Meanwhile the group may append entries of older terms, but commits none.
type transfer struct {
	at      entry.Position
	entries map[uint64]modelEntry // the leader's entries above the local commit index
	live    []uint64
}

// transfer runs one step of a random group's transfer.
func (p *player) transfer() {
	id := entry.GroupID(p.random.IntN(3))
	t := p.transfers[id]
	switch {
	case t == nil:
		p.settle()
		p.transfers[id] = &transfer{entries: map[uint64]modelEntry{}}
		p.extend(id)
	case p.random.IntN(12) == 0: // The transfer is interrupted, and a new one follows.
		p.extend(id)
	case p.random.IntN(16) == 0:
		p.overtake(id)
	case !p.refill(id):
		p.settle()
		p.install(id)
	}
}

// extend advances the transfer to a later checkpoint.
func (p *player) extend(id entry.GroupID) {
	g, t := p.current().group(id), p.transfers[id]
	next := max(t.at.Index, g.committed()) + 1
	term := t.at.Term + 1
	if t.at.Index == 0 {
		// The leader's log may match ours for a few more entries.
		for n := p.random.Uint64N(6); n > 0 && next <= g.last; n-- {
			t.entries[next] = g.entries[next]
			t.at = entry.Position{Term: g.entries[next].term, Index: next}
			next++
		}
		term = (max(1, g.entries[g.last].term, g.floor.Term)/1000 + 1) * 1000
	}
	for n := p.random.Uint64N(30); n > 0 || t.at.Index == 0; n-- {
		t.entries[next] = modelEntry{term, 24 + p.random.IntN(300)}
		t.at = entry.Position{Term: term, Index: next}
		next++
		n = max(n, 1)
	}
	t.live = nil
	for i := uint64(1); i <= t.at.Index; i++ {
		if _, ours := g.entries[i]; ours && i <= g.committed() && g.released[i] {
			continue
		} else if _, theirs := t.entries[i]; (theirs || (ours && i <= g.committed())) && p.random.IntN(3) == 0 {
			t.live = append(t.live, i)
		}
	}
}

// refill writes some of the missing entries. It returns false if none are missing.
func (p *player) refill(id entry.GroupID) bool {
	g, t := p.current().group(id), p.transfers[id]
	var list []Entry
	var writes []write
	for _, k := range p.random.Perm(len(t.live)) {
		i := t.live[k]
		e, theirs := t.entries[i]
		if !theirs {
			e = g.entries[i] // The log has this entry, so Refill skips it.
		} else if _, there := g.refilled[i]; there && p.random.IntN(4) > 0 {
			continue
		}
		list = append(list, Entry{Term: e.term, Index: i, Payload: body(id, e.term, i, e.size)})
		writes = append(writes, write{group: id, index: i, entry: e, refill: true})
		if len(list) == 8 {
			break
		}
	}
	missing := slices.ContainsFunc(writes, func(w write) bool {
		_, theirs := t.entries[w.index]
		_, there := g.refilled[w.index]
		return theirs && !there
	})
	done, ready := p.expect(writes)
	p.log.Refill(id, list, done)
	if p.random.IntN(3) > 0 {
		<-ready
	}
	return missing
}

// install completes the transfer.
func (p *player) install(id entry.GroupID) {
	g, t := p.done.group(id), p.transfers[id]
	state := fmt.Sprintf("sent to %d at %v in life %d", id, t.at, g.life.ordinal)
	p.locked(func() {
		p.states[fmt.Sprint(id, t.at.Index)] = state
		p.pending = []write{{group: id, install: &t.at}}
	})
	mustCheckpoint(p.t, p.log, id, t.at.Term, t.at.Index, state)
	wantCheckpoint(p.t, p.log, id, t.at.Term, t.at.Index, state)
	p.locked(func() {
		p.done.apply(p.pending[0])
		p.pending = nil
	})
	if d := p.done.differs(p.log); d != "" {
		p.t.Fatalf("the log differs from the model: %s", d)
	}
	p.locked(func() {
		for i := range g.entries {
			if _, theirs := t.entries[i]; theirs && i <= t.at.Index && !slices.Contains(t.live, i) {
				g.released[i] = true
			}
		}
	})
	p.log.ReleaseExcept(id, func(i uint64) bool { _, there := g.entries[i]; return there && !g.released[i] })
	p.transfers[id] = nil
	p.installed++
	p.exact()
}

// overtake abandons the transfer: the leader sends its log entries instead.
func (p *player) overtake(id entry.GroupID) {
	g, t := p.current().group(id), p.transfers[id]
	var list []Entry
	var writes []write
	for i := g.committed() + 1; i <= t.at.Index; i++ {
		e := t.entries[i]
		list = append(list, Entry{Term: e.term, Index: i, Payload: body(id, e.term, i, e.size)})
		writes = append(writes, write{group: id, index: i, entry: e})
	}
	h := HardState{Term: t.at.Term, Vote: 1, Commit: t.at.Index}
	writes = append(writes, write{group: id, hard: &h})
	done, ready := p.expect(writes)
	p.log.Append(Append{Group: id, Entries: list, HardState: &h, Done: done})
	<-ready
	p.transfers[id] = nil
}
