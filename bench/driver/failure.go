package driver

import (
	"errors"
	"io"
	"net"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// errSentAway is wrapped when a broker closes a lean connection with reply code 320, as it does when it stops.
var errSentAway = errors.New("driver: the broker sent its clients away")

// IsLost reports whether an error means that the broker is gone, so that another one may serve the client. A refusal
// is no loss.
func IsLost(err error) bool {
	if reply, is := errors.AsType[*amqp091.Error](err); is {
		isBroken := !reply.Server && (reply.Code == amqp091.FrameError || reply.Code == amqp091.ChannelError)
		return isBroken || reply.Code == amqp091.ConnectionForced
	}
	_, isNetwork := errors.AsType[net.Error](err)
	return isNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, errSentAway)
}

// Cause returns the reason behind the error of a publish or an ack. amqp091-go answers those only with "closed", and
// sends the reason to the channel from Failed.
func Cause(err error, failed <-chan error) error {
	if !errors.Is(err, amqp091.ErrClosed) {
		return err
	}
	select {
	case reason := <-failed:
		return reason
	case <-time.After(time.Second):
		return err
	}
}

// Abort breaks the connection of a Publisher or a Consumer, if its driver can. That ends a call which waits for a
// broker that doesn't read. Any goroutine may call Abort. The owner must still call Close.
func Abort(connection any) {
	if c, can := connection.(interface{ abort() }); can {
		c.abort()
	}
}

func (c *channel) abort() { _ = c.conn.CloseDeadline(time.Now()) } // The deadline makes the close fail.

func (c *leanSocket) abort() { _ = c.conn.SetDeadline(time.Now()) } // It fails only if the socket is closed already.
