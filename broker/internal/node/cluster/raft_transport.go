package cluster

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// raftTransport sends a group's raft messages. It implements replicate.Transport.
type raftTransport struct {
	cluster *Cluster
	group   entry.GroupID
	// Send reuses these buffers.
	pieces    [][]byte
	head      []byte
	names     []string
	envelopes []replicate.Envelope
}

func (c *Cluster) NewRaftTransport(g entry.GroupID) replicate.Transport {
	return &raftTransport{cluster: c, group: g}
}

// Send implements replicate.Transport. If several mirrors need the same append message, it is
// encoded and handed to the backbone only once.
func (t *raftTransport) Send(messages []*raftpb.Message) {
	t.envelopes = replicate.Coalesce(t.envelopes[:0], messages)
	for _, e := range t.envelopes {
		t.names = t.names[:0]
		for _, id := range e.To {
			if name := t.cluster.BrokerOf(id); name != "" && t.cluster.mayReceiveRaft(name) {
				t.names = append(t.names, name)
			}
		}
		t.head = replicate.AppendMessageHead(binary.AppendUvarint(t.head[:0], uint64(t.group)), e.To, e.Message)
		t.pieces = append(t.pieces[:0], t.head)
		for _, entry := range e.Message.GetEntries() {
			t.pieces = append(t.pieces, entry.GetData())
		}
		err := t.cluster.backbone().SendLane(backbone.Replication, t.names, t.pieces...)
		clear(t.pieces)
		if failed, is := errors.AsType[*backbone.SendError](err); is {
			for _, r := range failed.Refusals {
				// The report is handled later on the loop, so raft is not reentered while it sends.
				t.cluster.elections.Get(t.group).reportUnreachable(r.To)
			}
		}
	}
	clear(t.envelopes)
}

// receiveRaft hands a raft message to its group.
func (c *Cluster) receiveRaft(from string, payload []byte, received arrival) error {
	id, n := binary.Uvarint(payload)
	if n <= 0 {
		return gateway.ErrMalformed
	}
	e := c.elections.Get(entry.GroupID(id))
	if e == nil || c.IsFounding() {
		received.consume()
		return nil
	}
	m, err := replicate.ParseMessage(payload[n:], c.Layout.id)
	if err != nil {
		return err
	}
	if m == nil || (!c.AcceptsRaft(from) && !c.peers.hearsJoined(from, m.GetFrom())) {
		received.consume()
		return nil
	}
	ok := e.loop.CallUrgent(func() {
		if e.rejects(m) {
			received.consume()
			return
		}
		if !e.isLateAnswer(m) {
			e.loop.Rouse()
		}
		if err := e.node.Step(m); err != nil {
			c.Logger.Debug("raft message refused", "from", from, "err", err)
		}
		received.consume()
	})
	if !ok {
		received.consume()
	}
	return nil
}

// SendTransfer implements snapshot.Peers.
func (c *Cluster) SendTransfer(to string, pieces ...[]byte) error {
	return c.backbone().SendLane(backbone.Transfer, []string{to}, pieces...)
}

// TransferConsumed implements snapshot.Peers.
func (c *Cluster) TransferConsumed(from string, bytes int) {
	c.backbone().Consumed(backbone.Transfer, from, bytes)
}

// BrokerOf implements snapshot.Peers.
func (c *Cluster) BrokerOf(id uint64) string {
	if name := c.Layout.Name(id); name != "" || id&joinedBits != joinedBits {
		return name
	}
	return c.peers.joinedAs(id)
}
