package cluster

import (
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// Datagram handles reports on health, heartbeats, elector messages, and raft's messages that have overtaken their lane.
func (c *Cluster) Datagram(class backbone.Class, from string, payload []byte) {
	c.starting.Wait()
	if class == backbone.Replication {
		if !c.takesNoEntries() {
			c.Elections.ReceiveRaftDatagram(from, payload)
		}
		return
	}
	if payload = c.takeReport(from, payload); len(payload) > 0 {
		c.Elections.ReceiveDatagram(from, payload)
	}
}

// Message passes a message from a lane to its receiver. The message counts against the lane's flow control window
// until it is consumed. Each case below either consumes the message, or leaves that to the function that it calls.
//
// On the gateway lane, the first byte says whether the message goes to a group's leader or to a gateway.
func (c *Cluster) Message(class backbone.Class, from string, payload []byte) {
	c.starting.Wait()
	received := c.Lanes.Arrived(class, from, len(payload))
	var err error
	switch {
	case len(payload) == 0:
		err = groupmsg.ErrMalformed
	case class != backbone.Gateway && c.takesNoEntries():
		// The leaders get no answers either, so they stop sending entries, as they do for a dead broker. The checkpoint
		// transfers with the sender must end, as they do when a broken lane loses messages.
		c.transfers.LaneBroken(from)
		received.Consume()
	case class == backbone.Replication:
		err = c.Elections.ReceiveRaft(from, payload, received)
	case class == backbone.Transfer:
		err = c.transfers.Receive(from, payload) // It consumes the message by its size, and so needs no "received".
	case payload[0] == gateway.ToLeader:
		err = c.receiveForLeader(from, payload[1:], received)
	case peermsg.Is(payload[1:]): // Messages that concern no group have the same first byte as those for a gateway.
		var m peermsg.Message
		if m, err = peermsg.Parse(payload[1:]); err == nil {
			c.receiveFromPeer(from, m)
			received.Consume()
		}
	default:
		var m groupmsg.Message
		if m, err = groupmsg.Parse(payload[1:]); err == nil {
			c.receiveForGateway(from, m)
			received.Consume()
		}
	}
	if err != nil {
		c.Logger.Error("malformed message", "from", from, "class", class.String(), "err", err)
		received.Consume()
	}
}

// receiveFromPeer passes a message that concerns no group to the part that owns its subject.
func (c *Cluster) receiveFromPeer(from string, message peermsg.Message) {
	switch m := message.(type) {
	case peermsg.Applied:
		c.receiveApplied(from, m)
	case peermsg.Status:
		c.Statuses.Receive(from, m)
	case peermsg.Wiped:
		c.Replacements.receiveWiped(from, m)
	case peermsg.Replace:
		c.Peers.ApproveReplacement(m.Broker, m.Incarnation)
	case peermsg.Incarnation:
		c.Replacements.receiveIncarnation(from, m.Broker, m.Incarnation)
	case peermsg.CatchUp:
		c.transfers.Throttle.Announced(from, m.Left)
	case peermsg.SlowDown:
		c.transfers.Throttle.SlowDown(m.Hold)
	case peermsg.Vouch:
		c.Voters.vouchFor(from, m)
	case peermsg.Vouched:
		c.Broker.OnVouched(peermsg.Vouch(m))
	case peermsg.SiteQuestion:
		c.Sites.answerSite(from, m)
	case peermsg.ReplicaQuestion:
		c.Questions.reportReplicas(from, m)
	case peermsg.Question:
		c.Questions.answer(from, m)
	case peermsg.Answer:
		c.asker.ReceiveWhole(from, m.Call, m.Payload)
	}
}

// receiveApplied records another broker's progress, and checks its release and its flags. The message also proves
// that the sender has accepted this broker's data directory.
func (c *Cluster) receiveApplied(from string, a peermsg.Applied) {
	c.Applied.Set(from, a.Index, a.Flushed, peers.Phase(a.Phase))
	c.Compatibility.checkRelease(from, a.FormatLevel)
	if c.Peers.SetLevel(from, a.FormatLevel, a.Groups) {
		c.Peers.NoteChange()
	}
	if !c.Peers.IsWiped(from) {
		c.Compatibility.checkLayout(from, a.Replicas, a.Groups)
	}
	c.Founding.acceptedBy(from, a.Index)
}

// receiveForGateway handles a leader's message for a local gateway, or another replica's answer with bodies.
func (c *Cluster) receiveForGateway(from string, m groupmsg.Message) {
	if piece, isPiece := m.Body.(groupmsg.Piece); isPiece {
		c.asker.Receive(from, m.Call, piece)
	} else if client := c.Gateways.Get(m.Group); client != nil {
		client.Receive(from, m)
	}
}

// receiveForLeader passes a gateway's message to the server of its group. Requests that read from a replica go to
// c.bodies instead.
func (c *Cluster) receiveForLeader(from string, payload []byte, received lanes.Arrival) error {
	m, err := groupmsg.Parse(payload)
	if err != nil {
		return err
	}
	if c.bodies.Serve(from, m) {
		received.Consume()
		return nil
	}
	server := c.Servers.Get(m.Group)
	if server == nil { // This broker has no replica of the group.
		received.Consume()
		return nil
	}
	answer := func(m groupmsg.Message) bool { return c.Lanes.SendToGateway(from, m) }
	isScheduled := server.OnLoopFor(m, func() {
		server.Receive(from, answer, m)
		received.Consume()
	})
	if !isScheduled { // The group's loop has ended.
		received.Consume()
	}
	return nil
}
