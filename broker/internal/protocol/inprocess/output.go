package inprocess

import (
	"context"
	"net"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The client's output is one byte for each Publish and Get. The client takes an answer only from Write,
// because the writer may still discard a delivery that it has appended.
const (
	yes byte = 1 + iota // the message is confirmed, or is in output.got
	no
)

// output implements messaging.Peer, and most of messaging.Sink.
type output struct {
	remote              net.Addr
	protocol, mechanism string                  // for the list of connections
	recipient           Recipient               // takes all deliveries, unless it is nil
	interrupts          chan struct{}           // see Client.Attend
	stop                context.CancelCauseFunc // ends the client's requests
	answers             chan byte               // has room for the one answer that can be outstanding
	returned            bool                    // the last publish has reached no queue
	duplicate           bool                    // its queues have dropped the last publish
	got                 *messaging.Delivery
}

// inProcess is the broker's address of a connection.
var inProcess = &net.UnixAddr{Net: "pipe", Name: "pipe"}

func (o *output) Write(b []byte, _ *slots.Slot) error {
	if o.recipient != nil {
		o.recipient.Flush()
	} else {
		o.answers <- b[0]
	}
	return nil
}

func (o *output) Interrupt() {
	select {
	case o.interrupts <- struct{}{}:
	default:
	}
}

func (*output) HasHungUp() bool { return false }
func (*output) HangUp()         {}
func (o *output) Close()        { o.stop(net.ErrClosed) }

func (o *output) Addresses() (local, remote net.Addr) { return inProcess, o.remote }
func (*output) Arrivals() (arrived, read uint64)      { return 0, 0 }
func (*output) Traffic() (received, sent uint64)      { return 0, 0 }

func (o *output) Describe(d *apitypes.Connection) {
	d.Protocol = o.protocol
	d.AuthMechanism = o.mechanism
}

func (*output) AppendHeartbeat(dst []byte) []byte             { return dst }
func (*output) AppendBlocked(dst []byte, _ string) []byte     { return dst }
func (*output) AppendEnded(dst []byte, _ string) []byte       { return dst }
func (*output) AppendAck(dst []byte, _ uint64, _ bool) []byte { return append(dst, yes) }
func (*output) AppendNack(dst []byte, _ uint64) []byte        { return append(dst, no) }
func (*output) AppendEmpty(dst []byte) []byte                 { return append(dst, no) }

func (o *output) AppendClose(dst []byte, e *amqp.Error) []byte {
	o.stop(e)
	return dst
}

func (o *output) AppendCancelled(dst []byte, _ string) []byte {
	o.stop(errCancelled)
	return dst
}

func (o *output) AppendReturn(dst []byte, _ entry.Content) []byte {
	o.returned = true
	return dst
}

func (o *output) appendDuplicate(dst []byte, _ uint64) []byte {
	o.duplicate = true
	return dst
}

func (o *output) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	if o.recipient != nil {
		o.recipient.Take(&d)
		return append(dst, yes) // Without output, Write would not follow.
	}
	d.Exchange = slices.Clone(d.Exchange)
	d.RoutingKey = slices.Clone(d.RoutingKey)
	d.Properties = slices.Clone(d.Properties)
	d.Body = append(make([]byte, 0, d.Size), d.Body...)
	o.got = &d
	return o.appendIfWhole(dst)
}

func (o *output) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	n := min(len(rest), limit)
	if o.recipient != nil { // It has seen the whole body.
		return dst, n
	}
	o.got.Body = append(o.got.Body, rest[:n]...)
	return o.appendIfWhole(dst), n
}

func (o *output) appendIfWhole(dst []byte) []byte {
	if len(o.got.Body) < o.got.Size {
		return dst
	}
	return append(dst, yes)
}

// sink implements messaging.Sink.
type sink struct {
	*output
	client *Client
}

func (s sink) Failed(err error) { s.client.fail(err) }
