package gateway

import (
	"context"
	"time"
)

// This file has the calls about route leases, which the topology's leader answers: see package metadata.
// They need format level 5.

// Grant describes the latest route lease that a broker may have.
type Grant struct {
	// Epoch is the lease's queue.RouteLease.Epoch, or higher.
	Epoch uint64
	// Age is how long ago the lease began, or less.
	Age time.Duration
}

// NewRenewLease asks for a new route lease.
func NewRenewLease() *Message { return &Message{Kind: MsgRenewLease} }

// NewLastGrant asks for the latest route lease of the named broker.
func NewLastGrant(broker string) *Message { return &Message{Kind: MsgLastGrant, text: broker} }

// Holder reads a MsgLastGrant.
func (m *Message) Holder() string { return m.text }

// NewGrantReply answers a MsgRenewLease or a MsgLastGrant.
func NewGrantReply(g Grant) *Message { return &Message{Kind: MsgReply, seq: g.Epoch, n: uint64(g.Age)} }

func (m *Message) grant() Grant { return Grant{Epoch: m.seq, Age: time.Duration(m.n)} }

// RenewLease returns the epoch of a new route lease. It covers all entries that were committed before the call.
func (c *Client) RenewLease(ctx context.Context) (epoch uint64, err error) {
	m, err := c.callAndWait(ctx, NewRenewLease())
	return m.grant().Epoch, err
}

// LastGrant returns the latest route lease that the named broker may have.
func (c *Client) LastGrant(ctx context.Context, broker string) (Grant, error) {
	m, err := c.callAndWait(ctx, NewLastGrant(broker))
	return m.grant(), err
}
