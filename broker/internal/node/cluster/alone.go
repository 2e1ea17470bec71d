package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// ErrNotAlone is returned by Open if the broker already has a backbone.
var ErrNotAlone = errors.New("this broker is already in a cluster: others join it with mirrormq serve --join")

// Alone reports whether this broker is standalone: it has no backbone yet, so no other broker can
// reach it.
func (c *Cluster) Alone() bool { return c.StartsAlone && c.started.Load() == nil }

// Mirrored reports whether every group with a replica on this broker has at least two voters.
func (c *Cluster) Mirrored() bool {
	for _, e := range c.elections.All() {
		if len(*e.known.Load()) < 2 {
			return false
		}
	}
	return true
}

// Open starts a backbone for a standalone broker, so that other brokers can join. The callback keep
// must persist the change; the backbone is used only after that callback has succeeded. The clients
// argument holds the URLs at which clients reach this broker.
func (c *Cluster) Open(ctx context.Context, link backbone.Config, clients []string, keep func() error) error {
	c.opening.Lock()
	defer c.opening.Unlock()
	if !c.Alone() {
		return ErrNotAlone
	}
	before := c.settings.Swap(&link)
	started, err := c.connect(ctx)
	if err == nil {
		if err = keep(); err != nil {
			err = errors.Join(err, started.Close())
		}
	}
	if err != nil {
		c.settings.Store(before)
		return err
	}
	c.statuses.setAddresses(c.Layout.self, clients)
	c.Pause.Resume()
	c.started.Store(&started)
	close(c.open)
	for _, e := range c.elections.All() {
		e.loop.CallUrgent(e.loop.Rouse) // The group runs an elector from now on.
	}
	return nil
}

// noBackbone is a placeholder until the backbone has started. It reaches no broker.
type noBackbone struct{}

func (noBackbone) Send(backbone.Class, string, []byte) error             { return backbone.ErrDown }
func (noBackbone) Broadcast(backbone.Class, []byte) error                { return nil }
func (noBackbone) SendLane(backbone.Class, []string, ...[]byte) error    { return backbone.ErrDown }
func (noBackbone) Writable(backbone.Class, string, int) bool             { return false }
func (noBackbone) Consumed(backbone.Class, string, int)                  {}
func (noBackbone) Heard(string) time.Time                                { return time.Time{} }
func (noBackbone) HasLeft(string) bool                                   { return false }
func (noBackbone) IsQuiet(string) bool                                   { return false }
func (noBackbone) DeadLane(string) (backbone.Class, bool)                { return 0, false }
func (noBackbone) Detour(string) string                                  { return "" }
func (noBackbone) Reopen(backbone.Class, string)                         {}
func (noBackbone) Leave(context.Context) error                           { return nil }
func (noBackbone) Close() error                                          { return nil }
func (noBackbone) AskConnected(context.Context, backbone.Question) error { return backbone.ErrDown }
func (noBackbone) AddPeer(string, uint8, string) error                   { return nil }
func (noBackbone) RemovePeer(string)                                     {}
