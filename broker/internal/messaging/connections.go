package messaging

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// connections holds a broker's open connections.
type connections struct {
	most    int         // Config.MaxConnections
	places  int         // Config.ConnectionPlaces
	removed base.Signal // a connection has left mu.open
	mu      struct {
		sync.Mutex
		open    map[string]*Connection // by id
		clients int                    // the open connections whose clients have not left; only these count toward the limit
		withTLS int                    // those of the clients that use TLS
		blocked string                 // why publishers are blocked, "" if they are not
		closing *amqp.Error            // set when the broker stops; refuses new connections
		away    *amqp.Error            // set from SendAway until Readmit; refuses new connections, except the broker's own

		// These fields sum the counters of the connections that have ended: in total, by vhost and by protocol.
		ended           ended
		endedByVhost    map[string]figures.Counters
		endedByProtocol protocolCounts
	}
}

// ended holds the summed counters of the connections that have ended: see tally.go.
type ended struct {
	figures.Counters
	figures.Published
	received, sent uint64 // bytes
}

func newConnections(most, places int) *connections {
	r := &connections{most: most, places: places}
	r.mu.open = make(map[string]*Connection)
	r.mu.endedByVhost = make(map[string]figures.Counters)
	r.mu.endedByProtocol = protocolCounts{}
	return r
}

// limit returns the present maximum of mu.clients, or 0 for none. Each client with TLS lowers it. REQUIRES: mu is held.
func (r *connections) limit() int {
	if r.places == 0 {
		return r.most
	}
	return min(r.most, r.places-r.mu.withTLS*(sockets.PlacesOfTLS-1))
}

// count adds a client to the counts, or with n = -1 removes it. REQUIRES: mu is held.
func (r *connections) count(client *clientInfo, n int) {
	r.mu.clients += n
	if client.hasTLS {
		r.mu.withTLS += n
	}
}

// add adds a connection, or returns why it is refused: there are too many connections, or the
// broker is stopping or partitioned.
func (r *connections) add(c *Connection) *amqp.Error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.mu.closing != nil:
		return r.mu.closing
	case r.mu.away != nil && !c.inProcess:
		return r.mu.away
	case r.most > 0 && r.mu.clients >= r.limit() && !c.essential: // The broker needs an essential connection even at the limit.
		return amqp.NotAllowed("connection refused: node connection limit (%d) is reached", r.limit()).OfKind(amqp.KindLimitReached)
	}
	r.mu.open[c.id] = c
	r.count(&c.clientInfo, 1)
	if r.mu.blocked != "" {
		c.alarm.block(r.mu.blocked)
	}
	return nil
}

// removeClient stops counting a connection toward the limit. The connection stays in mu.open until remove, because
// its cleanup may take long. Call removeClient once for each connection that was added.
func (r *connections) removeClient(client *clientInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count(client, -1)
}

// owner returns the connection with this id if it still owns its exclusive queues, and otherwise nil.
func (r *connections) owner(id string) *Connection {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.mu.open[id]; c != nil && !c.exclusive.areGivenUp() {
		return c
	}
	return nil
}

// remove takes a connection out of mu.open, and adds its counters to the sums of the ended connections.
func (r *connections) remove(c *Connection) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, open := r.mu.open[c.id]; !open {
		return
	}
	delete(r.mu.open, c.id)
	r.removed.Notify()
	sum := c.counters.totals()
	r.mu.ended.Counters.Add(&sum.counts)
	addCounters(r.mu.endedByVhost, c.vhost, sum.counts)
	r.mu.ended.Published.Add(&sum.published)
	r.mu.endedByProtocol.add(c, &sum)
	received, sent := c.peer.Traffic()
	r.mu.ended.received += received
	r.mu.ended.sent += sent
}

// Connections returns the number of open connections, and their limit. The limit 0 means none.
func (s *Service) Connections() (open, limit int) {
	r := s.connections
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.mu.open), r.limit()
}

// list returns the open connections in order of their names.
func (r *connections) list() []*Connection {
	list := r.unsorted()
	base.Sort(list, func(a, b *Connection) int { return strings.Compare(a.name, b.name) })
	return list
}

func (r *connections) unsorted() []*Connection {
	list, _ := r.counted()
	return list
}

// counted returns the open connections, and the summed counters of the ended ones.
func (r *connections) counted() ([]*Connection, ended) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.AppendSeq(make([]*Connection, 0, len(r.mu.open)), maps.Values(r.mu.open)), r.mu.ended
}

// addCounters adds a connection's counters to those of its vhost.
func addCounters(byVhost map[string]figures.Counters, vhost string, counts figures.Counters) {
	if counts != (figures.Counters{}) {
		sum := byVhost[vhost]
		sum.Add(&counts)
		byVhost[vhost] = sum
	}
}

// VhostCounters returns the counters of this broker's clients by vhost. It omits unused vhosts, and
// forgets the deleted ones. O(connections + vhosts).
func (s *Service) VhostCounters() map[string]figures.Counters {
	r := s.connections
	r.mu.Lock()
	open, byVhost := slices.Collect(maps.Values(r.mu.open)), maps.Clone(r.mu.endedByVhost)
	r.mu.Unlock()
	for _, c := range open {
		addCounters(byVhost, c.vhost, c.counters.totals().counts)
	}
	for vhost := range byVhost {
		exists := false
		s.metadata.View(func(state *topology.State) { _, exists = state.Vhost(vhost) })
		if !exists {
			delete(byVhost, vhost)
			r.mu.Lock()
			delete(r.mu.endedByVhost, vhost)
			r.mu.Unlock()
		}
	}
	return byVhost
}

// RecheckStale makes every connection recheck the deliveries that it is holding back. A delivery is stale if it arrived
// before a pause of this process, during which the leader may have given the message to another consumer (see
// stale.go). Call RecheckStale when a group's leader has reported which of those messages still belong to the channels
// that received them.
func (s *Service) RecheckStale() {
	for _, c := range s.connections.list() {
		c.outbox.RetryHeldBack()
	}
}

// CloseAll closes every connection with the code 320 (CONNECTION_FORCED) and the given reason. The
// service then refuses new connections.
func (s *Service) CloseAll(reason string) {
	s.connections.mu.Lock()
	s.connections.mu.closing = amqp.ConnectionForced("%s", reason).OfKind(amqp.KindShutdown)
	s.connections.mu.Unlock()
	s.Disconnect(reason)
}

// AwaitEnded waits until no connection is open, or until ctx ends. Call it after CloseAll.
func (s *Service) AwaitEnded(ctx context.Context) {
	_ = base.Await(ctx, s.connections.removed.Next, func() bool {
		open, _ := s.Connections()
		return open == 0
	})
}

// Disconnect closes all connections with 320 CONNECTION_FORCED, as a shutdown does. Unlike CloseAll, it has
// no effect on later connections.
func (s *Service) Disconnect(reason string) {
	for _, c := range s.connections.list() {
		c.Disconnect(reason)
	}
}

// Disconnect is like Service.Disconnect, for one connection. Safe from any goroutine.
func (c *Connection) Disconnect(reason string) {
	c.life.forceClosed(amqp.ConnectionForced("%s", reason).OfKind(amqp.KindShutdown))
}

// CloseConnection closes the connections that have the given name, with the code 320
// (CONNECTION_FORCED) and the given reason. It reports whether it found any.
func (s *Service) CloseConnection(name, reason string) bool {
	found := false
	for _, c := range s.connections.list() {
		if c.name == name {
			found = true
			c.life.closeForOperator(amqp.ConnectionForced("%s", reason))
		}
	}
	return found
}

// CloseOrphans closes each connection whose user or vhost no longer exists. It also closes the connections of the
// given users and vhosts: those were deleted, but may have been created again since. It doesn't wait for the
// connections to end. It misses a connection that is not in mu.open yet, so Connect checks the user and the vhost
// again after adding a connection.
func (s *Service) CloseOrphans(users, vhosts []string) {
	for _, c := range s.connections.list() {
		deleted := ""
		s.metadata.View(func(state *topology.State) {
			if _, exists := state.Vhost(c.vhost); !exists || slices.Contains(vhosts, c.vhost) {
				deleted = "vhost '" + c.vhost + "' is deleted"
			}
			// A user with own rights has them from a token or a remote backend, and needs no record in the topology.
			if !c.access.HasOwnRights() && (state.Users().Actor(c.user) == nil || slices.Contains(users, c.user)) {
				deleted = "user '" + c.user + "' is deleted"
			}
		})
		if deleted != "" {
			c.Fail(amqp.ConnectionForced("%s", deleted))
		}
	}
}
