package messaging

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file declares what the service needs from the rest of the broker. Package broker supplies it.

// Metadata gives access to the topology and the broker's queues. All methods are safe from any
// goroutine. Methods that take a context may wait for other brokers.
type Metadata interface {
	declare.Metadata
	routing.Metadata

	// Await waits until the function "holds" returns true. It calls that function under the topology's read lock,
	// and again after each change of the topology.
	Await(ctx context.Context, holds func(*topology.State) bool) error
	// NextRelocation returns a channel that is closed at the next step of any queue's relocation.
	NextRelocation() <-chan struct{}
	// FormatLevel returns the cluster's format level, which selects the data formats that the brokers
	// may write. See topology.FormatLevel.
	FormatLevel() uint64
	// DeleteOwned deletes the exclusive queues of a connection that has ended. A failed deletion is
	// retried later.
	DeleteOwned(ctx context.Context, owner string) error
}

// topologyViewer is the part of Metadata that reads this broker's copy of the topology.
type topologyViewer interface {
	// View runs f under the topology's read lock.
	View(f func(*topology.State))
}

// Group is a connection's handle to a queue group, whichever broker leads it. All methods return at
// once and are safe from any goroutine; calls from one goroutine take effect in order. Callbacks
// run on the group's goroutine and must not block.
type Group interface {
	// Submit submits ops to the group. The messages in Submission.Settlements immediately stop counting
	// toward the prefetch limit, before the ops are committed.
	Submit(*gateway.Submission)
	// Attach adds a consumer. The callback runs before the consumer's first delivery.
	Attach(c queue.Consumer, to *gateway.Receiver, done func(error))
	// Detach removes a consumer. No delivery arrives after the callback has been called.
	Detach(id queue.ConsumerID, done func())
	// Call sends a request to the leader. The callback gets the reply, or nil if the broker stops.
	Call(request groupmsg.Body, answer func(*groupmsg.Reply))
	// Precedence returns a consumer's rank in the line to become its queue's single active consumer: see queue.Consumer.
	Precedence(id queue.ConsumerID) uint64
	// IsElsewhere reports whether a queue is held, or has moved. The other methods then follow it to its new group.
	IsElsewhere(entry.QueueID) bool
	// Locate returns where a message's body is after its queue has moved. It waits for the leader.
	Locate(context.Context, entry.QueueID, entry.MessageID) (in entry.GroupID, ref entry.Ref, found bool)
	// Credit reports that n deliveries of a consumer were written to the socket. For a no-ack consumer, the argument
	// "written" lists those messages, and Credit settles them.
	Credit(id queue.ConsumerID, n int, written []entry.Range)
	// Reclaim takes back the unused credit of a consumer that pulls. With drain, the consumer first gets the messages
	// that are ready, as far as its credit goes. After the callback, no delivery arrives until the next call of Credit.
	Reclaim(id queue.ConsumerID, drain bool, done func())
	// CountStreamAcks adds n acks of a stream's consumer to the stream's statistics.
	CountStreamAcks(id queue.ConsumerID, n uint64)
	// TakeTurns puts a consumer in line to be a stream's single active consumer. The callback tells it to start or
	// to stop; "epoch" is the number of the turn.
	TakeTurns(id queue.ConsumerID, t groupmsg.Turn, changed func(active bool, epoch uint64))
	// EndTurn says that such a consumer has stopped.
	EndTurn(id queue.ConsumerID)
	// InSession reports whether a leader has accepted this broker's gateway. If this process was paused, for example
	// by the hypervisor, the leader must have confirmed that since the pause. While the result is false, the leader
	// may have given the turns of this broker's consumers to other consumers.
	InSession() bool
	// Known returns the leader that has accepted this broker's gateway, or "" if none has, and the last known term.
	Known() (leader string, term uint64)
	// Limit sets a channel's shared prefetch: the limit on the unacked deliveries of all its consumers together.
	Limit(channel queue.ChannelID, prefetch uint32)
	// Get takes one message for Channel.Get. If the reply's callback GetReply.Written is set, the caller
	// must call it when the message has been written to the socket.
	Get(q entry.QueueID, channel queue.ChannelID, noAck bool, done func(gateway.GetReply))
	// DeadLetter hands over messages that the channel rejected. The caller must not also submit an op
	// that settles them. The callback runs when the messages are dead-lettered, or when the broker stops.
	DeadLetter(channel queue.ChannelID, q *topology.Queue, messages []entry.Range, done func())
	// EndChannel detaches a channel's consumers and requeues its unsettled messages. Only the messages in the
	// argument "failed" count against their delivery limit. The callback runs when the requeue is applied. The flag
	// sentAway says that the broker has disconnected the client; an auto-delete queue on disk is then not deleted at
	// once, but waits for a new consumer.
	EndChannel(channel queue.ChannelID, failed gateway.Failed, sentAway bool, done func())
	// Unlike the others, the methods for streams wait for the leader.
	streams.Leader
	// OwnershipOf reports whether the channel still owns a delivery after a pause of this process.
	// During a long pause the leader may give the message to another consumer. The argument "arrived" is the number
	// of pauses before the delivery arrived, and the argument "now" is the number of pauses so far: see stale.go.
	OwnershipOf(c gateway.OwnershipKey, message entry.MessageID, arrived, now uint32) gateway.Ownership
}

// Bodies reads message bodies, for one goroutine.
type Bodies interface {
	// Content returns a message's content, which is valid until the next call.
	Content(entry.GroupID, entry.Ref) (entry.Content, error)
	// Session returns the id of a gateway that submitted ops to the message's log entry. That id is a part of the
	// message's entry.Identity, by which a link recognizes a repeated delivery. The call invalidates the content
	// that Content last returned.
	Session(entry.GroupID, entry.Ref) (entry.SessionID, error)
	// Expect announces which messages the next calls of Content will read.
	Expect(gateway.UpcomingBodies)
	// Release frees the memory that is kept for the next call of Content. It is called before an idle
	// period.
	Release()
	// Size returns the bytes that Release would free.
	Size() int
	// StopReadingAhead is like Release. Until the next Expect, Content then reads only its own message.
	StopReadingAhead()
}

// Cluster is the service's view of the other brokers. Its methods must not block.
type Cluster interface {
	routing.Cluster

	// UseElsewhere returns the connections and channels that a vhost or user has on other brokers.
	UseElsewhere(topology.LimitOf) topology.Use
	// AnnounceSoon is called when this broker's number of connections or channels changes for a vhost
	// or user that has limits.
	AnnounceSoon()
}
