package leaders

import (
	"encoding/binary"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// raftTransport sends a group's raft messages. It implements replicate.Transport.
type raftTransport struct {
	peers   *peers.Table
	lanes   *lanes.Lanes
	byGroup *base.Table[entry.GroupID, *election]
	group   entry.GroupID
	// Send reuses these buffers.
	pieces    [][]byte
	head      []byte
	names     []string
	envelopes []replicate.Envelope
}

// NewRaftTransport returns the transport for this broker's replica of a group.
func (s *Elections) NewRaftTransport(g entry.GroupID) replicate.Transport {
	return &raftTransport{peers: s.Peers, lanes: s.Lanes, byGroup: &s.byGroup, group: g}
}

// Send implements replicate.Transport. If several mirrors need the same append message, it is encoded and handed to
// the backbone only once. The encoding has the group's id, the head of the raft message, and then the data of its
// entries.
func (t *raftTransport) Send(messages []*raftpb.Message) {
	t.envelopes = replicate.Coalesce(t.envelopes[:0], messages)
	for _, e := range t.envelopes {
		t.send(e)
	}
	for i := range t.envelopes {
		t.envelopes[i].Message = nil // The next call reuses the list of recipients.
	}
}

func (t *raftTransport) send(e replicate.Envelope) {
	t.head = replicate.AppendMessageHead(binary.AppendUvarint(t.head[:0], uint64(t.group)), e.To, e.Message)
	t.names = t.names[:0]
	for _, id := range e.To {
		// Skip unknown ids, and brokers that have lost their data but still use their old id.
		name := t.peers.BrokerOf(id)
		if name != "" && t.peers.MayReceiveRaft(name) && !t.bypassLarge(name, e.Message) {
			t.names = append(t.names, name)
		}
	}
	if len(t.names) == 0 {
		return
	}
	t.pieces = append(t.pieces[:0], t.head)
	size := 0
	for _, entry := range e.Message.GetEntries() {
		t.pieces = append(t.pieces, entry.GetData())
		size += len(entry.GetData())
	}
	if limit := raftgroup.CopyTime(size); limit > 0 {
		end := t.byGroup.Get(t.group).StandIn(limit)
		defer end()
	}
	err := t.lanes.Backbone().SendLane(backbone.Replication, t.names, t.pieces...)
	clear(t.pieces)
	if failed, is := errors.AsType[*backbone.SendError](err); is {
		for _, r := range failed.Refusals {
			// The report is handled later on the loop, so raft is not reentered while it sends.
			t.byGroup.Get(t.group).reportUnreachable(r.To)
		}
	}
}

// ReceiveRaft hands a raft message to its group. Unless it returns an error, it calls received.Consume once the
// message is handled or dropped. That makes room on the lane for the sender's next messages.
func (s *Elections) ReceiveRaft(from string, payload []byte, received lanes.Arrival) error {
	return receiveRaft(s, from, payload, received)
}

// arrival is a message that counts against a bound until it is consumed.
type arrival interface{ Consume() }

// receiveRaft is generic, because an interface value would cost each message an allocation.
func receiveRaft[A arrival](s *Elections, from string, payload []byte, received A) error {
	id, n := binary.Uvarint(payload)
	if n <= 0 {
		return groupmsg.ErrMalformed
	}
	e := s.byGroup.Get(entry.GroupID(id))
	if e == nil || s.IsFounding() { // There is no replica, or this empty broker must not vote yet.
		received.Consume()
		return nil
	}
	m, err := replicate.ParseMessage(payload[n:], s.Layout.ID())
	if err != nil {
		return err
	}
	if m == nil { // The message is for another raft id.
		received.Consume()
		return nil
	}
	// Drop a message from a broker that seems to have lost its data. HearsJoined makes an exception if the sender's
	// raft id proves that it is a new member with a former member's name.
	if !s.Peers.AcceptsRaft(from) && !s.Peers.HearsJoined(from, m.GetFrom()) {
		received.Consume()
		return nil
	}
	ok := e.loop.CallUrgent(func() {
		if e.rejects(m) { // The sender is a leader that this mirror has agreed to replace.
			received.Consume()
			return
		}
		if !e.isLateAnswer(m) { // An answer that was in transit when the group became quiescent doesn't wake it.
			e.loop.Rouse()
		}
		if err := e.node.Step(m); err != nil {
			s.Logger.Debug("raft message refused", "from", from, "err", err)
		}
		received.Consume()
	})
	if !ok { // The group's loop has ended.
		received.Consume()
	}
	return nil
}

// reportUnreachable tells raft that messages to a broker may have been lost. It may be called from
// any goroutine.
func (e *election) reportUnreachable(name string) {
	e.loop.Call(func() {
		m := e.node.Members()
		for _, id := range slices.Concat(m.Voters, m.Learners) {
			if e.Layout.Name(id) == name {
				e.node.ReportUnreachable(id)
			}
		}
	})
}
