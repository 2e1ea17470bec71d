package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// maxPermits bounds a connection's permission cache.
const maxPermits = 1024

// permit is a permission that the user was found to have for one resource.
type permit struct {
	action topology.Action
	kind   topology.ResourceKind
	name   string
}

// permitCache caches the permissions granted to a connection's user, because each check in the
// topology runs a regular expression. The cache is dropped when users, permissions or vhosts
// change. Owned by the connection's reader goroutine.
type permitCache struct {
	version uint64
	granted map[permit]struct{}
}

// checkAccess returns nil if the connection's user has the permission, and error 403 otherwise.
func (c *Connection) checkAccess(s *topology.State, action topology.Action, kind topology.ResourceKind, name string) *amqp.Error {
	if c.grants != nil {
		return c.checkOwnRight(login.Question{Action: action, Kind: kind, Name: name})
	}
	cache := &c.permits
	if version := s.AccessVersion(); version != cache.version || len(cache.granted) >= maxPermits {
		*cache = permitCache{version: version}
	}
	p := permit{action, kind, name}
	if _, ok := cache.granted[p]; ok {
		return nil
	}
	if refusal := s.CheckAccess(c.user, c.vhost, action, kind, name); refusal != nil {
		return refusal
	}
	if cache.granted == nil {
		cache.granted = make(map[permit]struct{})
	}
	cache.granted[p] = struct{}{}
	return nil
}

// checkTopics returns error 403 unless the user may use the routing keys with the exchange, which may be nil.
func (c *Connection) checkTopics(s *topology.State, action topology.Action, x *topology.Exchange, key string, more ...string) *amqp.Error {
	if c.grants == nil {
		return s.CheckClientTopics(c.user, c.clientID, action, x, key, more...)
	}
	if x == nil || x.EffectiveKind() != "topic" {
		return nil
	}
	for _, key := range append([]string{key}, more...) {
		if refusal := c.checkOwnRight(login.Question{Action: action, Kind: topology.ExchangeKind, Name: x.Name, Topic: true, Key: key, Client: c.clientID}); refusal != nil {
			return refusal
		}
	}
	return nil
}

// firstRefusal runs checks in order, under the topology's lock, and returns the first error. A nil
// *amqp.Error becomes a nil error. If a check needs a remote backend's answer, firstRefusal waits for
// that answer without the lock, and runs all checks again. Only the reader may call it.
func (c *Connection) firstRefusal(checks ...func(*topology.State) *amqp.Error) error {
	for c.ageGrants(); ; {
		var refusal *amqp.Error
		c.service.metadata.View(func(s *topology.State) {
			for _, check := range checks {
				if refusal = check(s); refusal != nil {
					return
				}
			}
		})
		if refusal == nil {
			return nil
		}
		if refusal == errMustAsk {
			refusal = c.askBackend()
		}
		if refusal != nil {
			return refusal
		}
	}
}

// May returns nil if the user has the given rights on a queue, which need not exist.
func (c *Connection) May(queue string, actions ...topology.Action) error {
	for _, action := range actions {
		if err := c.firstRefusal(c.may(action, topology.QueueKind, queue)); err != nil {
			return err
		}
	}
	return nil
}

// MayBind returns nil if the exchange exists, and the user may bind from it with the given key.
func (c *Connection) MayBind(exchange, key string) error {
	return c.firstRefusal(c.may(topology.Read, topology.ExchangeKind, exchange), func(s *topology.State) *amqp.Error {
		x := s.Exchange(c.vhost, exchange)
		if x == nil {
			return topology.NoSuchExchange(c.vhost, exchange)
		}
		return c.checkTopics(s, topology.Read, x, key)
	})
}

// may returns a function that checks whether the user has a permission.
func (c *Connection) may(action topology.Action, kind topology.ResourceKind, name string) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error { return c.checkAccess(s, action, kind, name) }
}

// always returns a check with a fixed result.
func always(refusal *amqp.Error) func(*topology.State) *amqp.Error {
	return func(*topology.State) *amqp.Error { return refusal }
}

// mayDeadLetter returns the check for a new queue with a dead-letter exchange. As in RabbitMQ, the
// user needs read permission on the queue and write permission on the exchange.
func (c *Connection) mayDeadLetter(q *topology.Queue) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error {
		exchange, ok := q.Arguments["x-dead-letter-exchange"].(string)
		if !ok {
			return nil
		}
		if refusal := c.checkAccess(s, topology.Read, topology.QueueKind, q.Name); refusal != nil {
			return refusal
		}
		return c.checkAccess(s, topology.Write, topology.ExchangeKind, exchange)
	}
}
