package pumps

import (
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/base"
)

// message is a message on its way through a pump.
type message struct {
	tag      uint64 // the source's delivery tag
	size     int    // of the body and the content header, in bytes
	out      Outgoing
	original any          // the message of an AMQP 1.0 source, or nil
	dropped  bool         // true if Pump.Rewrite has dropped the message
	confirm  confirmation // nil if the message is not published
	returned bool
	settled  bool   // its ack is prepared or sent
	returns  int64  // the delivery count, if the source would raise it for this link
	unfit    string // why the destination can never take the message, or ""
	isAside  bool   // see aside.go
	denied   bool   // the destination lacks the message's exchange, or forbids the publish
}

// wasPublished reports whether the message has a publish that the destination has answered or may answer.
func (m *message) wasPublished() bool { return m.confirm != nil }

// forgetAnswer makes the message count as not published.
func (m *message) forgetAnswer() {
	m.confirm = nil
	m.returned = false
}

// releaseAt stops counting the message against the socket's bound. It is idempotent.
func (m *message) releaseAt(s *socket) {
	s.release(m.size)
	m.size = 0
}

// confirmation is the destination's answer to one publish. A lost connection counts as a nack.
type confirmation interface {
	Done() <-chan struct{}
	Acked() bool // false until Done is closed
}

// answer is a confirmation that the link itself completes.
type answer struct {
	done  chan struct{}
	acked bool // set before done is closed
}

// Done implements confirmation.
func (a *answer) Done() <-chan struct{} { return a.done }

// Acked implements confirmation.
func (a *answer) Acked() bool { return base.IsClosed(a.done) && a.acked }

// confirmed stands for the confirm of a message that needs none.
var confirmed = func() confirmation {
	a := &answer{done: make(chan struct{}), acked: true}
	close(a.done)
	return a
}()

// ack settles one delivery or, if multiple is set, all deliveries up to tag.
type ack struct {
	tag      uint64
	multiple bool
}

// Source is the end that a pump consumes from.
type Source interface {
	// consume starts a consumer. The result is closed after the consumer's last message. For a
	// trial, the source may deliver only one message at a time, until widen is called.
	consume(prefetch int, trial bool) (<-chan *message, error)
	// widen ends a trial, or extends it by a second message. REQUIRES: the trial's latest message is unacked.
	widen(byOne bool) error
	// cancel asks the broker to end the consumer.
	cancel()
	// cancelled returns the error for a consumer that the broker has ended.
	cancelled() error
	// check returns an error if the link may no longer consume.
	check() error
	// release says that the pump no longer holds a message in memory.
	release(*message)
	// isFull reports whether the pump holds so many bytes that it has stopped reading from the source.
	isFull() bool
	ack([]ack) error
	// exactlyOnce returns nil unless the messages get stamps.
	exactlyOnce() *once
	failed() <-chan struct{}
	Failure() error
	// close returns nil if the broker has processed all acks. It waits longer if the pump has finished.
	close(finished bool) error
}

// Destination is the end that a pump publishes to.
type Destination interface {
	messageCheck
	// publish sends the messages that are not dropped, and sets their confirmations.
	publish([]*message) error
	hasReturns() bool
	// takeReturns marks the returned messages. It returns a reason to wait, or an error if a queue is missing.
	takeReturns([]*message) (reason string, err error)
	failed() <-chan struct{}
	Failure() error
	// refusal returns the broker's reason if the failure concerns only one message or its route, or nil.
	refusal() *amqp091.Error
	// reopen recovers from a refusal. It reports whether the method publish now avoids the refusal.
	reopen() (adapted bool, err error)
	// abort closes the socket.
	abort()
	// Disconnect closes the connection. It is idempotent.
	Disconnect()
}

// guardMessage returns the message that admit makes of a delivery. After a panic it returns a message that
// the pump sets aside. Ending the attempt would return all prefetched messages to the source, each time.
func guardMessage(a *link.Attempt, tag uint64, admit func() *message) (m *message) {
	if err := link.Guard(a.Config.Logger, func() error { m = admit(); return nil }); err != nil {
		return &message{tag: tag, unfit: err.Error()}
	}
	return m
}
