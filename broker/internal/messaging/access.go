package messaging

import (
	"context"
	"errors"
	"slices"
	"time"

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

// access decides what a connection's user may do. It asks the topology, or for a user with own rights the login's
// backend. It also ends the connection when the login expires. The reader owns it.
type access struct {
	service   *Service
	client    *clientInfo
	life      *lifecycle
	submitter *submitter // flushes before each wait for a backend

	identity *login.Identity // nil for a user whom the topology alone knows
	grants   *grants         // nil unless the user has own rights; the pointer never changes
	permits  permitCache
	expiry   *time.Timer // nil if the login never expires
	changes  uint64      // see version
}

// setIdentity must be called before the other methods. The identity may be nil.
func (a *access) setIdentity(id *login.Identity) {
	if id == nil || id.IsInternal() {
		return
	}
	a.identity = id
	if id.HasOwnRights() {
		a.grants = &grants{given: map[login.Question]bool{{Vhost: a.client.vhost}: false}} // Connect checks the vhost.
	}
}

// hasOwnRights reports whether the user's rights come from its login, not from the topology. Safe from any goroutine.
func (a *access) hasOwnRights() bool { return a.grants != nil }

// version changes when the login's earlier answers no longer hold. A cached route stands for the right to
// publish, so the router then drops its routes.
func (a *access) version() uint64 { return a.changes }

// checkVhost may wait for a remote backend.
func (a *access) checkVhost() (refusal *amqp.Error) {
	exists := false
	a.service.metadata.View(func(s *topology.State) {
		if _, exists = s.Vhost(a.client.vhost); !exists || a.grants == nil {
			refusal = s.CheckVhost(a.client.user, a.client.vhost)
		}
	})
	if exists && a.grants != nil {
		refusal, _ = a.identity.May(context.Background(), login.Question{Vhost: a.client.vhost})
	}
	return refusal
}

// checkAccess returns nil if the connection's user has the permission, and error 403 otherwise.
func (a *access) checkAccess(s *topology.State, action topology.Action, kind topology.ResourceKind, name string) *amqp.Error {
	if a.grants != nil {
		return a.grants.check(a.identity, a.client.vhost, login.Question{Action: action, Kind: kind, Name: name})
	}
	cache := &a.permits
	if version := s.AccessVersion(); version != cache.version || len(cache.granted) >= maxPermits {
		*cache = permitCache{version: version}
	}
	p := permit{action, kind, name}
	if _, ok := cache.granted[p]; ok {
		return nil
	}
	if refusal := s.CheckAccess(a.client.user, a.client.vhost, action, kind, name); refusal != nil {
		return refusal
	}
	if cache.granted == nil {
		cache.granted = make(map[permit]struct{})
	}
	cache.granted[p] = struct{}{}
	return nil
}

// checkTopics returns error 403 unless the user may use the routing keys with the exchange, which may be nil.
func (a *access) checkTopics(s *topology.State, action topology.Action, x *topology.Exchange, key string, more ...string) *amqp.Error {
	if a.grants == nil {
		return s.CheckClientTopics(a.client.user, a.client.clientID, action, x, key, more...)
	}
	if x == nil || x.EffectiveKind() != "topic" {
		return nil
	}
	for _, key := range append([]string{key}, more...) {
		q := login.Question{Action: action, Kind: topology.ExchangeKind, Name: x.Name, Topic: true, Key: key, Client: a.client.clientID}
		if refusal := a.grants.check(a.identity, a.client.vhost, q); refusal != nil {
			return refusal
		}
	}
	return nil
}

// firstRefusal runs checks in order, under the topology's lock, and returns the first error. A nil
// *amqp.Error becomes a nil error. If a check needs a remote backend's answer, firstRefusal waits for
// that answer without the lock, and runs all checks again. Only the reader may call it.
func (a *access) firstRefusal(checks ...func(*topology.State) *amqp.Error) error {
	a.ageGrants()
	for {
		var refusal *amqp.Error
		a.service.metadata.View(func(s *topology.State) {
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
			refusal = a.askBackend()
		}
		if refusal != nil {
			return refusal
		}
	}
}

// may returns a function that checks whether the user has a permission.
func (a *access) may(action topology.Action, kind topology.ResourceKind, name string) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error { return a.checkAccess(s, action, kind, name) }
}

// always returns a check with a fixed result.
func always(refusal *amqp.Error) func(*topology.State) *amqp.Error {
	return func(*topology.State) *amqp.Error { return refusal }
}

// mayDeadLetter returns the check for a new queue with a dead-letter exchange. As in RabbitMQ, the
// user needs read permission on the queue and write permission on the exchange.
func (a *access) mayDeadLetter(q *topology.Queue) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error {
		exchange, ok := q.Arguments["x-dead-letter-exchange"].(string)
		if !ok {
			return nil
		}
		if refusal := a.checkAccess(s, topology.Read, topology.QueueKind, q.Name); refusal != nil {
			return refusal
		}
		return a.checkAccess(s, topology.Write, topology.ExchangeKind, exchange)
	}
}

// isImpersonator reports whether the user may set user_id to another user's name.
func (a *access) isImpersonator() (yes bool) {
	if a.identity != nil {
		return slices.Contains(a.identity.Tags(), "impersonator")
	}
	a.service.metadata.View(func(s *topology.State) {
		if u := s.Actor(a.client.user); u != nil {
			yes = slices.Contains(u.Tags, "impersonator")
		}
	})
	return yes
}

// askBackend gets the answer that a check has missed.
func (a *access) askBackend() (refusal *amqp.Error) {
	a.submitter.waitFor(func() { refusal = a.grants.ask(a.identity) })
	if refusal != nil {
		a.grants.deny()
		return refusal.AsAccessRefused() // As for an internal user, the loss of the vhost closes only the channel.
	}
	a.grants.allow(a.identity)
	return nil
}

// ageGrants makes the next operations ask the backend again, if its answers are old or too many.
func (a *access) ageGrants() {
	if a.grants == nil {
		return
	}
	aged := a.grants.age()
	if aged {
		a.changes++
	}
}

// watchExpiry closes the connection when its login expires.
func (a *access) watchExpiry() {
	a.stopExpiry()
	if a.identity != nil && !a.identity.Expires.IsZero() {
		a.expiry = time.AfterFunc(time.Until(a.identity.Expires), func() { a.life.fail(amqp.ConnectionForced("credential expired")) })
	}
}

func (a *access) stopExpiry() {
	if a.expiry != nil {
		a.expiry.Stop()
	}
}

// renew replaces the login's token, and reports whether the user has a new identity that may use the vhost.
func (a *access) renew(token string) (renewed bool, refusal *amqp.Error) {
	if a.identity == nil {
		return false, nil
	}
	var next *login.Identity
	var err error
	a.submitter.waitFor(func() { next, err = a.identity.Renew(context.Background(), token) })
	switch {
	case next == a.identity:
		return false, nil
	case errors.Is(err, login.ErrUnavailable):
		return false, amqp.InternalError("the new secret was not checked: the identity provider is unavailable")
	case err != nil:
		a.client.log.Warn("new token refused", "user", a.client.user, "err", err)
		return false, amqp.NotAllowed("New secret was refused by one of the backends")
	}
	a.identity = next
	a.watchExpiry()
	a.submitter.waitFor(func() { refusal = a.checkVhost() })
	if refusal != nil {
		return false, refusal
	}
	a.changes++
	if a.grants != nil {
		a.grants.forget()
	}
	return true, nil
}
