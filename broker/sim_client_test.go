package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// simClient is a simulated client that uses a broker's gateway.
type simClient interface {
	on() *simProcess
	close()
	died()
	// waits describes the client's pending work, or returns "" if there is none.
	waits() string
}

// where returns the groups that hold a queue, according to this broker's topology. For a queue that
// the broker doesn't know yet, it returns the group in which the queue was declared.
func (p *simProcess) where(q entry.QueueID) topology.Home {
	home := topology.Home{Group: p.s.declared[q]}
	p.broker.metadata.View(func(s *topology.State) {
		if known := s.QueueByID(q); known != nil {
			home = known.Home()
		}
	})
	return home
}

// populate gives a broker its clients.
func (p *simProcess) populate() {
	for _, q := range p.s.queues {
		if !p.knows(q) {
			p.later(10*time.Millisecond, p.populate) // A real client would get NOT_FOUND.
			return
		}
	}
	for range 1 + p.s.random.IntN(2) {
		p.newPublisher()
	}
	for range 1 + p.s.random.IntN(3) {
		p.newChannel()
	}
	p.rouse()
}

// knows reports whether a queue is in this broker's topology.
func (p *simProcess) knows(id entry.QueueID) (known bool) {
	p.broker.metadata.View(func(s *topology.State) { known = s.QueueByID(id) != nil })
	return known
}

// done makes clients consume the remaining messages. It returns a description of the unfinished
// work, or "" if all work is finished.
func (s *simulation) done() string {
	for i, q := range s.queues {
		p := s.brokers[i%len(s.brokers)].process
		drains := slices.ContainsFunc(s.clients, func(c simClient) bool {
			ch, is := c.(*simChannel)
			return is && ch.drains && ch.consumers[0].Queue == q
		})
		if !drains {
			s.channels++
			ch := p.makeChannel()
			ch.drains = true
			s.clients = append(s.clients, ch)
			ch.consume(q, false)
			p.rouse()
		}
	}
	for _, c := range s.clients {
		if why := c.waits(); why != "" {
			return why
		}
	}
	for _, q := range s.queues {
		if known := s.model.queues[q]; known != nil && known.live > 0 {
			return fmt.Sprintf("queue %d has %d messages: %s", q, known.live, s.describe(simPlace{q, known.group}))
		}
	}
	for _, b := range s.brokers {
		for g := range s.groups() {
			w := b.process.broker.gateways.Get(g)
			if submissions, calls := w.Pending(); submissions > 0 || calls > 0 {
				return fmt.Sprintf("the gateway of %s has %d submissions and %d calls pending", b.name, submissions, calls)
			}
			if b.process.groups[g] == nil {
				continue
			}
			if n, all := b.process.groups[g].Applied(), len(s.model.groups[g].log); n != uint64(all) {
				return fmt.Sprintf("%s has applied %d of %d entries of group %d", b.name, n, all, g)
			}
		}
	}
	return cmp.Or(s.obeys(), s.movesUnderWay())
}

// standing describes the pending work of a group's gateway and loop on this broker.
func (p *simProcess) standing(g entry.GroupID) string {
	w := p.broker.gateways.Get(g)
	if p.groups[g] == nil {
		return fmt.Sprintf("%s, group %d: %v; no copy", p.of.name, g, w)
	}
	return fmt.Sprintf("%s, group %d: %v; loop %v", p.of.name, g, w, p.groups[g].Loop())
}

// describe returns the leader's view of a queue.
func (s *simulation) describe(at simPlace) string {
	leader := s.leader(at.group)
	if leader == nil || leader.process.groups[at.group].Loop().Term() == 0 {
		return "the group has no leader"
	}
	d := leader.process.groups[at.group].Counts.Count(at.queue)
	return fmt.Sprintf("%s reports %d ready, %d unacked, %d consumers in group %d; the queue's home is %v",
		leader.name, d.Ready, d.Unacked, d.Consumers, at.group, leader.process.where(at.queue))
}
