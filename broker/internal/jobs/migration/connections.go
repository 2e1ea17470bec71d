package migration

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration/oldbroker"
)

// closedListedFor is how long the old broker may still list a connection that has ended.
const closedListedFor = 5 * time.Second

// ownConnection is a connection of the migration to the old broker.
type ownConnection struct {
	address     netip.AddrPort
	user, vhost string
	isClosed    func() bool
	closed      time.Time // when isClosed first returned true
}

// ownConnections recognises the migration's connections at an old broker that lists no client names.
type ownConnections struct {
	mu struct {
		sync.Mutex
		all []*ownConnection
	}
}

func (o *ownConnections) add(c *ownConnection) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetClosed()
	o.mu.all = append(o.mu.all, c)
}

// REQUIRES: mu held.
func (o *ownConnections) forgetClosed() {
	o.mu.all = slices.DeleteFunc(o.mu.all, func(c *ownConnection) bool {
		if c.closed.IsZero() && c.isClosed() {
			c.closed = time.Now()
		}
		return !c.closed.IsZero() && time.Since(c.closed) > closedListedFor
	})
}

// others removes the migration's connections from a list. A proxy or a NAT changes their addresses. So
// an open connection whose address is not listed stands for one entry with its user and vhost.
func (o *ownConnections) others(listed []oldbroker.Connection) []oldbroker.Connection {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.forgetClosed()
	remove := func(own *ownConnection, byAddress bool) bool {
		i := slices.IndexFunc(listed, func(c oldbroker.Connection) bool {
			return c.Bare && !c.Internal && c.Vhost == own.vhost && ((byAddress && c.Address == own.address) || (!byAddress && c.User == own.user))
		})
		if i >= 0 {
			listed = slices.Delete(listed, i, i+1)
		}
		return i >= 0
	}
	var unlisted []*ownConnection
	for _, own := range o.mu.all {
		if !remove(own, true) && own.closed.IsZero() {
			unlisted = append(unlisted, own)
		}
	}
	for _, own := range unlisted {
		remove(own, false)
	}
	return listed
}
