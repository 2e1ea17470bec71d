package links

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var errConnectionLost = errors.New("the connection was lost")

// Explain turns the error of a call on this end into a text for the link's status. It returns nil
// for nil.
func (e *End) Explain(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", e.URI, explain(err))
}

// explain shortens an error of the network or of amqp091-go. The result names no local port, so that a
// repeated failure has the same text and is logged only once.
func explain(err error) error {
	var refusal *amqp091.Error
	var network *net.OpError
	var lookup *net.DNSError
	switch {
	case errors.As(err, &refusal):
		switch {
		case refusal.Server:
			return errors.New(refusal.Reason)
		case strings.Contains(refusal.Reason, "i/o timeout"):
			return errors.New("the connection was lost: the broker's heartbeats have stopped")
		case strings.Contains(refusal.Reason, amqp091.ErrSyntax.Reason):
			return errors.New("the broker sent a frame that the link can't decode")
		}
		return errConnectionLost
	case errors.As(err, &lookup):
		return fmt.Errorf("looking up the host: %s", lookup.Err)
	case errors.As(err, &network) && network.Op != "read" && network.Op != "write":
		return network.Err
	case network != nil, errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe):
		return errConnectionLost
	}
	return err
}

// explainHandshake says why a broker did not open the connection.
func (e *End) explainHandshake(err error) error {
	var refusal *amqp091.Error
	switch {
	case errors.Is(err, amqp091.ErrSASL):
		return errors.New("the broker refused the login: it does not offer the URI's auth_mechanism")
	case errors.Is(err, amqp091.ErrCredentials):
		return errors.New("the broker refused the login: check the user and the password")
	case errors.Is(err, amqp091.ErrVhost):
		return fmt.Errorf("the broker refused access to vhost '%s'", e.Vhost)
	case errors.As(err, &refusal) && refusal.Server:
		return fmt.Errorf("the broker refused the login: %s", refusal.Reason)
	case refusal != nil && strings.Contains(refusal.Reason, "tls: "):
		return fmt.Errorf("TLS handshake: %s", refusal.Reason) // In TLS 1.3, a client learns only after its handshake that its certificate was refused.
	}
	return errors.New("the server closed the connection, or does not speak AMQP 0-9-1: check the port, and amqp:// or amqps://")
}

// watchedChannel is a channel that remembers why it was closed.
type watchedChannel struct {
	*amqp091.Channel
	end    *End
	closed chan struct{}
	reason *amqp091.Error // set before the Go channel watchedChannel.closed is closed
}

func (e *End) openChannel() (*watchedChannel, error) {
	ch, err := e.Connection.Channel()
	if err != nil {
		return nil, e.Explain(err)
	}
	w := &watchedChannel{Channel: ch, end: e, closed: make(chan struct{})}
	reasons := ch.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		w.reason = <-reasons
		close(w.closed)
	}()
	return w, nil
}

// failed returns a channel that is closed once the AMQP channel is closed.
func (w *watchedChannel) failed() <-chan struct{} { return w.closed }

// failure returns why the channel is closed, or nil while it is open.
func (w *watchedChannel) failure() error {
	if !w.IsClosed() {
		return nil
	}
	<-w.closed
	if w.reason == nil {
		return w.end.Explain(errConnectionLost)
	}
	return w.end.Explain(w.reason)
}

// explain prefers the broker's reason to the error of a call, which often says only that the channel
// is closed.
func (w *watchedChannel) explain(err error) error {
	if err != nil && w.IsClosed() {
		return w.failure()
	}
	return w.end.Explain(err)
}
