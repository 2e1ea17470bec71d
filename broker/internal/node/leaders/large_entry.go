package leaders

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// An entry with a large message takes seconds to copy and to send. Meanwhile no leader must seem lost, because the
// next one would begin the same work again. Two mechanisms keep the heartbeats going:
//
//	while                                      heartbeats
//	the leader's loop copies the entry         come from a goroutine that stands in for the loop (StandIn)
//	the entry fills a lane, for all groups     overtake it as datagrams, and so do their answers (bypassLarge)
//
// Neither affects safety: raft's messages may be reordered, and a loop that was late commits a barrier before it delivers.

// StandIn sends a leader's heartbeats until end is called, but at most for the given time. It implements
// raftgroup.Elections.
func (e *election) StandIn(limit time.Duration) (end func()) {
	s := e.node.Status()
	if s.Role != replicate.Leader || e.suspended {
		return func() {}
	}
	beat := elect.Beat{Group: e.group, Term: s.Term, Position: s.Last}
	var heartbeats []*raftpb.Message
	for _, m := range e.node.Mirrors(nil) { // The commit index 0 is true for every mirror.
		heartbeats = append(heartbeats, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &s.Leader, To: &m.ID, Term: &s.Term})
	}
	transport := &raftTransport{peers: e.Peers, lanes: e.Lanes, byGroup: e.byGroup, group: e.group}
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for base.Sleep(ctx, elect.BeatInterval) == nil {
			e.Heartbeats.beater.Lead(time.Now(), beat)
			transport.Send(heartbeats)
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// bypassLarge reports whether it has kept a message out of a lane that carries a large one. It sends the message as a
// datagram instead. An append must stay in order, so an empty one is dropped: the lane would refuse it, and raft would
// then send the large entry again. REQUIRES: t.head holds the message's head.
func (t *raftTransport) bypassLarge(to string, m *raftpb.Message) bool {
	b := t.lanes.Backbone()
	if len(m.GetEntries()) > 0 || !b.CarriesLarge(backbone.Replication, to) || t.peers.LevelOf(to) < topology.OvertakingLevel {
		return false
	}
	if m.GetType() != raftpb.MsgApp {
		_ = b.Send(backbone.Replication, to, t.head) // The next heartbeat mends a loss.
	}
	return true
}

// ReceiveRaftDatagram handles a message from bypassLarge. Datagrams have no flow control, so it drops those for which a
// blocked loop has no room.
func (s *Elections) ReceiveRaftDatagram(from string, payload []byte) {
	id, _ := binary.Uvarint(payload)
	e := s.byGroup.Get(entry.GroupID(id))
	if e == nil || e.waitingDatagrams.Load() >= maxWaitingBeats {
		return
	}
	e.waitingDatagrams.Add(1)
	received := waitingDatagram{&e.waitingDatagrams}
	if err := receiveRaft(s, from, payload, received); err != nil {
		s.Logger.Warn("malformed datagram", "from", from, "err", err)
		received.Consume()
	}
}

type waitingDatagram struct{ count *atomic.Int32 }

func (d waitingDatagram) Consume() { d.count.Add(-1) }
