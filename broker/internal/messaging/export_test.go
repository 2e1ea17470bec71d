package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/buffers"
)

// This file serves the tests in package messaging_test, which drive the layer through AMQP 0-9-1.

const (
	HugeContent        = hugeContent
	OwnSubmissionBytes = ownSubmissionBytes
	QuietTime          = quietTime
	TxEntryBytes       = txEntryBytes
	WatchInterval      = watchInterval
	WrittenTime        = outbox.WrittenTime
)

var NewTestService = newTestService

// LimitHeld sets the limits of the memory for unfinished messages and transactions, and for large contents.
func (s *Service) LimitHeld(all, contents int64) {
	s.held.Unfinished.Limit, s.held.Incoming.Limit = all, contents
}

// Held returns the counted bytes of routes, of unfinished messages and transactions, and of large contents.
func (s *Service) Held() (routes, all, contents int64) {
	return s.held.Routes.Used(), s.held.Unfinished.Used(), s.held.Incoming.Used()
}

// LimitInputBuffers sets the budget of large buffers for input.
func (s *Service) LimitInputBuffers(n int64) { s.held.Input.Limit = n * buffers.LargestBuffer }

// InputBuffers returns how many of them count.
func (s *Service) InputBuffers() int64 { return s.held.Input.Used() / buffers.LargestBuffer }

// Crowd returns the counted channels and consumers.
func (s *Service) Crowd() int64 { return s.crowd() }

// First returns the first connection.
func (s *Service) First() *Connection { return s.connections.list()[0] }

// NoticeHangup does what lifecycle.noticeHangup does when the client has hung up.
func (c *Connection) NoticeHangup() { c.outbox.ClientHasLeft() }

// UseGroup pretends that the connection's first channel has consumed from a group.
func (c *Connection) UseGroup(id entry.GroupID) {
	ch := c.channels.open()[0]
	ch.groups = append(ch.groups, c.submitter.buffer(id))
}
