package oldbroker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A broker can be paused just before a request, and resume after another broker has taken the migration over. A
// late unbinding, or a late deletion of a federation upstream, would lose messages. The management API knows no
// epochs, and has no conditional requests. But RabbitMQ closes a connection that brings no request within 5 s.
//
// So each change gets a new connection, and the fence is checked between the connecting and the request. If
// the broker is paused before that check, the check fails. If it is paused later, the old broker closes the
// connection before the migration gets another broker. A connection from the pool would not do: net/http
// repeats the request on a new one if it finds the old one closed.

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// SetFence allows changes at the old broker. Each depends on the check, which must fail once another broker has
// the migration. REQUIRES: the client has made no request.
func (c *Client) SetFence(check func(context.Context) error, logger *slog.Logger) {
	c.fence = check
	c.logger = logger
}

// send sends a read over any connection, and a change over a fenced one.
func (c *Client) send(request *http.Request) (*http.Response, error) {
	if request.Method == http.MethodGet {
		return c.http.Do(request)
	}
	var written atomic.Bool
	trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { written.Store(true) }}
	response, err := c.doCounted(request.WithContext(httptrace.WithClientTrace(request.Context(), trace)))
	if err == nil || written.Load() {
		c.warnIfLate(request.Context(), request.Method+" "+request.URL.String())
	}
	return response, err
}

// warnIfLate follows a request that was written. A proxy may have kept its connection open beyond the takeover,
// and only an operator can tell whether the request has undone a later change.
func (c *Client) warnIfLate(ctx context.Context, request string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), connectTimeout)
	defer cancel()
	if errors.Is(c.fence(ctx), topology.ErrFenced) {
		c.logger.Warn("a request may have reached the old broker after another broker took the migration over: check the old broker's definitions",
			"request", request)
	}
}

// fencedClient returns a client for changes, which connects as the client for reads does.
func (c *Client) fencedClient(reads *http.Transport) *http.Client {
	return &http.Client{
		Transport: &http.Transport{
			DialContext:       c.fenced(reads.DialContext),
			DialTLSContext:    c.fenced(reads.DialTLSContext),
			DisableKeepAlives: true,
		},
		CheckRedirect: refuseRedirect,
	}
}

func (c *Client) fenced(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		if c.fence == nil {
			return nil, errors.New("a change at the old broker needs a fence")
		}
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, connectTimeout) // A dial's context lacks the request's deadline.
		defer cancel()
		if err := c.fence(ctx); err != nil {
			conn.Close()
			return nil, fmt.Errorf("checking that this broker still runs the migration: %w", err)
		}
		return conn, nil
	}
}
