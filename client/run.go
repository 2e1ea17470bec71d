package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"
)

// runCloseTime is how long Run waits for Close.
const runCloseTime = 30 * time.Second

// Run calls a service's function with a client, and closes the client when the function returns. It takes the
// arguments of [Dial], but logs to slog.Default() unless the Config has a Logger.
//
// The function starts at once, even if no broker runs yet. The client connects in the background, and its calls wait
// for that as they do during a reconnect. [Client.ServeReady] answers a readiness probe meanwhile.
//
// The function's context ends with ctx. If ctx is cancelled, such as at SIGTERM, Run returns nil, also if the function
// returns that context's error. A deadline's error is a failure, and so is any other error that is joined to it.
// Run first waits up to 30 s for the remaining handlers and the pending confirms. It doesn't report a message that a
// broker refuses: only its Confirmation does.
//
// If the brokers refuse the first login or the vhost, Run ends the function's context, and returns the refusal.
func Run(ctx context.Context, urls string, config Config, service func(ctx context.Context, c *Client) error) error {
	config.Logger = cmp.Or(config.Logger, slog.Default())
	c, err := newClient(urls, config)
	if err != nil {
		return err
	}
	serving, end := context.WithCancelCause(ctx)
	defer end(nil)
	c.refused = func(err error) { end(&loginError{err}) }
	c.consuming = c.newLink(Consuming)
	c.consuming.start(nil)

	err = readable(service(serving, c))
	if refusal, is := context.Cause(serving).(*loginError); is {
		err = refusal.error
	} else if isStop(ctx, err) {
		err = nil
	}
	end(nil)
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), runCloseTime)
	defer cancel()
	return errors.Join(err, c.Close(closing))
}

// loginError marks the cause with which Run itself ends a service's context.
type loginError struct{ error }

// isStop reports whether an error only says that ctx was cancelled. A deadline is no stop, but a failure.
func isStop(ctx context.Context, err error) bool {
	isCause := errors.Is(err, context.Canceled) || errors.Is(err, causeOf(ctx))
	return errors.Is(ctx.Err(), context.Canceled) && isCause && !hasOwnFailure(ctx, err)
}

// hasOwnFailure reports whether err wraps an error that the end of ctx doesn't explain.
func hasOwnFailure(ctx context.Context, err error) bool {
	switch wrapper := err.(type) {
	case nil, *QuorumError:
		return false
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(wrapper.Unwrap(), func(part error) bool { return hasOwnFailure(ctx, part) })
	case interface{ Unwrap() error }:
		if inner := wrapper.Unwrap(); inner != nil {
			return hasOwnFailure(ctx, inner)
		}
	}
	// The SDK's errors in this list say how far an interrupted call has come.
	explained := []error{context.Canceled, ErrNotSent, ErrUnconfirmed, ErrNacked, ErrNoReply}
	return !errors.Is(causeOf(ctx), err) && !slices.ContainsFunc(explained, func(known error) bool { return errors.Is(err, known) })
}

// Status returns the present state of the client: that of a connection which is Connecting, or else of one which is
// Blocked, or else Connected. From the call of Close on, it is Closed. [Client.Watch] reports the changes.
func (c *Client) Status() Status {
	s := c.watchers.worst()
	if c.isClosed() {
		return Status{Role: s.Role, State: Closed, Broker: s.Broker}
	}
	return s
}

// ServeReady answers a readiness probe with the client's state: 200 while it is Connected, and otherwise 503. Blocked
// also gets 200, because an alarm ends only if the consumers go on.
//
//	http.HandleFunc("/readyz", c.ServeReady)
func (c *Client) ServeReady(w http.ResponseWriter, _ *http.Request) {
	state := c.Status().State
	if state != Connected && state != Blocked {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	fmt.Fprintln(w, state)
}
