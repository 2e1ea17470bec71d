package broker

import (
	"bytes"
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// simModelGroup is the model of a queue group. It records each entry when the first broker applies
// that entry.
type simModelGroup struct {
	s        *simulation
	model    *simModel
	id       entry.GroupID
	log      []simRecord       // log[i] is the entry with index i+1
	states   map[uint64]uint64 // the state machine's hash at each index
	sessions map[entry.SessionID]uint64
	time     int64  // time of the batch being applied
	newest   uint64 // latest term whose leader has begun to serve
	since    time.Duration
	elected  uint64 // latest term in which a broker won the election, even if it never served
	clock    simClock
}

func newSimModelGroup(m *simModel, id entry.GroupID) *simModelGroup {
	return &simModelGroup{s: m.s, model: m, id: id, states: make(map[uint64]uint64), sessions: make(map[entry.SessionID]uint64)}
}

// simRecord is a committed entry, which must be the same on all brokers.
type simRecord struct {
	term, hash uint64
	by         string
}

// committed is called before a broker applies an entry.
func (g *simModelGroup) committed(p *simProcess, term, index uint64, payload []byte) {
	r := simRecord{term, hashOf(payload), p.of.name}
	switch {
	case index > uint64(len(g.log))+1:
		g.s.fatalf("%s applies entry %d before any broker has applied entry %d", p.of.name, index, len(g.log)+1)
	case index <= uint64(len(g.log)):
		if was := g.log[index-1]; was.term != r.term || was.hash != r.hash {
			g.s.fatalf("broker %s applies entry %d/%d (term/index) with hash %x, but broker %s applied entry %d/%d with hash %x; want the same entry", p.of.name, term, index, r.hash, was.by, was.term, index, was.hash)
		}
		return
	}
	g.log = append(g.log, r)
	g.s.tell("entry %d/%d %x of group %d by %s", term, index, r.hash, g.id, p.of.name)
	if len(payload) == 0 {
		return
	}
	var b queue.Batch
	if err := b.Open(payload); err != nil {
		g.s.fatalf("entry %d: %v", index, err)
	}
	g.time = max(g.time, b.Now)
	g.passes(b.Now)
	for b.NextSubmission() {
		if b.Session != 0 {
			if b.Seq <= g.sessions[b.Session] {
				continue
			}
			g.sessions[b.Session] = b.Seq
		}
		var op queue.Op
		for b.NextOp(&op) {
			if g.model.instead != nil {
				g.model.instead(&op, payload)
			} else if g.model.moves.isReplaced(g.id, &op) {
				break
			} else {
				g.model.op(p, g, &op, payload)
			}
		}
	}
	if err := b.Err(); err != nil {
		g.s.fatalf("entry %d: %v", index, err)
	}
}

// loseAfter forgets the early entries that a power failure has lost.
func (g *simModelGroup) loseAfter(index uint64) {
	if index < uint64(len(g.log)) {
		g.s.counts.lostEarly += len(g.log) - int(index)
		g.log = g.log[:index]
		maps.DeleteFunc(g.states, func(i, _ uint64) bool { return i > index })
	}
}

// applied compares a broker's state machine with the model and with the other brokers' machines.
func (g *simModelGroup) applied(p *simProcess, of *queuegroup.Group, index uint64) {
	if index == uint64(len(g.log)) {
		for id, q := range g.model.queues {
			info, _ := of.State().Queue(id)
			g.model.moves.compare(simPlace{id, g.id}, &info)
			if q.group != g.id {
				continue
			}
			if g.s.plan.retries {
				info.Messages += info.Delayed // The model counts a paused message as live.
			}
			if info.Messages != uint64(q.live) || info.Published() != q.newest {
				g.s.fatalf("queue %d on %s holds %d of %d published messages at entry %d, want %d of %d", id, p.of.name, info.Messages, info.Published(), index, q.live, q.newest)
			}
		}
	}
	if index%32 != 0 {
		return
	}
	var b bytes.Buffer
	if err := of.State().Checkpoint(&b); err != nil {
		g.s.fatalf("%v", err)
	}
	hash := hashOf(b.Bytes())
	if was, ok := g.states[index]; ok && was != hash {
		g.s.fatalf("%s has a different state from the other brokers at entry %d", p.of.name, index)
	}
	g.states[index] = hash
}
