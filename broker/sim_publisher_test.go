package broker

import (
	"fmt"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// simPublisher publishes with confirms.
type simPublisher struct {
	p           *simProcess
	name        string
	number      uint64
	window      int
	pace        time.Duration
	outstanding int
	closed      bool
}

func (p *simProcess) newPublisher() {
	s := p.s
	s.publishers++
	c := &simPublisher{
		p: p, name: fmt.Sprintf("p%d", s.publishers), window: 1 + s.random.IntN(20),
		pace: s.plan.rest + s.between(2*time.Millisecond, 80*time.Millisecond),
	}
	s.clients = append(s.clients, c)
	p.later(s.between(0, c.pace), c.publish)
}

func (c *simPublisher) on() *simProcess { return c.p }
func (c *simPublisher) close()          { c.closed = true }
func (c *simPublisher) died()           { c.closed = true }

func (c *simPublisher) waits() string {
	if c.outstanding > 0 {
		return fmt.Sprintf("%s of %s waits for %d submissions", c.name, c.p.of.name, c.outstanding)
	}
	return ""
}

// draw picks random target queues that are all in one group, as far as this broker knows.
func (p *simProcess) draw(most int) (queues []entry.QueueID, group entry.GroupID) {
	s := p.s
	all := s.published()
	first := s.random.IntN(len(all))
	home := p.where(all[first])
	queues = []entry.QueueID{all[first]}
	for i := 1; i < len(all) && len(queues) < most && s.chance(4); i++ {
		if other := all[(first+i)%len(all)]; p.where(other).Group == home.Group {
			queues = append(queues, other)
		}
	}
	return queues, home.Group
}

func (c *simPublisher) publish() {
	s := c.p.s
	if c.closed || s.ending {
		return
	}
	c.p.later(s.idle()+s.between(0, 2*c.pace), c.publish)
	if c.outstanding >= c.window {
		return
	}
	quorum := s.plan.quorums[s.random.IntN(len(s.plan.quorums))]
	queues, group := c.p.draw(2)
	ops := raftgroup.TakeOps()
	type sent struct {
		content string
		queues  int
	}
	var messages []sent
	for range 1 + s.random.IntN(3) {
		c.number++
		body := fmt.Sprintf("%s/%d", c.name, c.number)
		messages = append(messages, sent{body, len(queues)})
		body += strings.Repeat(" ", 1+s.random.IntN(s.plan.size+1))
		ops = queueargs.AppendPublish(ops, queues, nil, nil, s.withKey(s.properties(), body), len(body))
		ops = append(ops, body...)
	}
	c.outstanding++
	s.counts.published += len(messages)
	ended := false
	c.p.broker.gateways.Get(group).Submit(&gateway.Submission{Ops: ops, Quorum: quorum, Done: func(o raftgroup.Outcome) {
		if ended {
			s.fatalf("%s got two answers for %v, want one", c.name, messages)
		}
		ended = true
		c.outstanding--
		s.tell("%s gets the result of %v: %v", c.name, messages, o.Err)
		if o.Err != nil {
			s.counts.refused += len(messages)
			if s.calm && o.Err.Error() != raftgroup.ErrPublishTimeout.Error() && o.Err != raftgroup.ErrStopping {
				s.fatalf("%s: %v was refused after all faults had ended: %v", c.name, messages, o.Err)
			}
			return
		}
		c.p.confirmed = s.now
		for _, m := range messages {
			s.counts.confirmed++
			s.model.confirmed(&simConfirm{m.content, m.queues, group, quorum, c.p})
		}
	}})
}
