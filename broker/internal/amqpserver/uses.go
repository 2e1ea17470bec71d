package amqpserver

import (
	"maps"
	"sync"

	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// uses count what vhosts and users have at this broker of what there are limits for.
type uses struct {
	mu sync.Mutex
	of map[topology.LimitOf]topology.Use
}

// add counts more or less of something. REQUIRES: mu is held.
func (u *uses) add(of topology.LimitOf, connections, channels int) {
	now := u.of[of]
	now.Connections += connections
	now.Channels += channels
	if u.of == nil {
		u.of = make(map[topology.LimitOf]topology.Use)
	}
	if u.of[of] = now; now == (topology.Use{}) {
		delete(u.of, of)
	}
}

// limited is a connection's vhost and user with their limits.
type limited struct {
	vhost, user     topology.LimitOf
	ofVhost, ofUser topology.Limits
}

func (c *connection) limited() (l limited) {
	l.vhost, l.user = topology.LimitOf{Name: c.vhost}, topology.LimitOf{User: true, Name: c.user}
	c.server.metadata.View(func(s *topology.State) { l.ofVhost, l.ofUser = s.LimitsOf(l.vhost), s.LimitsOf(l.user) })
	return l
}

// tellUse has the other brokers know what has changed, if they have to.
func (s *Server) tellUse(l limited) {
	if (l.ofVhost.OfClients() || l.ofUser.OfClients()) && s.config.OnUse != nil {
		s.config.OnUse()
	}
}

// use is what a vhost or a user has at all brokers. REQUIRES: s.uses.mu is held.
func (s *Server) use(of topology.LimitOf) topology.Use {
	use := s.uses.of[of]
	if s.config.UseElsewhere != nil {
		elsewhere := s.config.UseElsewhere(of)
		use.Connections += elsewhere.Connections
		use.Channels += elsewhere.Channels
	}
	return use
}

// changeUse counts connections and channels more or less, unless check refuses it.
func (c *connection) changeUse(connections, channels int, check func(limited) *amqp.Error) *amqp.Error {
	if c.isInside() {
		return nil
	}
	l, s := c.limited(), c.server
	s.uses.mu.Lock()
	defer s.uses.mu.Unlock()
	if refusal := check(l); refusal != nil {
		return refusal
	}
	s.uses.add(l.vhost, connections, channels)
	s.uses.add(l.user, connections, channels)
	s.tellUse(l)
	return nil
}

func unchecked(limited) *amqp.Error { return nil }

// countConnection counts a connection, or returns why there can't be another one.
func (c *connection) countConnection() *amqp.Error {
	return c.changeUse(1, 0, func(l limited) *amqp.Error {
		if most, is := l.ofVhost.Of(topology.MaxConnections); is && c.server.use(l.vhost).Connections >= most {
			return topology.VhostLimitReached(c.vhost, c.user, most)
		}
		if most, is := l.ofUser.Of(topology.MaxConnections); is && c.server.use(l.user).Connections >= most {
			return topology.UserLimitReached(c.user, most)
		}
		return nil
	})
}

// discountConnection undoes countConnection.
func (c *connection) discountConnection() { c.changeUse(-1, 0, unchecked) }

// discount frees an open connection's place within the limits of the broker, its vhost and its
// user. Later calls do nothing.
func (c *connection) discount() {
	if !c.discounted {
		c.discounted = true
		c.server.connections.freePlace()
		c.discountConnection()
	}
}

// unlist takes a connection out of the list of those that are open.
func (c *connection) unlist() {
	c.discount()
	c.server.connections.remove(c)
}

// countChannel counts a channel, or returns why there can't be another one.
func (c *connection) countChannel() *amqp.Error {
	return c.changeUse(0, 1, func(l limited) *amqp.Error {
		if most, is := l.ofUser.Of(topology.MaxChannels); is && c.server.use(l.user).Channels >= most {
			return topology.ChannelLimitReached(c.user, most)
		}
		return nil
	})
}

// discountChannel is called when a channel that was counted has closed.
func (c *connection) discountChannel() { c.changeUse(0, -1, unchecked) }

// LimitedUses are what those have at this broker whose connections or channels are limited.
func (s *Server) LimitedUses() map[topology.LimitOf]topology.Use {
	s.uses.mu.Lock()
	uses := maps.Clone(s.uses.of)
	s.uses.mu.Unlock()
	s.metadata.View(func(state *topology.State) {
		maps.DeleteFunc(uses, func(of topology.LimitOf, _ topology.Use) bool { return !state.LimitsOf(of).OfClients() })
	})
	return uses
}
