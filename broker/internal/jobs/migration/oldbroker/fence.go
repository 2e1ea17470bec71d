package oldbroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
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
func (c *Client) SetFence(check func(context.Context) error) { c.fence = check }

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
