package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simKeyPrefix begins the body of each message that has a deduplication key. The body is the key.
const simKeyPrefix = "key"

// simRepeater publishes messages with deduplication keys through random brokers, and repeats earlier
// keys. The queues deduplicate the even keys by a policy. An exchange deduplicates the odd keys.
type simRepeater struct {
	s               *simulation
	configured      bool
	keys, confirmed int
}

func (c *simRepeater) act() {
	s := c.s
	if s.ending {
		return
	}
	s.after(s.idle()+s.between(0, 30*time.Millisecond), c.act)
	p := s.brokers[s.random.IntN(len(s.brokers))].process
	switch {
	case !s.populated || p == nil || !p.ready || p.stopping:
	case c.configured:
		p.handle(func() { c.publish(p) })
	default:
		c.configure(p)
	}
}

// configure sets the policy until it has reached all queues.
func (c *simRepeater) configure(p *simProcess) {
	c.configured = true
	for _, q := range c.s.published() {
		var info queue.Info
		if g := p.groups[p.where(q).Group]; g != nil {
			info, _ = g.State().Queue(q)
		}
		c.configured = c.configured && info.Settings.Deduplication.Size > 0
	}
	if c.configured || !c.s.chance(10) {
		return
	}
	ops, err := topology.AppendPutPolicy(raftgroup.TakeOps(), &policies.Policy{
		Vhost: "/", Name: "once", Pattern: "^q", ApplyTo: "queues",
		Definition: amqp.Table{"message-deduplication": true, "cache-size": int64(queue.MaxKeys), "deduplication-header": "of-queue"},
	})
	if err != nil {
		c.s.t.Fatal(err)
	}
	go func() {
		ctx, cancel := context.WithTimeout(p.broker.life.Context(), 2*time.Second)
		defer cancel()
		_, _ = p.broker.metadata.Change(ctx, ops)
	}()
}

func (c *simRepeater) publish(p *simProcess) {
	s := c.s
	n := s.random.IntN(c.keys + 1)
	if s.chance(2) {
		c.keys++
		n = c.keys
	}
	q := s.published()[n%len(s.published())]
	home := p.where(q)
	if !p.knows(q) {
		return
	}
	body, header, ops := fmt.Sprintf("%s%d/1", simKeyPrefix, n), "of-queue", raftgroup.TakeOps()
	if n%2 == 1 {
		header = "of-exchange"
		ops = queue.AppendDeduplicated(ops, []queue.DeduplicatingExchange{{Name: "x", Deduplication: queue.Deduplication{Header: header, Size: queue.MaxKeys}}})
	}
	properties := amqp.Properties{Headers: amqp.Table{header: body}}
	ops = append(queueargs.AppendPublish(ops, []entry.QueueID{q}, nil, nil, properties.Append(nil), len(body)), body...)
	p.broker.gateways.Get(home.Group).Submit(&gateway.Submission{Ops: ops, Quorum: replicate.QuorumMajority, Done: func(o raftgroup.Outcome) {
		if o.Err != nil {
			return
		}
		c.confirmed++
		hasFailed := slices.ContainsFunc(o.Ops, func(r queue.OpResult) bool { return !r.IsDuplicate() })
		if hasFailed || s.model.enqueued[body] != 1 {
			s.fatalf("%s is confirmed with the results %+v, and was enqueued %d times; want no failure, and once", body, o.Ops, s.model.enqueued[body])
		}
	}})
}

// hasKey reports whether a message repeats a deduplication key. If a group enqueues such a message,
// or drops any other, its counts differ from the model's: see simModelGroup.applied.
func (m *simModel) hasKey(body string) bool {
	return strings.HasPrefix(body, simKeyPrefix) && m.enqueued[body] > 0
}
