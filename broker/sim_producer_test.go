package broker

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simProducer is an idempotent producer. When its connection breaks, or no confirm arrives for too
// long, it republishes all unconfirmed messages through another broker. The first broker may still
// submit the earlier copies of those messages afterwards.
type simProducer struct {
	s           *simulation
	name        string
	connection  *simConnection // nil for none
	number      uint64
	window      int
	pace        time.Duration
	patience    time.Duration
	progress    time.Duration // time of the last confirm or connect
	unconfirmed []simNumbered
	doubted     []simNumbered // the latest publishes that were confirmed before their commit
}

// user returns the producer's user name. In half of the runs the name is empty, to mimic brokers
// below format level 1, which record no user.
func (c *simProducer) user() string {
	if c.s.seed%2 == 0 {
		return ""
	}
	return "guest"
}

// simNumbered is a publish of a producer.
type simNumbered struct {
	number uint64
	body   string
	queues []entry.QueueID
	group  entry.GroupID
	quorum replicate.Quorum
	size   int // bytes of padding after the body
}

// simConnection is a producer's connection to a broker. The broker reads the publishes in order, but
// with delays. It goes on reading after the producer has abandoned the connection.
type simConnection struct {
	of   *simProducer
	p    *simProcess
	sent [][]simNumbered
}

// produce creates the producers of a run.
func (s *simulation) produce() {
	for i := range s.plan.producers {
		c := &simProducer{
			s: s, name: fmt.Sprintf("i%d", i+1), window: 1 + s.random.IntN(40),
			pace: s.between(2*time.Millisecond, 60*time.Millisecond), patience: s.between(100*time.Millisecond, 1500*time.Millisecond),
		}
		s.clients = append(s.clients, c)
		s.after(s.between(0, c.pace), c.act)
	}
}

func (c *simProducer) on() *simProcess {
	if c.connection == nil {
		return nil
	}
	return c.connection.p
}

func (c *simProducer) close() { c.disconnect("its broker stops") }
func (c *simProducer) died()  { c.disconnect("its broker died") }

func (c *simProducer) waits() string {
	if len(c.unconfirmed) > 0 {
		return fmt.Sprintf("%s has %d unconfirmed publishes", c.name, len(c.unconfirmed))
	}
	return ""
}

func (c *simProducer) disconnect(why string) {
	c.s.tell("%s leaves %s: %s", c.name, c.connection.p.of.name, why)
	c.connection = nil
}

// act performs the producer's next action.
func (c *simProducer) act() {
	s := c.s
	if s.ending && len(c.unconfirmed) == 0 {
		return
	}
	s.after(s.idle()+s.between(0, 2*c.pace), c.act)
	switch {
	case c.connection == nil:
		c.connect()
	case len(c.unconfirmed) > 0 && s.now-c.progress > c.patience:
		c.disconnect("nothing is confirmed")
	case !s.calm && s.chance(200), !s.calm && len(c.doubted) > 0 && s.chance(20):
		c.disconnect("the connection breaks")
	case !s.ending && len(c.unconfirmed) < c.window:
		c.publish()
	}
}

// connect picks a broker that accepts connections, and republishes all unconfirmed messages.
func (c *simProducer) connect() {
	s := c.s
	b := s.brokers[s.random.IntN(len(s.brokers))]
	if b.process == nil || !b.process.ready || b.process.stopping {
		return
	}
	n := &simConnection{of: c, p: b.process}
	c.connection, c.progress = n, s.now
	// The producer also repeats the publishes that a failover may have lost. This time their queues must have them.
	for _, m := range c.doubted {
		m.quorum = replicate.QuorumMajority
		c.unconfirmed = append(c.unconfirmed, m)
	}
	c.doubted = nil
	s.tell("%s connects to %s with %d unconfirmed publishes", c.name, b.name, len(c.unconfirmed))
	s.counts.repeated += len(c.unconfirmed)
	for again := range slices.Chunk(slices.Clone(c.unconfirmed), 1+s.random.IntN(5)) {
		n.send(again)
	}
}

func (c *simProducer) publish() {
	s := c.s
	quorum := s.plan.quorums[s.random.IntN(len(s.plan.quorums))]
	if !s.plan.weakProducers {
		quorum = c.connection.p.broker.metadata.AckQuorums().Stronger(quorum, replicate.QuorumMajority)
	}
	first, most := len(c.unconfirmed), 2
	if s.plan.rehomes > 0 {
		most = 1 // With two queues, a relocation could put them in different groups before the message is republished.
	}
	queues, group := c.connection.p.draw(most)
	for range 1 + s.random.IntN(3) {
		c.number++
		c.unconfirmed = append(c.unconfirmed, simNumbered{c.number, fmt.Sprintf("%s/%d", c.name, c.number), queues, group, quorum, 1 + s.random.IntN(s.plan.size+1)})
	}
	if first == 0 {
		c.progress = s.now
	}
	s.counts.published += len(c.unconfirmed) - first
	c.connection.send(slices.Clone(c.unconfirmed[first:]))
}

func (n *simConnection) send(publishes []simNumbered) {
	n.sent = append(n.sent, publishes)
	n.p.handle(n.read)
}

// read submits the sent publishes to their groups.
func (n *simConnection) read() {
	sent := n.sent
	n.sent = nil
	for i, publishes := range sent {
		for j := range publishes {
			home := n.p.where(publishes[j].queues[0])
			if home.Next != 0 { // This publish and all later ones wait until the queue has moved.
				n.sent = append([][]simNumbered{publishes}, sent[i+1:]...)
				n.p.later(time.Millisecond, n.read)
				return
			}
			publishes[j].group = home.Group
		}
		n.submit(publishes)
	}
}

// submit hands publishes to their groups. Consecutive publishes for the same group share a
// submission.
func (n *simConnection) submit(publishes []simNumbered) {
	for len(publishes) > 0 {
		group := publishes[0].group
		some := slices.IndexFunc(publishes, func(m simNumbered) bool { return m.group != group })
		if some < 0 {
			some = len(publishes)
		}
		n.submitTo(group, publishes[:some])
		publishes = publishes[some:]
	}
}

func (n *simConnection) submitTo(group entry.GroupID, publishes []simNumbered) {
	ops, quorum := raftgroup.TakeOps(), replicate.QuorumMajority
	if n.of.s.plan.weakProducers {
		quorum = publishes[0].quorum
	}
	for _, m := range publishes {
		quorum = n.p.broker.metadata.AckQuorums().Stronger(quorum, m.quorum)
		body := m.body + strings.Repeat(" ", m.size)
		w := queueargs.PublishOptions{Producer: []byte(n.of.name), Sequence: m.number}
		ops = queueargs.AppendPublish(w.AppendProducerSequence(ops, "/", n.of.user()), m.queues, nil, nil, n.p.s.properties(), len(body))
		ops = append(ops, body...)
	}
	n.p.broker.gateways.Get(group).Submit(&gateway.Submission{Ops: ops, Quorum: quorum, Done: func(o raftgroup.Outcome) { n.told(publishes, quorum, o) }})
}

// told handles the confirm or nack of publishes. A confirmed publish must be enqueued exactly once,
// even if the producer no longer waits for the confirm.
func (n *simConnection) told(publishes []simNumbered, quorum replicate.Quorum, o raftgroup.Outcome) {
	c, s := n.of, n.of.s
	s.tell("%s gets the result of %v: %v", c.name, publishes, o.Err)
	if len(o.Ops) > 0 {
		s.fatalf("%s: the publishes %v got the unexpected results %+v", c.name, publishes, o.Ops)
	}
	for _, m := range publishes {
		if o.Err == nil {
			s.model.confirmed(&simConfirm{m.body, len(m.queues), m.group, quorum, n.p})
		}
	}
	switch {
	case c.connection != n:
	case o.Err != nil:
		s.counts.refused += len(publishes)
		c.disconnect(o.Err.Error())
	default:
		c.progress = s.now
		s.counts.confirmed += len(publishes)
		for _, m := range publishes {
			c.unconfirmed = slices.DeleteFunc(c.unconfirmed, func(other simNumbered) bool { return other.number == m.number })
		}
		if o.Index == 0 {
			s.counts.doubted += len(publishes)
			c.doubted = append(c.doubted, publishes...)
			c.doubted = c.doubted[max(0, len(c.doubted)-c.window):]
		}
	}
}

// repeated reports whether a publish is a producer's duplicate.
func (m *simModel) repeated(op *queue.Op) bool {
	if op.Sequence == 0 {
		return false
	}
	_, name, _ := op.Producer()
	key := fmt.Sprintf("%s/%d", name, op.Sequence)
	if m.numbered[key] {
		m.s.counts.dropped++
		return true
	}
	m.numbered[key] = true
	if m.isConfirmedByDeadBroker(key) {
		m.s.counts.regained++
	}
	return false
}

// unordered reports whether a publisher's messages may be enqueued out of order. That happens when
// a producer's publishes time out, or are lost after their confirm, and are republished.
func (m *simModel) unordered(publisher string) bool {
	return (m.s.plan.timeout > 0 || m.s.plan.weakProducers) && publisher[0] == 'i'
}

// isConfirmedByDeadBroker reports whether a broker that has since died has confirmed a recent message.
func (m *simModel) isConfirmedByDeadBroker(content string) bool {
	const recent = 256
	return m.s.plan.weakProducers && slices.ContainsFunc(m.confirms[max(0, len(m.confirms)-recent):], func(c *simConfirm) bool {
		return c.content == content && c.by.dead
	})
}
