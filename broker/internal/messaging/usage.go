package messaging

import (
	"maps"
	"sync"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// usage counts this broker's connections and channels per vhost and per user, to enforce limits.
type usage struct {
	mu sync.Mutex
	of map[topology.LimitOf]topology.Use
}

// add adjusts the counts of a vhost or user. REQUIRES: mu is held.
func (u *usage) add(of topology.LimitOf, connections, channels int) {
	now := u.of[of]
	now.Connections += connections
	now.Channels += channels
	if u.of == nil {
		u.of = make(map[topology.LimitOf]topology.Use)
	}
	u.of[of] = now
	if now == (topology.Use{}) {
		delete(u.of, of)
	}
}

// limited holds a connection's vhost and user, and their limits.
type limited struct {
	vhost, user     topology.LimitOf
	ofVhost, ofUser topology.Limits
}

func (c *Connection) limited() (l limited) {
	l.vhost, l.user = topology.LimitOf{Name: c.vhost}, topology.LimitOf{User: true, Name: c.user}
	c.service.metadata.View(func(s *topology.State) { l.ofVhost, l.ofUser = s.LimitsOf(l.vhost), s.LimitsOf(l.user) })
	return l
}

// reportUsage notifies the other brokers of changed counts, if the vhost or user has limits.
func (s *Service) reportUsage(l limited) {
	if l.ofVhost.OfClients() || l.ofUser.OfClients() {
		s.config.Cluster.AnnounceSoon()
	}
}

// use returns the cluster-wide counts of a vhost or user. REQUIRES: s.usage.mu is held.
func (s *Service) use(of topology.LimitOf) topology.Use {
	here, elsewhere := s.usage.of[of], s.config.Cluster.UseElsewhere(of)
	return topology.Use{Connections: here.Connections + elsewhere.Connections, Channels: here.Channels + elsewhere.Channels}
}

// changeUse adjusts the counts of the connection's vhost and user, unless the callback returns an
// error.
func (c *Connection) changeUse(connections, channels int, check func(limited) *amqp.Error) *amqp.Error {
	if c.inProcess {
		return nil
	}
	l, s := c.limited(), c.service
	s.usage.mu.Lock()
	defer s.usage.mu.Unlock()
	if refusal := check(l); refusal != nil {
		return refusal
	}
	s.usage.add(l.vhost, connections, channels)
	s.usage.add(l.user, connections, channels)
	s.reportUsage(l)
	return nil
}

func noLimit(limited) *amqp.Error { return nil }

// countConnection counts a new connection, or returns an error if a limit is reached.
func (c *Connection) countConnection() *amqp.Error {
	return c.changeUse(1, 0, func(l limited) *amqp.Error {
		if limit, ok := l.ofVhost.Of(topology.MaxConnections); ok && c.service.use(l.vhost).Connections >= limit {
			return topology.VhostLimitReached(c.vhost, c.user, limit)
		}
		if limit, ok := l.ofUser.Of(topology.MaxConnections); ok && c.service.use(l.user).Connections >= limit {
			return topology.UserLimitReached(c.user, limit)
		}
		return nil
	})
}

// uncountConnection undoes countConnection.
func (c *Connection) uncountConnection() { c.changeUse(-1, 0, noLimit) }

// uncount stops counting an open connection toward the limits of the broker and of the
// connection's vhost and user. Later calls do nothing.
func (c *Connection) uncount() {
	if !c.uncounted {
		c.uncounted = true
		c.service.connections.freePlace()
		c.uncountConnection()
	}
}

// Withdraw undoes Connect. Call it instead of Start and End if the protocol's handshake fails after all.
func (c *Connection) Withdraw() {
	c.uncount()
	c.service.connections.remove(c)
}

// countChannel counts a new channel, or returns an error if a limit is reached.
func (c *Connection) countChannel() *amqp.Error {
	if refusal := c.checkCrowded(); refusal != nil {
		return refusal
	}
	return c.changeUse(0, 1, func(l limited) *amqp.Error {
		if limit, ok := l.ofUser.Of(topology.MaxChannels); ok && c.service.use(l.user).Channels >= limit {
			return topology.ChannelLimitReached(c.user, limit)
		}
		return nil
	})
}

// An alarm doesn't stop consumers, because they end it. But channels and consumers take memory too. So
// during a memory alarm, a broker with crowdedTotal of them lets no connection grow beyond crowdedShare.
const crowdedTotal, crowdedShare = 1 << 16, 8

// SetMemoryAlarm records whether any broker of the cluster is low on memory.
func (s *Service) SetMemoryAlarm(on bool) { s.memoryAlarm.Store(on) }

// IsLowOnMemory reports what SetMemoryAlarm has recorded.
func (s *Service) IsLowOnMemory() bool { return s.memoryAlarm.Load() }

// checkCrowded returns an error if the connection may add neither a channel nor a consumer.
func (c *Connection) checkCrowded() *amqp.Error {
	if s := c.service; s.memoryAlarm.Load() && s.crowd.Load() >= crowdedTotal && c.channelsAndConsumers() >= crowdedShare {
		return amqp.ResourceError("low on memory: the broker has %d or more channels and consumers", crowdedTotal)
	}
	return nil
}

func (c *Connection) channelsAndConsumers() int {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	return c.openChannels + len(c.consumers)
}

// uncountChannel is called when a channel that was counted has closed.
func (c *Connection) uncountChannel() { c.changeUse(0, -1, noLimit) }

// LimitedUses returns this broker's counts for the vhosts and users that have connection or channel
// limits.
func (s *Service) LimitedUses() map[topology.LimitOf]topology.Use {
	s.usage.mu.Lock()
	uses := maps.Clone(s.usage.of)
	s.usage.mu.Unlock()
	s.metadata.View(func(state *topology.State) {
		maps.DeleteFunc(uses, func(of topology.LimitOf, _ topology.Use) bool { return !state.LimitsOf(of).OfClients() })
	})
	return uses
}
