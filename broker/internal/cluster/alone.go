package cluster

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
)

// ErrNotAlone is returned when opening the backbone of a broker that already has one.
var ErrNotAlone = errors.New("this broker is already in a cluster: others join it with mirrormq serve --join")

// Alone reports whether this broker is standalone: it has no backbone yet, so no other broker can
// reach it. A nil Cluster is standalone.
func (c *Cluster) Alone() bool { return c == nil || c.later != nil && c.later.opened.Load() == nil }

// Mirrored reports whether every group with a copy on this broker has at least two voters.
func (c *Cluster) Mirrored() bool {
	if c == nil {
		return false
	}
	for _, e := range c.elections.All() {
		if len(*e.known.Load()) < 2 {
			return false
		}
	}
	return true
}

// Open starts a backbone for a standalone broker, so that others can join. keep must persist the
// change; the backbone is used only after keep succeeds. clients are the broker's client URLs.
func (c *Cluster) Open(ctx context.Context, link backbone.Config, clients []string, keep func() error) error {
	c.opening.Lock()
	defer c.opening.Unlock()
	if !c.Alone() {
		return ErrNotAlone
	}
	before := c.link.Swap(&link)
	started, err := c.connect(ctx)
	if err == nil {
		if err = keep(); err != nil {
			err = errors.Join(err, started.Close())
		}
	}
	if err != nil {
		c.link.Store(before)
		return err
	}
	c.statuses.setAddresses(c.Layout.self, clients)
	c.Pause.Resume()
	c.later.opened.Store(&started)
	close(c.open)
	for _, e := range c.elections.All() {
		e.loop.CallUrgent(e.loop.Rouse) // The group runs an elector from now on.
	}
	return nil
}

// laterBackbone is a standalone broker's placeholder for a backbone. It sends nothing before Open,
// and forwards to the real backbone afterwards.
type laterBackbone struct{ opened atomic.Pointer[Backbone] }

func (l *laterBackbone) Send(c backbone.Class, to string, payload []byte) error {
	if b := l.opened.Load(); b != nil {
		return (*b).Send(c, to, payload)
	}
	return backbone.ErrDown
}

func (l *laterBackbone) Broadcast(c backbone.Class, payload []byte) error {
	if b := l.opened.Load(); b != nil {
		return (*b).Broadcast(c, payload)
	}
	return nil
}

func (l *laterBackbone) SendLink(c backbone.Class, to []string, payload ...[]byte) error {
	if b := l.opened.Load(); b != nil {
		return (*b).SendLink(c, to, payload...)
	}
	return backbone.ErrDown
}

func (l *laterBackbone) Writable(c backbone.Class, to string, size int) bool {
	b := l.opened.Load()
	return b != nil && (*b).Writable(c, to, size)
}

func (l *laterBackbone) Consumed(c backbone.Class, from string, bytes int) {
	if b := l.opened.Load(); b != nil {
		(*b).Consumed(c, from, bytes)
	}
}

func (l *laterBackbone) Heard(from string) (at time.Time) {
	if b := l.opened.Load(); b != nil {
		at = (*b).Heard(from)
	}
	return at
}

func (l *laterBackbone) DeadLink(to string) (c backbone.Class, dead bool) {
	if b := l.opened.Load(); b != nil {
		c, dead = (*b).DeadLink(to)
	}
	return c, dead
}

func (l *laterBackbone) Detour(to string) (by string) {
	if b := l.opened.Load(); b != nil {
		by = (*b).Detour(to)
	}
	return by
}

func (l *laterBackbone) Reopen(c backbone.Class, to string) {
	if b := l.opened.Load(); b != nil {
		(*b).Reopen(c, to)
	}
}

func (l *laterBackbone) Leave(ctx context.Context) error {
	if b := l.opened.Load(); b != nil {
		return (*b).Leave(ctx)
	}
	return nil
}

func (l *laterBackbone) Close() error {
	if b := l.opened.Load(); b != nil {
		return (*b).Close()
	}
	return nil
}

func (l *laterBackbone) AddPeer(name string, slot uint8, address string) error {
	if b := l.opened.Load(); b != nil {
		return (*b).AddPeer(name, slot, address)
	}
	return nil
}

func (l *laterBackbone) RemovePeer(name string) {
	if b := l.opened.Load(); b != nil {
		(*b).RemovePeer(name)
	}
}
