package messaging

import (
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/confirmed"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file has all that a protocol implements.

// Encode appends output for the client to dst, in the protocol's encoding. It may append nothing.
//
// An Encode, and each method of Peer and Sink whose name begins with Append, may run on any goroutine
// and under the outbox's lock. It must not block, must not call this package, and must not keep its arguments. Only
// AppendDelivery and AppendPiece never run under the lock, and so may call Connection.Send.
type Encode = func(dst []byte) []byte

// Peer is the protocol's side of a connection. The methods may be called before Connect returns. All
// but Write must be safe from any goroutine, and must not block.
type Peer interface {
	// Write writes output to the client. Only the connection's writer calls it, and passes its own CPU slot, which it
	// holds at the call. If the write blocks, Write must give the slot up meanwhile. It must never wait for a slot
	// before it begins to write. The writer has just checked that this process was not paused, because after a pause
	// the messages may belong to other consumers (stale.go). A pause during a wait for a slot would go unnoticed.
	Write(b []byte, slot *slots.Slot) error
	// Interrupt wakes the reader, now or in its next read. The reader then calls Connection.Attend if the
	// state is Running, and Connection.Release otherwise.
	Interrupt()
	// HasHungUp reports whether the client has closed its socket, without reading from the socket.
	HasHungUp() bool
	// HangUp ends both directions. The input that has arrived can still be read.
	HangUp()
	// Close makes all reads and writes fail.
	Close()

	// Addresses returns the addresses of the broker's end and of the client's end.
	Addresses() (local, remote net.Addr)
	// Traffic returns the bytes that were received and sent so far.
	Traffic() (received, sent uint64)
	// Arrivals returns how many bytes have reached this host, and how many of them the broker has read. The second
	// number may be too high: it takes two system calls, and bytes that arrive between them count as read. Both
	// numbers count TCP's bytes, before any decryption. They are 0 if the operating system doesn't report them.
	Arrivals() (arrived, read uint64)
	// Describe adds what only the protocol knows, such as its name and the details of TLS.
	Describe(*apitypes.Connection)

	// AppendHeartbeat appends output that the client ignores.
	AppendHeartbeat(dst []byte) []byte
	// AppendBlocked says that an alarm blocks the client's publishes, or with the reason "" that the alarm has
	// ended.
	AppendBlocked(dst []byte, reason string) []byte
	// AppendClose says that the broker closes the connection.
	AppendClose(dst []byte, e *amqp.Error) []byte
}

// Sink is the protocol's side of a channel.
type Sink interface {
	confirmed.Encoder
	// AppendReturn gives the publisher back a mandatory message that reached no queue. That output precedes the
	// message's confirm.
	AppendReturn(dst []byte, m entry.Content) []byte

	// AppendDelivery appends a message. The protocol must not count it as sent until Peer.Write has got these bytes.
	// If this process is paused before that, the message may go to another consumer, and so the writer may discard
	// the bytes.
	AppendDelivery(dst []byte, d Delivery) []byte
	// AppendPiece appends the next piece of a large body. The argument "rest" is the part of the body that is not
	// appended yet. AppendPiece returns how many bytes it took: from 1 to the limit. The calls directly follow
	// AppendDelivery, until no rest remains, or until a client that pulls has no room for more
	// (Puller.HasRoomForPiece).
	AppendPiece(dst, rest []byte, limit int) (extended []byte, taken int)
	// AppendEmpty answers a Get that found no message.
	AppendEmpty(dst []byte) []byte
	// AppendEnded confirms a cancel that the client has asked for (Channel.Cancel), like AMQP's basic.cancel-ok.
	AppendEnded(dst []byte, consumer string) []byte
	// AppendCancelled reports a cancel that the client has not asked for, like a basic.cancel from the server. The
	// consumer's queue is deleted, or the consumer has timed out or lost its right to read.
	AppendCancelled(dst []byte, consumer string) []byte

	// AppendClose says that the broker closes the channel.
	AppendClose(dst []byte, e *amqp.Error) []byte
	// Failed takes the error of a request whose method has already returned. The calling goroutine owns
	// the channel. Failed usually calls Connection.Explain, and then Fail of the channel or the connection.
	Failed(error)
}

// CancelWatcher is a Sink whose clients may overlook Sink.AppendCancelled, and would then wait for ever.
type CancelWatcher interface {
	// WatchCancel says that the broker has cancelled a consumer, because the consumer has timed out (timedOut is
	// set), or has lost its right or its queue. It is not called for an ordinary deletion of the queue. The protocol may
	// close the channel with the given error, so that the client notices. The rules for an Encode apply.
	WatchCancel(why *amqp.Error, timedOut bool)
}

// FullWatcher is a Sink that tells its client why a publish has failed.
type FullWatcher interface {
	// WatchFull precedes the nack of a publish that a full queue has refused. The queue's name is "" if it is unknown. A
	// publish may cause a call for each of its groups. The rules for an Encode apply.
	WatchFull(tag uint64, queue string)
}

// RightsChecker is a Peer with subscriptions that are no consumers of its own channels.
type RightsChecker interface {
	// CheckRights ends the subscriptions that the user may no longer have: see revocation.go. The reader calls it.
	CheckRights()
}

// Delivery is a message for a consumer, or the answer to Get.
type Delivery struct {
	Tag         uint64 // counts the channel's deliveries from 1; Channel.Settle takes this number
	Consumer    string // the consumer's tag, unless Get is set
	Get         bool
	Redelivered bool
	Remaining   uint32 // the messages left in the queue, if Get is set
	// Queue and Message name the message. They stay the same when it is delivered again, by any broker.
	Queue   entry.QueueID
	Message entry.MessageID
	Handout Handout // when the delivery came; Channel.MayComeAgain needs that

	Exchange, RoutingKey []byte
	BCC                  entry.Keys // further keys that have routed the message; no client may see them
	Sections             []byte     // what a publisher of AMQP 1.0 has sent besides the body
	Properties           amqp.RawProperties
	Size                 int // of the body, in bytes
	// Either Body or LargeBody is nil. The Sink may look at a large body, but appends it only in AppendPiece.
	Body, LargeBody []byte
	// IsEncoded says that the body is the whole message, as Puller.Encode has encoded it. The writer does that if
	// the Sections are large, so that they are sent in pieces too.
	IsEncoded bool

	of *delivery // the outbox's record of this delivery, for the methods KeepBody and History
}
