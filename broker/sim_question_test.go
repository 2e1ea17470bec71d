package broker

import (
	"cmp"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// simQuestions gives the odds that a channel's action is a series of declarations.
const simQuestions = 4

var simReadings = []groupmsg.Reading{groupmsg.Strict, groupmsg.Leased, groupmsg.Forecast, groupmsg.Forecast}

// ask declares a queue n times, one after the other. Each answer must count every message that any
// broker had applied before the question was asked.
func (ch *simChannel) ask(q entry.QueueID, n int) {
	s := ch.p.s
	if n == 0 || ch.closed || s.ending {
		return
	}
	via := ch.gateway(q)
	known, newest := s.model.queues[q], s.model.groups[via.Group].newest
	if known == nil {
		return
	}
	published, reading := known.newest, simReadings[s.random.IntN(len(simReadings))]
	if g := ch.p.groups[via.Group]; g != nil && g.Loop().HoldsReadLease() {
		s.counts.leased++
	}
	ch.calls++
	via.Call(groupmsg.Count{Queue: q, Reading: reading}, func(m *groupmsg.Reply) {
		ch.calls--
		var counts [1]groupmsg.QueueCounts
		if m.Err() == raftgroup.ErrStopping {
			return
		}
		if err := cmp.Or(m.Err(), m.Counts(counts[:])); err != nil {
			s.fatalf("%s can't count queue %d: %v", ch, q, err)
		}
		ch.answered(via, q, newest)
		// A forecast leaves out delayed messages that are just becoming due.
		checked := reading != groupmsg.Forecast || !known.hadDelayed
		if checked && counts[0].Published < published {
			s.fatalf("%s counts %d messages ever published to queue %d, want at least %d", ch, counts[0].Published, q, published)
		}
		ch.p.later(s.between(0, time.Millisecond), func() { ch.ask(q, n-1) })
	})
}

// answered checks that no deposed leader has answered a question. The given term was the group's newest
// when the question was asked. It says nothing if the question has followed its queue to another group.
func (ch *simChannel) answered(via *gateway.Client, q entry.QueueID, newest uint64) {
	s := ch.p.s
	s.counts.answers++
	if _, term := via.Known(); term < newest && !via.IsElsewhere(q) {
		s.fatalf("%s has an answer from term %d, although the leader of term %d served before the question", ch, term, newest)
	}
}

// watchLeases checks that no broker holds a read lease once a later leader serves.
func (m *simModel) watchLeases() {
	for id := range m.s.groups() {
		for _, b := range m.s.brokers {
			if b.process == nil || b.process.groups[id] == nil {
				continue
			}
			if l, newest := b.process.groups[id].Loop(), m.groups[id].newest; l.Term() != 0 && l.Term() < newest && l.HoldsReadLease() {
				m.s.fatalf("%s holds a read lease of group %d in term %d, although the leader of term %d serves", b.name, id, l.Term(), newest)
			}
		}
	}
}
