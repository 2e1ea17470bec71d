package gateway

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Ownership says whether a channel still owns a delivery after a pause of this broker's process
// (SIGSTOP, for example). During the pause, the leader may have given the message to another consumer.
//
// After a pause, the Client asks whether its session has survived. If so, the channels own all their deliveries. If
// not, the Client resumes the session and reports its channels' unacked messages. Each such report is a claim. The
// leader refuses the claim to a message that the channel has lost.
//
// Each pause starts a new epoch. For example, the messages 7 and 8 arrive in epoch 0, and wait for the socket. During a
// pause, the leader gives message 7 to another consumer. OwnershipOf then answers:
//
//	event                                             message 7    message 8
//	epoch 1 begins, and the Client claims 7 and 8     Unknown      Unknown
//	the leader refuses 7 (ownerships.refuse)          Unknown      Unknown
//	the leader ends its answers (ownerships.finish)   Reassigned   Owned
//
// If message 7 is delivered to the channel again in epoch 1, that refusal doesn't apply to the new delivery.
type Ownership uint8

const (
	Unknown    Ownership = iota // the leader has not answered yet
	Owned                       // the channel still has the message
	Reassigned                  // another channel has the message, or the message is back in its queue
)

// OwnershipKey identifies a channel's unacked messages from one queue.
type OwnershipKey struct {
	Channel queue.ChannelID
	Queue   entry.QueueID
}

// OwnershipOf reports whether a channel still owns a delivery that is not yet written to the socket. Each pause
// starts a new epoch of Config.Pause. The argument "arrived" is the epoch in which the delivery arrived. The
// argument "now" is the current epoch, which is later.
func (c *Client) OwnershipOf(key OwnershipKey, message entry.MessageID, arrived, now uint32) Ownership {
	c.mu.Lock()
	own, mv := c.mu.ownerships.of(key, message, arrived, now), c.Moves.detour(c, key.Queue, nil)
	wasRefused := c.mu.ownerships.hasRefused(key, message, arrived)
	c.mu.Unlock()
	if mv == nil {
		return own
	}
	switch home := mv.home.Load(); {
	case wasRefused: // That was before the queue moved.
		return Reassigned
	case home == nil:
		return Unknown
	default:
		return home.OwnershipOf(key, message, arrived, now)
	}
}

// maxRefusals is the number of epochs for which the leader's refusals of claims are kept. A delivery
// can wait through several pauses if its AMQP client doesn't read from the socket.
const maxRefusals = 16

// ownerships records the claims that a leader refused.
type ownerships struct {
	epoch uint32 // the latest epoch for which a leader has answered all claims
	// partial collects refusals until a leader has answered all claims. The method finish then moves them to the
	// list "finished", from which OwnershipOf answers.
	//
	// A further pause may interrupt the answers, so each refusal keeps its own epoch. Example: the leader refuses a
	// message in epoch 1, and then delivers it to the same channel again. The broker is paused again, and the
	// answers are complete only in epoch 2. The refusal from epoch 1 must not apply to the second delivery.
	partial  []refusals
	finished []refusals // in ascending order of epoch
}

// refusals holds the claims that a leader refused in one epoch.
type refusals struct {
	epoch    uint32
	messages map[OwnershipKey]*idset.Set
}

// known reports whether a leader has answered all claims of the given epoch, or of a later one.
func (o *ownerships) known(epoch uint32) bool { return o.epoch >= epoch }

// refuse records that a leader refused a channel's claim to messages in an epoch.
func (o *ownerships) refuse(key OwnershipKey, ranges []entry.Range, epoch uint32) {
	if n := len(o.partial); n == 0 || o.partial[n-1].epoch != epoch {
		o.partial = append(o.partial, refusals{epoch, make(map[OwnershipKey]*idset.Set)})
	}
	refused := o.partial[len(o.partial)-1].messages
	if refused[key] == nil {
		refused[key] = &idset.Set{}
	}
	for _, r := range ranges {
		refused[key].AddRange(r)
	}
}

// finish records that a leader has answered all claims of an epoch. The Client calls it for each groupmsg.Resumed, and
// when it learns that its session has survived a pause, so that no claims were needed (confirmSession).
func (o *ownerships) finish(epoch uint32) {
	partial := o.partial
	o.partial = nil
	if o.known(epoch) {
		// A leader has answered for this epoch before, so OwnershipOf already knows the fate of each delivery from
		// before the pause. The new refusals come from a later resumption without a pause, and are not needed.
		return
	}
	o.epoch = epoch
	o.finished = append(o.finished, partial...)
	o.finished = o.finished[max(len(o.finished)-maxRefusals, 0):]
}

// inherit copies the refusals for a queue that has moved here. A connection may ask a Client that has never seen them,
// because the queue was in a third group then, or has come back.
func (o *ownerships) inherit(from *ownerships, q entry.QueueID) {
	for _, r := range from.finished {
		for key, refused := range r.messages {
			if key.Queue == q {
				o.finishedIn(r.epoch)[key] = refused // A finished set doesn't change, so two Clients can share it.
			}
		}
	}
	o.finished = o.finished[max(len(o.finished)-maxRefusals, 0):]
}

// finishedIn returns the finished refusals of an epoch, and adds them if needed.
func (o *ownerships) finishedIn(epoch uint32) map[OwnershipKey]*idset.Set {
	i, found := slices.BinarySearchFunc(o.finished, epoch, func(r refusals, epoch uint32) int { return cmp.Compare(r.epoch, epoch) })
	if !found {
		o.finished = slices.Insert(o.finished, i, refusals{epoch, make(map[OwnershipKey]*idset.Set)})
	}
	return o.finished[i].messages
}

// of returns the ownership of a delivery from an earlier epoch.
func (o *ownerships) of(key OwnershipKey, message entry.MessageID, arrived, now uint32) Ownership {
	switch {
	case !o.known(now):
		return Unknown
	case o.hasRefused(key, message, arrived):
		return Reassigned
	}
	return Owned
}

// hasRefused reports whether a leader has refused the claim to a delivery that arrived in the given epoch.
func (o *ownerships) hasRefused(key OwnershipKey, message entry.MessageID, arrived uint32) bool {
	for _, r := range o.finished {
		// A refusal applies only to a delivery that arrived before the refusal's epoch began.
		if s := r.messages[key]; r.epoch > arrived && s != nil && s.Has(message) {
			return true
		}
	}
	return false
}

// reassigned handles a leader's refusal of a claim. The channel and its no-ack consumers lose the
// messages, and OwnershipOf will make the connection drop their deliveries.
func (cs *clientSession) reassigned(m groupmsg.Reassigned) {
	claimEpoch := cs.epoch // the epoch in which the Client made its claims
	claimsAnswered := cs.ownerships.known(claimEpoch)
	if claimsAnswered && cs.config.Pause.Epoch() != claimEpoch {
		// The process was paused again. The method finish would discard this refusal, because claimEpoch is answered
		// already. So repeat the claims: the leader then refuses again, in the new epoch.
		cs.resume()
		return
	}
	cs.ownerships.refuse(OwnershipKey{Channel: m.Channel, Queue: m.Queue}, m.Messages, claimEpoch)
	cs.channels.remove(m.Channel, m.Queue, m.Messages)
	for _, id := range cs.consumers.keysOf(m.Channel) {
		consumer := cs.consumers.all[id]
		if consumer.Queue != m.Queue || !consumer.NoAck {
			continue
		}
		dropped := consumer.dropUnwritten(m.Messages)
		// The connection drops these deliveries, and gives no credit for them. So give that credit here, or they
		// would count against the consumer's limit of unwritten deliveries forever.
		if credit := min(dropped, consumer.uncredited); credit > 0 {
			consumer.uncredited -= credit
			cs.link.send(groupmsg.Credit{Consumer: consumer.ID, Deliveries: credit})
		}
	}
}
