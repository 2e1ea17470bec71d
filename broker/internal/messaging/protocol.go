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
// and under the connection's lock. It must not block, must not call this package, and must not keep its
// arguments. Only AppendDelivery and AppendPiece never run under the lock, and so may call Connection.Send.
type Encode = func(dst []byte) []byte

// Peer is the protocol's side of a connection. The methods may be called before Connect returns. All
// but Write must be safe from any goroutine, and must not block.
type Peer interface {
	// Write writes output to the client. Only the connection's writer calls it, always with the same slot. Write
	// must release that slot while it blocks. It must begin to write without waiting for the slot, because the
	// writer has just checked that the deliveries are not stale, and a wait would outdate that check: see stale.go.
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
	// Arrivals returns how many bytes have reached this host, and an upper bound of those that the broker has read.
	// Both count below TLS, and are 0 if the system doesn't tell.
	Arrivals() (arrived, read uint64)
	// Describe adds what only the protocol knows, such as its name and the details of TLS.
	Describe(*apitypes.Connection)

	// AppendHeartbeat appends output that the client ignores.
	AppendHeartbeat(dst []byte) []byte
	// AppendBlocked says that an alarm blocks the client's publishes, or with the reason "" that it has ended.
	AppendBlocked(dst []byte, reason string) []byte
	// AppendClose says that the broker closes the connection.
	AppendClose(dst []byte, e *amqp.Error) []byte
}

// Sink is the protocol's side of a channel.
type Sink interface {
	confirmed.Encoder
	// AppendReturn returns a mandatory message that reached no queue. It precedes the message's confirm.
	AppendReturn(dst []byte, m entry.Content) []byte

	// AppendDelivery appends a message. The client has it only once Peer.Write has got these bytes: after a
	// pause of the process, the writer may discard them.
	AppendDelivery(dst []byte, d Delivery) []byte
	// AppendPiece appends the next piece of a large body. The argument "rest" is the part of the body that is not
	// appended yet. AppendPiece returns how many bytes it took: from 1 to the limit. The calls directly follow
	// AppendDelivery, until no rest remains, or Puller.HasRoomForPiece interrupts them.
	AppendPiece(dst, rest []byte, limit int) (extended []byte, taken int)
	// AppendEmpty answers a Get that found no message.
	AppendEmpty(dst []byte) []byte
	// AppendEnded answers Cancel.
	AppendEnded(dst []byte, consumer string) []byte
	// AppendCancelled says that the broker has ended a consumer: its queue is deleted, or it has timed out.
	AppendCancelled(dst []byte, consumer string) []byte

	// AppendClose says that the broker closes the channel.
	AppendClose(dst []byte, e *amqp.Error) []byte
	// Failed takes the error of a request whose method has already returned. The calling goroutine owns
	// the channel. Failed usually calls Connection.Explain, and then Fail of the channel or the connection.
	Failed(error)
}

// CancelWatcher is a Sink whose clients may overlook Sink.AppendCancelled, and would then wait for ever.
type CancelWatcher interface {
	// WatchCancel says that the broker has ended a consumer although no client has deleted its queue. The protocol
	// may close the channel with the given error, so that the client notices. The rules for an Encode apply.
	WatchCancel(why *amqp.Error, timedOut bool)
}

// Delivery is a message for a consumer, or the answer to Get.
type Delivery struct {
	Tag         uint64 // counts the channel's deliveries from 1; see Channel.Settle
	Consumer    string // the consumer's tag, unless Get is set
	Get         bool
	Redelivered bool
	Remaining   uint32 // the messages left in the queue, if Get is set
	// Queue and Message name the message. They stay the same when it is delivered again, by any broker.
	Queue   entry.QueueID
	Message entry.MessageID
	Handout Handout // see Channel.MayComeAgain

	Exchange, RoutingKey []byte
	BCC                  entry.Keys // further keys that have routed the message; no client may see them
	Sections             []byte     // see entry.Content
	Properties           amqp.RawProperties
	Size                 int // of the body, in bytes
	// Either Body or LargeBody is nil. The Sink may look at a large body, but appends it only in AppendPiece.
	Body, LargeBody []byte
	// IsEncoded says that the body is the result of Puller.Encode, because the message has large Sections.
	IsEncoded bool

	of *delivery // see KeepBody
}
