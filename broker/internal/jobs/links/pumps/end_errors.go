package pumps

import (
	"errors"
	"fmt"
	"io"
	"net"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// ErrConnectionLost stands for the end of a connection that gave no reason.
var ErrConnectionLost = errors.New("the connection was lost")

// These errors are causes that callers test for with errors.Is. The error that they get has its own text.
var (
	// ErrVhostRefused means that a broker has accepted the login, but not the vhost.
	ErrVhostRefused = errors.New("the broker refused the vhost")
	// ErrExclusiveUse means that a broker has refused a consumer, because it or another one is exclusive.
	ErrExclusiveUse = errors.New("the queue is in exclusive use")
	// errWrongUserID means that an AMQP 1.0 broker has refused a message that names another user.
	errWrongUserID = errors.New("the broker refused a user id")
	// ErrNoStream means that a broker has refused a consumer's offset, as RabbitMQ does for a queue.
	ErrNoStream = errors.New("the broker refused a stream's offset")
)

// causedError gives an error a cause without changing its text.
type causedError struct {
	error
	cause error
}

// Unwrap returns the cause.
func (e causedError) Unwrap() error { return e.cause }

// errorOfRefusal returns a broker's reason as an error.
func errorOfRefusal(reason string) error {
	err := errors.New(reason)
	switch {
	case textExclusiveUse.IsIn(reason):
		return causedError{err, ErrExclusiveUse}
	case textWrongUserID.IsIn(reason):
		return causedError{err, errWrongUserID}
	case textNoStream.IsIn(reason):
		return causedError{err, ErrNoStream}
	}
	return err
}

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
			return errorOfRefusal(refusal.Reason)
		case textTimeout.IsIn(refusal.Reason):
			return errors.New("the connection was lost: the broker's heartbeats have stopped")
		case textUndecodable.IsIn(refusal.Reason):
			return errors.New("the broker sent a frame that the link can't decode")
		}
		return ErrConnectionLost
	case errors.As(err, &lookup):
		return fmt.Errorf("looking up the host: %s", lookup.Err)
	case errors.As(err, &network) && network.Op != "read" && network.Op != "write":
		return network.Err
	case network != nil, errors.Is(err, io.EOF), errors.Is(err, io.ErrClosedPipe):
		return ErrConnectionLost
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
		return causedError{fmt.Errorf("the broker refused access to vhost '%s'", e.Vhost), ErrVhostRefused}
	case errors.As(err, &refusal) && refusal.Server && textVhost(e.Vhost).IsIn(refusal.Reason):
		return causedError{fmt.Errorf("the broker refused the login: %s", refusal.Reason), ErrVhostRefused}
	case refusal != nil && refusal.Server:
		return fmt.Errorf("the broker refused the login: %s", refusal.Reason)
	case refusal != nil && textTLS.IsIn(refusal.Reason):
		// In TLS 1.3, a client learns only after its handshake that its certificate was refused.
		return fmt.Errorf("TLS handshake: %s", refusal.Reason)
	}
	return errors.New("the server closed the connection, or does not speak AMQP 0-9-1: check the port, and amqp:// or amqps://")
}

// WatchedChannel is a channel that remembers why it was closed.
type WatchedChannel struct {
	*amqp091.Channel
	end    *End
	closed chan struct{}
	Reason *amqp091.Error // set before the Go channel WatchedChannel.closed is closed
}

// OpenChannel opens a channel that keeps the reason of its end.
func (e *End) OpenChannel() (*WatchedChannel, error) {
	ch, err := e.Connection.Channel()
	if err != nil {
		return nil, e.Explain(err)
	}
	w := &WatchedChannel{Channel: ch, end: e, closed: make(chan struct{})}
	reasons := ch.NotifyClose(make(chan *amqp091.Error, 1))
	go func() {
		w.Reason = <-reasons
		close(w.closed)
	}()
	return w, nil
}

// failed returns a channel that is closed once the AMQP channel is closed.
func (w *WatchedChannel) failed() <-chan struct{} { return w.closed }

// Failure returns why the channel is closed, or nil while it is open.
func (w *WatchedChannel) Failure() error {
	if !w.IsClosed() {
		return nil
	}
	<-w.closed
	if w.Reason == nil {
		return w.end.Explain(ErrConnectionLost)
	}
	return w.end.Explain(w.Reason)
}

// Explain prefers the broker's reason to the error of a call, which often says only that the channel
// is closed.
func (w *WatchedChannel) Explain(err error) error {
	if err != nil && w.IsClosed() {
		return w.Failure()
	}
	return w.end.Explain(err)
}
