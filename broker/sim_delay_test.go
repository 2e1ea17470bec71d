package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simDelayed is a message in the model that is not due yet.
type simDelayed struct {
	content string
	rank    int
	due     int64 // on the group's clock
}

// delay records a delayed message. The list is ordered by the due times, and then by the publishes.
func (m *simModel) delay(at simPlace, op *queue.Op, content string) {
	q, ms := m.queues[at.queue], int64(time.Millisecond)
	q.delayed = append(q.delayed, simDelayed{content, q.rankOf(op), (m.groups[at.group].time + int64(op.Delay.For) + ms - 1) / ms * ms})
	slices.SortStableFunc(q.delayed, func(a, b simDelayed) int { return cmp.Compare(a.due, b.due) })
}

// makeDue enqueues the messages that are due. The model's other checks then compare the queue with
// the brokers' queues, and expect that clients get and ack these messages.
func (m *simModel) makeDue(at simPlace, limit int) {
	for q := m.queues[at.queue]; limit > 0 && len(q.delayed) > 0 && q.delayed[0].due <= m.groups[at.group].time; limit-- {
		m.enqueue(at, q.delayed[0].rank, q.delayed[0].content)
		q.delayed, q.hadDelayed = q.delayed[1:], true
	}
}

// simDelayer publishes delayed messages through random brokers.
type simDelayer struct {
	s         *simulation
	published int
	confirmed []string
}

func (c *simDelayer) publish() {
	s := c.s
	if s.calm {
		return
	}
	s.after(s.idle()+s.between(0, 30*time.Millisecond), c.publish)
	p := s.brokers[s.random.IntN(len(s.brokers))].process
	if !s.populated || p == nil || !p.ready || p.paused || p.stopping {
		return
	}
	c.published++
	content := fmt.Sprintf("d%d/1", c.published) // Each message has a publisher of its own, because the messages keep no publish order.
	longest := []time.Duration{20 * time.Millisecond, 3 * time.Second, 30 * time.Second}[s.random.IntN(3)]
	options := queueargs.PublishOptions{Delay: queue.Delay{For: s.between(time.Millisecond, longest)}}
	queues, group := p.draw(1)
	ops := append(options.AppendPublish(raftgroup.TakeOps(), queues, nil, nil, s.properties(), len(content)), content...)
	p.broker.gateways.Get(group).Submit(&gateway.Submission{Ops: ops, Quorum: replicate.QuorumMajority, Done: func(o raftgroup.Outcome) {
		if o.Err == nil {
			c.confirmed = append(c.confirmed, content)
		}
	}})
	p.rouse()
}

// finish waits until all delayed messages are consumed. No other client is active by then, so the
// groups are quiescent between the due times. They must wake up.
func (c *simDelayer) finish() {
	s := c.s
	s.processor.hold()
	defer s.processor.end()
	// A group's clock stands still while all its brokers are down. So the test relates that clock to the
	// true time anew at each entry.
	last, seen := make(map[entry.GroupID]int64), make(map[entry.GroupID]time.Duration)
	s.until(time.Minute, "no message is delayed", func() (why string) {
		for _, q := range s.model.queues {
			g := q.group
			if now := s.model.groups[g].time; now != last[g] {
				last[g], seen[g] = now, s.now
			}
			if len(q.delayed) == 0 {
				continue
			}
			if late := time.Duration(last[g]-q.delayed[0].due) + s.now - seen[g]; late > simDueLate {
				s.fatalf("%s is %v late, want at most %v", q.delayed[0].content, late, simDueLate)
			}
			why = q.delayed[0].content + " is delayed"
		}
		return why
	})
	s.until(time.Minute, "the delayed messages are consumed", s.done)
	for _, content := range c.confirmed {
		if n := s.model.enqueued[content]; n != 1 {
			s.fatalf("the confirmed message %s became ready %d times, want once", content, n)
		}
	}
}

// simDueLate is how late a message may become ready without faults. The simulation skips most
// ticks of a quiescent group at random, so the limit is generous.
const simDueLate = 5 * time.Second
