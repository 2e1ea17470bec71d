package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Outbox holds a member's messages until they go to the Transport. Each way to save or delay messages is a part of it.
// Only the Node's owner may use it.
type Outbox struct {
	view      *view
	transport Transport
	messages  []*raftpb.Message

	acks       ackDeduplicator
	heartbeats busyHeartbeats
	delayed    delayedAppends
	lazy       lazyMirrors
	distant    DistantMembers
	syncs      sharedSyncs
}

// Outbox returns the part of the Node that decides when messages are sent.
func (n *Node) Outbox() *Outbox { return n.outbox }

func newOutbox(c *Config, v *view, answers *contacts, changes *MemberChanges) *Outbox {
	o := &Outbox{view: v, transport: c.Transport}
	o.heartbeats = busyHeartbeats{view: v, contacts: answers, enabled: c.PiggybackCommits, match: map[uint64]uint64{}}
	o.delayed = delayedAppends{view: v, lazy: &o.lazy, enabled: c.PiggybackCommits, waiting: map[uint64]*raftpb.Message{}}
	o.lazy = lazyMirrors{view: v, contacts: answers, enabled: c.LazyAppends, isSlow: c.IsSlow, exemptedAt: map[uint64]uint64{}}
	o.distant = DistantMembers{view: v, hasRoom: c.HasRoom}
	o.syncs = sharedSyncs{view: v, changes: changes}
	return o
}

func (o *Outbox) add(m *raftpb.Message) { o.messages = append(o.messages, m) }

// isEmpty reports whether no message waits, except for those to distant members.
func (o *Outbox) isEmpty() bool { return len(o.messages) == 0 && len(o.delayed.waiting) == 0 }

// send gives the messages to the Transport. It leaves out duplicate responses and needless heartbeats, and holds back
// the messages that can be delayed.
func (o *Outbox) send() {
	// If a snapshot was installed while no leader was known, raft's answer to the snapshot has no recipient.
	o.messages = slices.DeleteFunc(o.messages, func(m *raftpb.Message) bool {
		return m.GetTo() == raft.None || o.acks.isDuplicate(m) || o.heartbeats.isNeedless(m)
	})
	o.holdBack()
	o.messages = o.delayed.takeReleased(o.messages)
	if len(o.messages) == 0 {
		return
	}
	o.transport.Send(o.messages)
	clear(o.messages)
	o.messages = o.messages[:0]
}

// holdBack takes out the messages that can be delayed. Distant members have their own delay, so they go first.
func (o *Outbox) holdBack() {
	o.messages = o.distant.hold(o.messages)
	o.messages = o.delayed.hold(o.messages)
}

// release sends the delayed appends that match the predicate.
func (o *Outbox) release(which func(*raftpb.Message) bool) {
	if len(o.delayed.waiting) == 0 {
		return
	}
	o.delayed.release(which)
	if len(o.delayed.released) > 0 {
		o.send()
	}
}

// reportSyncs tells some mirrors of this leader's latest fsync. REQUIRES: the call directly follows send.
func (o *Outbox) reportSyncs() { o.syncs.report(o.transport) }

// tick ends all delays: the next send includes the delayed appends, and distant members get their messages now.
func (o *Outbox) tick() {
	o.delayed.isDue = true
	o.lazy.choose()
	o.distant.send(o.transport)
}

// forgetMirrors drops what only a leader knows. The distant members do that at the next tick.
func (o *Outbox) forgetMirrors() {
	o.syncs.mirrors = nil
	o.delayed.discard()
	o.lazy.clear()
	clear(o.heartbeats.match)
}
