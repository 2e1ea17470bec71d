package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Datagram handles heartbeats and elector messages.
func (c *Cluster) Datagram(_ backbone.Class, from string, payload []byte) {
	c.starting.Wait()
	if c.peers.wiped(from) || c.IsFounding() {
		return
	}
	now := time.Now()
	var err error
	if elect.IsBeats(payload) {
		err = elect.ParseBeats(payload, func(beat elect.Beat) {
			if !c.watch.Heard(now, from, beat) {
				c.onElection(beat.Group, func(e *election) { e.elector.Beat(now, from, beat) })
			}
			c.observeLeader(from, beat.Group, beat.Term)
		})
	} else {
		err = elect.ParseMessages(payload, func(m elect.Message) {
			c.onElection(m.Group, func(e *election) { e.elector.Receive(now, from, m) })
			c.receiveMissed(now, from, m)
			if m.Kind == elect.Elected && m.Promotion != nil && c.observeLeader(from, m.Group, m.Term) {
				p := *m.Promotion // Copy the promotion, because the group's loop uses the original.
				p.When = now
				c.promoted(p)
			}
		})
	}
	if err != nil {
		c.Logger.Warn("malformed datagram", "from", from, "err", err)
	}
}

// onElection wakes a group's loop and runs f on it, if this broker has a replica of the group.
func (c *Cluster) onElection(g entry.GroupID, f func(*election)) {
	if e := c.elections.Get(g); e != nil {
		e.loop.CallUrgent(func() {
			e.loop.Rouse()
			f(e)
		})
	}
}

// observeLeader records a group's leader and reports whether the term is new. It records the leader
// only if the local raft node can't know the leader, because the local replica is absent, new, or being
// dropped.
func (c *Cluster) observeLeader(from string, g entry.GroupID, term uint64) bool {
	w := c.Gateways.Get(g)
	if w == nil || (c.IsVoter(g) && c.Layout.HasReplica(c.Layout.self, g)) || !c.Trusted(from) || !w.IsNewTerm(term) {
		return false
	}
	w.SetLeader(from, term)
	return true
}

// arrival is a message that counts against its lane's window until it is consumed.
type arrival struct {
	cluster *Cluster
	class   backbone.Class
	from    string
	bytes   int
}

func (a arrival) consume() { a.cluster.backbone().Consumed(a.class, a.from, a.bytes) }

// Message handles a message from a lane. It calls the backbone's Consumed after it has handled the message.
func (c *Cluster) Message(class backbone.Class, from string, payload []byte) {
	c.starting.Wait()
	received := arrival{c, class, from, len(payload)}
	var err error
	switch {
	case len(payload) == 0:
		err = gateway.ErrMalformed
	case class != backbone.Gateway && c.isFullStandby():
		c.transfers.LaneBroken(from)
		received.consume()
	case class == backbone.Replication:
		err = c.receiveRaft(from, payload, received)
	case class == backbone.Transfer:
		err = c.transfers.Receive(from, payload)
	case payload[0] == gateway.ToLeader:
		err = c.receiveForLeader(from, payload[1:], received)
	default:
		var m *gateway.Message
		if m, err = gateway.ParseMessage(payload[1:]); err == nil {
			c.receiveForGateway(from, m)
			received.consume()
		}
	}
	if err != nil {
		c.Logger.Error("malformed message", "from", from, "class", class.String(), "err", err)
		received.consume()
	}
}

// receiveForGateway handles a leader's message for a local gateway, or a broker-to-broker message
// that concerns no group.
func (c *Cluster) receiveForGateway(from string, m *gateway.Message) {
	switch m.Kind {
	case gateway.MsgApplied:
		a := m.Applied()
		c.applied.set(from, a.Index, a.Flushed, Phase(a.Phase))
		c.checkRelease(from, a.FormatLevel)
		if c.peers.announce(from, a.FormatLevel, a.Groups) {
			c.changed.Notify()
		}
		if !c.peers.wiped(from) {
			c.checkLayout(from, a.Replicas, a.Groups)
		}
		c.acceptedBy(from, a.Index)
	case gateway.MsgFetched, gateway.MsgCopied, gateway.MsgAnswer:
		c.asker.Receive(from, m)
	case gateway.MsgWiped:
		c.receiveWiped(from, m)
	case gateway.MsgReplace:
		c.peers.replace(m.Incarnation())
	case gateway.MsgIncarnation:
		name, incarnation := m.Incarnation()
		c.receiveIncarnation(from, name, incarnation)
	case gateway.MsgStatus:
		c.receiveStatus(from, m)
	case gateway.MsgCatchUp:
		c.transfers.Throttle.Announced(from, m.Duration())
	case gateway.MsgSlowDown:
		c.transfers.Throttle.SlowDown(m.Duration())
	case gateway.MsgVouch:
		c.vouchFor(from, m.Vouch())
	case gateway.MsgVouched:
		c.Broker.OnVouched(m.Vouch())
	case gateway.MsgSite:
		c.answerSite(from, m)
	case gateway.MsgAsk:
		c.answer(from, m)
	default:
		if w := c.Gateways.Get(m.Group); w != nil {
			w.Receive(from, m)
		}
	}
}

// receiveForLeader passes a gateway's message to its group.
func (c *Cluster) receiveForLeader(from string, payload []byte, received arrival) error {
	m, err := gateway.ParseMessage(payload)
	if err != nil {
		return err
	}
	t := c.Servers.Get(m.Group)
	if m.Kind == gateway.MsgFetch {
		c.bodies.Serve(from, m)
		t = nil
	}
	if m.Kind == gateway.MsgCopy {
		c.bodies.ServeCopy(from, m)
		t = nil
	}
	if t == nil {
		received.consume()
		return nil
	}
	answer := func(m *gateway.Message) bool { return c.sendToGateway(from, m) }
	ok := t.OnLoopFor(m, func() {
		t.Receive(from, answer, m)
		received.consume()
	})
	if !ok {
		received.consume()
	}
	return nil
}

// sendToGateway sends a leader's message to a gateway, and returns false if the message is lost.
// After a loss, the gateway must resume its session. sendRefusals asks the gateway to do so once the
// lane works again.
func (c *Cluster) sendToGateway(to string, m *gateway.Message) bool {
	if c.SendTo(to, gateway.ToGateway, m) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.refusals[to] == nil {
		c.mu.refusals[to] = make(map[entry.GroupID]uint64)
	}
	c.mu.refusals[to][m.Group] = m.Term
	return false
}

// sendRefusals asks gateways to resume if they missed a message from a local leader.
func (c *Cluster) sendRefusals() {
	c.mu.Lock()
	refusals := c.mu.refusals
	c.mu.refusals = make(map[string]map[entry.GroupID]uint64)
	c.mu.Unlock()
	for _, to := range slices.Sorted(maps.Keys(refusals)) {
		for _, g := range slices.Sorted(maps.Keys(refusals[to])) {
			c.sendToGateway(to, gateway.NewNotLeader(g, refusals[to][g]))
		}
	}
}
