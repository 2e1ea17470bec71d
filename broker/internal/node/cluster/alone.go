package cluster

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// Alone reports whether this broker is standalone, so that Open may be called.
func (c *Cluster) Alone() bool { return c.Lanes.Alone() }

// Open starts a backbone for a standalone broker, so that other brokers can join. The callback keep
// must persist the change; the backbone is used only after that callback has succeeded. The clients
// argument holds the URLs at which clients reach this broker.
func (c *Cluster) Open(ctx context.Context, settings backbone.Config, clients []string, keep func() error) error {
	c.opening.Lock()
	defer c.opening.Unlock()
	if !c.Alone() {
		return placement.ErrNotAlone
	}
	before := c.Roster.settings.Swap(&settings) // connect reads the settings from there.
	started, err := c.connect(ctx)
	if err == nil {
		if err = keep(); err != nil {
			err = errors.Join(err, started.Close())
		}
	}
	if err != nil {
		c.Roster.settings.Store(before)
		return err
	}
	c.Statuses.SetAddresses(c.Layout.Self(), clients)
	c.Pause.Resume() // Others can now take over this broker's work, so it must detect pauses of its process.
	c.Lanes.Use(started)
	close(c.open)          // Run begins its periodic work.
	c.Elections.RouseAll() // Wake the idle groups, because each must take part in elections from now on.
	return nil
}
