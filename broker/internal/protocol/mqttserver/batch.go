package mqttserver

import (
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// batch collects changes to the topology, so that they share a commit. They come from the packets that one read from
// the socket has returned.
type batch struct {
	ops         []byte
	parts       mqttstate.Parts // the parts of the session that have changed
	retained    int64           // by how many bytes the ops grow the retained messages
	retains     []pendingRetain // in the order of their ops
	ticket      *ticket         // orders the retained messages among their topics' writers; nil without any
	ticketBytes int64           // the size of the new retained messages, plus those that they replace
	subscribed  int64           // by how many bytes the new subscriptions grow the session
	messages    uint64          // how many publishes wait for the commit
	catchesUp   bool            // commit even without a change, to bring this broker's topology up to date
	then        []func() error  // the work that must follow the commit, in order; it may use the read buffer
}

// pendingRetain is a retained message in a batch.
type pendingRetain struct {
	*mqttstate.Retained
	then   int    // the length of batch.then before this message's packet; dropRefused truncates the list to it
	number uint32 // matches the message with its PUBACK or PUBREC: see answer.retained
	id     uint16 // the packet id at QoS 2, and otherwise 0
}

func (b *batch) isEmpty() bool { return len(b.ops) == 0 && b.parts == 0 }

// inOrder calls f now if the batch is empty. Otherwise f runs after the commit, so that it doesn't overtake the work
// of earlier packets.
func (b *batch) inOrder(f func() error) error {
	if b.isEmpty() {
		return f()
	}
	b.then = append(b.then, f)
	return nil
}

// limits returns those of the cluster's size limits that the batch's commit must obey. A limit of 0 means none. Only
// new retained messages and new subscriptions are limited. Other changes must not fail: the state of QoS 2, and the
// subscriptions that a session rebuilds from the bindings of imported or restored queues.
func (b *batch) limits(all mqttstate.Limits) (limits mqttstate.Limits) {
	if len(b.retains) > 0 {
		limits.Retained = all.Retained
	}
	if b.subscribed > 0 {
		limits.Sessions = all.Sessions
	}
	return limits
}

// dropRefused trims a batch after a limit has refused a part of it. It keeps the first "accepted" retained messages,
// and returns the others. It drops the waiting work from the first refused message on. New subscriptions count as
// refused too, so the batch then leaves the session's stored subscriptions as they are.
func (b *batch) dropRefused(accepted int) (refused []pendingRetain) {
	if b.subscribed > 0 {
		b.parts &^= mqttstate.SubscriptionsPart
	}
	refused = b.retains[accepted:]
	b.retains = b.retains[:accepted]
	if len(refused) > 0 {
		b.then = b.then[:refused[0].then]
	}
	return refused
}
