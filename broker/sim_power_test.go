//go:build !race

package broker

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// simPower is a run in which a standalone broker often loses its power between a write and its fsync.
// The usual model can't take entries back, so this run judges only what the clients see. They use the
// first queue, and its rejected messages go to the second.
type simPower struct {
	s        *simulation
	queues   []*topology.Queue
	messages map[string]*simPowerMessage // by body
	owed     int                         // the confirmed messages that no client has acked
	served   *simProcess                 // the last process that got clients
	// unsynced counts the deliveries of messages that were not durable yet, and linked those to links.
	unsynced, linked int
}

type simPowerMessage struct {
	confirmed, acked bool
	seen             [2]bool // by queue
}

// simSeedsPerPowerRun scales -sim.seeds down.
const simSeedsPerPowerRun = 10

func TestASimulatedPowerFailureBreaksNoPromise(t *testing.T) {
	testsupport.Long(t)
	for _, seed := range scaledSeeds(simSeedsPerPowerRun) {
		plan := simPlan{name: "power", brokers: 1, founders: 1, replicas: 1, groups: 1 + int(seed%2), checkpoint: 32 << 10, usual: "majority"}
		plan.linger = raftgroup.AckLinger * time.Duration(seed/2%2)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				s.processor.hold()
				defer s.processor.end()
				r := &simPower{s: s, messages: make(map[string]*simPowerMessage)}
				r.begin()
				s.until(time.Hour, "there were enough power failures", func() string {
					if n := s.counts; n.steps < *simSteps || n.lostEarly < 20 || n.checkpoints == 0 || r.unsynced < 50 || r.linked == 0 {
						return fmt.Sprintf("%d deliveries before the fsync, %d to links, and the counts %+v", r.unsynced, r.linked, n)
					}
					return ""
				})
				s.ending = true
				s.until(time.Minute, "all confirmed messages have arrived", func() string {
					return map[bool]string{true: fmt.Sprint(r.owed, " are missing")}[r.owed > 0]
				})
				s.report(s.history.Sum64())
			})
		})
	}
}

// begin starts the broker and declares the queues.
func (r *simPower) begin() {
	s, b := r.s, r.s.brokers[0]
	s.model.instead, b.upgraded = r.applied, true
	s.after(0, b.start)
	s.until(time.Minute, "the broker serves", func() string {
		p := b.process
		return map[bool]string{true: "it is not ready"}[p == nil || !p.ready]
	})
	go func() {
		for i, arguments := range []amqp.Table{{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q1"}, {}} {
			wanted := topology.Queue{Vhost: "/", Name: fmt.Sprint("q", i), Durable: true, Type: "classic", Arguments: arguments}
			if q, _, err := b.process.broker.metadata.Declarer.DeclareQueue(context.Background(), wanted); err == nil {
				r.queues = append(r.queues, q)
			}
		}
	}()
	s.until(time.Minute, "the queues are declared", func() string { return map[bool]string{true: "one is missing"}[len(r.queues) < 2] })
	s.after(0, r.serve)
}

// serve gives each new process its clients, and schedules its power failure.
func (r *simPower) serve() {
	s, p := r.s, r.s.brokers[0].process
	s.after(20*time.Millisecond, r.serve)
	if p == nil || !p.ready || p == r.served {
		return
	}
	r.served = p
	p.every(s.between(100*time.Microsecond, time.Millisecond), func() { r.publish(p) })
	p.later(s.between(0, 20*time.Millisecond), func() { r.consume(p, 0, false) })
	p.later(0, func() { r.consume(p, 1, false) })
	if s.chance(3) {
		p.later(s.between(0, 40*time.Millisecond), func() { r.consume(p, 0, true) })
	}
	s.after(s.between(time.Millisecond, 80*time.Millisecond), func() {
		if !s.ending {
			p.of.crash()
		}
	})
}

func (r *simPower) isDurable(g entry.GroupID, index uint64) bool {
	return index <= simLogOf(r.s.brokers[0].disk.durable, g).last().Index
}

// applied checks that a high-water mark counts only once it is durable. A power failure would rarely come
// at the moment that shows this fault to a client.
func (r *simPower) applied(op *queue.Op, _ []byte) {
	for _, q := range r.queues {
		if op.Kind == queue.Reserve && op.Queue == q.ID && !r.isDurable(q.Group, uint64(len(r.s.model.groups[q.Group].log))) {
			r.s.fatalf("the high-water mark of %s is raised to %d before its fsync", q.Name, op.UpTo)
		}
	}
}

func (r *simPower) publish(p *simProcess) {
	s, q := r.s, r.queues[0]
	if s.ending {
		return
	}
	s.counts.published++
	body, m, confirms := fmt.Sprint(s.counts.published), new(simPowerMessage), s.chance(40)
	r.messages[body] = m
	ops := append(queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{q.ID}, nil, nil, s.properties(), len(body)), body...)
	p.broker.gateways.Get(q.Group).Submit(&gateway.Submission{Ops: ops, Early: !confirms, Done: func(o raftgroup.Outcome) {
		if !confirms || o.Err != nil {
			return
		}
		if !r.isDurable(q.Group, o.Index) {
			s.fatalf("message %s is confirmed before its fsync", body)
		}
		s.counts.confirmed++
		if !m.acked {
			r.owed++
		}
		m.confirmed = true
	}})
}

// consume attaches a consumer to the queue with the given number.
func (r *simPower) consume(p *simProcess, number int, link bool) {
	s, q := r.s, r.queues[number]
	c := queue.Consumer{ID: p.newConsumerID(), Channel: p.newChannelID(), Queue: q.ID, Prefetch: 50, NeedsDurable: link}
	deliver := func(deliveries []queue.Delivery, _ entry.GroupID, _ uint32) {
		for _, d := range deliveries {
			body := r.bodyOf(p, q.Group, d.Ref)
			m, durable := r.messages[body], r.isDurable(q.Group, d.Ref.Index)
			s.tell("%s of %s is delivered, redelivered %v, durable %v", body, q.Name, d.Redelivered, durable)
			switch {
			case m.seen[number] && !d.Redelivered:
				s.fatalf("message %s comes from %s again without the redelivered flag", body, q.Name)
			case !durable && (link || number == 1):
				s.fatalf("a link's message or a dead letter, %s, is delivered before its fsync", body)
			case !durable:
				r.unsynced++
			case link:
				r.linked++
			}
			s.counts.delivered++
			m.seen[number] = true
			p.later(s.between(10*time.Microsecond, 2*time.Millisecond), func() { r.settle(p, q, d, m) })
		}
	}
	p.broker.gateways.Get(q.Group).Attach(c, &gateway.Receiver{Deliver: deliver}, func(err error) {
		if err != nil && !p.dead {
			s.fatalf("a consumer of %s can't attach: %v", q.Name, err)
		}
	})
}

func (r *simPower) bodyOf(p *simProcess, g entry.GroupID, ref entry.Ref) string {
	part, _, err := p.bodies[g].ReadPart(ref, nil)
	var content entry.Content
	if err == nil {
		content, err = entry.ParseContent(part)
	}
	if err != nil {
		r.s.fatalf("entry %d of group %d: %v", ref.Index, g, err)
	}
	return string(content.Body)
}

// settle acks, requeues or rejects a delivery.
func (r *simPower) settle(p *simProcess, q *topology.Queue, d queue.Delivery, m *simPowerMessage) {
	w, ranges := p.broker.gateways.Get(q.Group), entry.AppendID(nil, d.Message)
	w.Credit(d.Consumer, 1, nil)
	if q == r.queues[0] && r.s.chance(60) {
		w.DeadLetter(d.Channel, q, ranges, func() {})
		return
	}
	requeued, appendOp := r.s.chance(5), queue.AppendRequeue
	if !requeued {
		appendOp = queue.AppendSettle
		if m.confirmed && !m.acked {
			r.owed--
		}
		m.acked = true
	}
	w.Submit(&gateway.Submission{
		Ops: appendOp(raftgroup.TakeOps(), q.ID, ranges), NoTimeout: true, MayLinger: !requeued, Early: true,
		Settlements: []groupmsg.Settlement{{Channel: d.Channel, Queue: q.ID, Ranges: ranges, Requeued: requeued}},
	})
}
