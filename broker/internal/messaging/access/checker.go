package access

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// maxPermits bounds a connection's permission cache.
const maxPermits = 1024

// permit is a permission that the user was found to have for one resource.
type permit struct {
	action users.Action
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

// dropIfOutdated empties the cache if it is full, or if the topology's AccessVersion has changed.
func (c *permitCache) dropIfOutdated(version uint64) {
	if version != c.version || len(c.granted) >= maxPermits {
		*c = permitCache{version: version}
	}
}

func (c *permitCache) add(p permit) {
	if c.granted == nil {
		c.granted = make(map[permit]struct{})
	}
	c.granted[p] = struct{}{}
}

// Topology gives the users and their permissions.
type Topology interface {
	// View runs f under the topology's read lock.
	View(f func(*topology.State))
}

// Replica brings this broker's topology up to date. Its errors end the connection.
type Replica interface {
	// AwaitCurrent waits only on a sick broker. Changes at other brokers don't wait for such a broker.
	AwaitCurrent() *amqp.Error
	// AwaitRefresh waits on any broker of a cluster.
	AwaitRefresh() *amqp.Error
}

// Reader is the goroutine that reads a connection's input.
type Reader interface {
	// WaitFor calls f, which waits for a remote backend.
	WaitFor(f func())
}

// Connection is closed when its login expires. Fail must be safe from any goroutine.
type Connection interface{ Fail(*amqp.Error) }

// Checker owns a connection's login, and the cached answers about its user's rights. Set the exported fields, and then
// call SetIdentity. Only the reader may call the methods, unless they say otherwise.
//
// A user has "own rights" if its login backend decides what it may do. The fields identity and grants tell three kinds
// of user apart:
//
//	the login was checked by   its rights come from        identity   grants   permissions are cached in
//	the topology               the topology                nil        nil      permits
//	another backend            the topology                set        nil      permits
//	any backend                the login ("own rights")    set        set      grants
//
// A "check" is a function that gets the topology's state, and returns nil or a refusal. Needs, NeedsForDeadLetters and
// Always make checks, and FirstRefusal runs them. May, MayBind and MayConfigureExchange do both for common requests.
type Checker struct {
	Topology    Topology
	Reader      Reader
	Connection  Connection
	Supervisor  Supervisor
	Replica     Replica // nil if the topology is always current
	Log         *slog.Logger
	User, Vhost string
	ClientID    string // the id of an MQTT client, which topic permissions may name

	identity *login.Identity // nil for a user whom the topology alone knows
	grants   *grants         // nil unless the user has own rights; the pointer never changes
	permits  permitCache
	expiry   *time.Timer // nil if the login never expires
	changes  uint64      // see Version

	// See Watch.
	isWatched atomic.Bool
	recheck   *time.Timer
	recheckAt time.Time
}

// SetIdentity must be called before the other methods. The identity may be nil for one of the topology's users.
func (a *Checker) SetIdentity(id *login.Identity) {
	if id == nil || id.IsInternal() {
		return
	}
	a.identity = id
	if id.HasOwnRights() {
		// The login checks the right to the vhost with CheckVhost, so the cache starts with that right. It is old, so
		// the first check asks the backend again. But if the backend is unavailable then, the right still holds.
		useVhost := login.Question{Vhost: a.Vhost}
		a.grants = &grants{given: map[login.Question]freshness{useVhost: old}}
	}
}

// HasOwnRights reports whether the user's rights come from its login, not from the topology. Safe from any goroutine.
func (a *Checker) HasOwnRights() bool { return a.grants != nil }

// Version changes when the login's earlier answers no longer hold. The router checks the right to publish only when it
// computes a route, and then caches the route. So it must drop its cached routes when Version changes.
func (a *Checker) Version() uint64 { return a.changes }

// CheckVhost returns nil if the vhost exists and the user may use it. It may wait for a remote backend.
func (a *Checker) CheckVhost() (refusal *amqp.Error) {
	if a.grants == nil {
		a.Topology.View(func(s *topology.State) { refusal = s.CheckVhost(a.User, a.Vhost) })
		return refusal
	}
	// The user has own rights, so the topology only refuses a missing vhost. The login decides outside the lock.
	exists := false
	a.Topology.View(func(s *topology.State) {
		if _, exists = s.Vhost(a.Vhost); !exists {
			refusal = s.CheckVhost(a.User, a.Vhost)
		}
	})
	if exists {
		refusal, _ = a.identity.May(context.Background(), login.Question{Vhost: a.Vhost})
	}
	return refusal
}

// checkAccess returns nil if the connection's user has the permission, and error 403 otherwise. For a user with own
// rights, it may instead return errMustAsk: see FirstRefusal.
//
// For other users, it caches only granted permissions, so a refusal always comes from the topology.
func (a *Checker) checkAccess(s *topology.State, action users.Action, kind topology.ResourceKind, name string) *amqp.Error {
	if a.grants != nil {
		return a.grants.check(a.identity, a.Vhost, login.Question{Action: action, Kind: kind, Name: name})
	}
	a.permits.dropIfOutdated(s.AccessVersion())
	p := permit{action, kind, name}
	if _, ok := a.permits.granted[p]; ok {
		return nil
	}
	if refusal := s.CheckAccess(a.User, a.Vhost, action, kind, name); refusal != nil {
		return refusal
	}
	a.permits.add(p)
	return nil
}

// CheckTopics returns error 403 unless the user may use the routing keys with the exchange, which may be nil. Only a
// topic exchange restricts its keys. Like checkAccess, CheckTopics may return errMustAsk, which FirstRefusal handles.
func (a *Checker) CheckTopics(s *topology.State, action users.Action, x *topology.Exchange, key string, more ...string) *amqp.Error {
	if a.grants == nil {
		return s.CheckClientTopics(a.User, a.ClientID, action, x, key, more...)
	}
	if x == nil || x.EffectiveKind() != "topic" {
		return nil
	}
	for _, key := range append([]string{key}, more...) {
		q := login.Question{Action: action, Kind: topology.ExchangeKind, Name: x.Name, Topic: true, Key: key, Client: a.ClientID}
		if refusal := a.grants.check(a.identity, a.Vhost, q); refusal != nil {
			return refusal
		}
	}
	return nil
}

// FirstRefusal is like FirstLocalRefusal, but a sick broker first brings its topology up to date. Any other broker
// does so before it says that a queue or an exchange is missing, because that may be new.
func (a *Checker) FirstRefusal(checks ...func(*topology.State) *amqp.Error) error {
	if err := a.AwaitCurrent(); err != nil {
		return err
	}
	if err := a.FirstLocalRefusal(checks...); !IsMissing(err) {
		return err
	}
	if err := a.await(Replica.AwaitRefresh); err != nil {
		return err
	}
	return a.FirstLocalRefusal(checks...)
}

// IsMissing reports whether an error says that a queue or an exchange doesn't exist.
func IsMissing(err error) bool {
	kind := amqp.KindOf(err)
	return kind == amqp.KindNoQueue || kind == amqp.KindNoExchange
}

// AwaitCurrent brings a sick broker's topology up to date. Only the reader may call it.
func (a *Checker) AwaitCurrent() error { return a.await(Replica.AwaitCurrent) }

// await ends the connection if the wait fails, so that no caller can take the failure for the answer to its request.
func (a *Checker) await(wait func(Replica) *amqp.Error) error {
	if a.Replica == nil {
		return nil
	}
	if lags := wait(a.Replica); lags != nil {
		a.Connection.Fail(lags)
		return lags
	}
	return nil
}

// FirstLocalRefusal runs checks in order, under the topology's lock, and returns the first error. A nil
// *amqp.Error becomes a nil error. Only the reader may call it.
//
// A check can't wait for a remote backend under that lock. It records its question in grants.wanted, and returns
// errMustAsk. This method then asks the backend without the lock. A refusal ends the call. A permission is cached, and
// all checks run again, so a check may run several times.
//
// For example, take the first request of a user whose rights all come from a remote backend. If the request needs one
// permission, the loop has three rounds:
//
//  1. The check stops at the right to the vhost, which SetIdentity has marked as old. The backend confirms it.
//  2. The check stops at the permission. The backend grants it.
//  3. The check finds both answers in the cache, and passes.
func (a *Checker) FirstLocalRefusal(checks ...func(*topology.State) *amqp.Error) error {
	a.AgeGrants()
	for {
		switch refusal := a.runChecks(checks); refusal {
		case nil:
			return nil
		case errMustAsk:
			if refusal := a.askBackend(); refusal != nil {
				return refusal
			}
		default:
			return refusal
		}
	}
}

// runChecks runs the checks once, up to the first one that doesn't pass.
func (a *Checker) runChecks(checks []func(*topology.State) *amqp.Error) (refusal *amqp.Error) {
	a.Topology.View(func(s *topology.State) {
		for _, check := range checks {
			if refusal = check(s); refusal != nil {
				return
			}
		}
	})
	return refusal
}

// Needs returns a check for FirstRefusal, which refuses unless the user has a permission.
func (a *Checker) Needs(action users.Action, kind topology.ResourceKind, name string) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error { return a.checkAccess(s, action, kind, name) }
}

// Always returns a check with a fixed result.
func Always(refusal *amqp.Error) func(*topology.State) *amqp.Error {
	return func(*topology.State) *amqp.Error { return refusal }
}

// NeedsForDeadLetters returns the check for a new queue with a dead-letter exchange. As in RabbitMQ, the
// user needs read permission on the queue and write permission on the exchange.
func (a *Checker) NeedsForDeadLetters(q *topology.Queue) func(*topology.State) *amqp.Error {
	return func(s *topology.State) *amqp.Error {
		exchange, ok := q.Arguments["x-dead-letter-exchange"].(string)
		if !ok {
			return nil
		}
		if refusal := a.checkAccess(s, users.Read, topology.QueueKind, q.Name); refusal != nil {
			return refusal
		}
		return a.checkAccess(s, users.Write, topology.ExchangeKind, exchange)
	}
}

// IsImpersonator reports whether the user may set user_id to another user's name.
func (a *Checker) IsImpersonator() bool { return a.HasTag("impersonator") }

// HasTag reports whether the user has a tag now. REQUIRES: the topology's lock is not held.
func (a *Checker) HasTag(tag string) (yes bool) {
	if a.identity != nil {
		return slices.Contains(a.identity.Tags(), tag)
	}
	a.Topology.View(func(s *topology.State) {
		if u := s.Users().Actor(a.User); u != nil {
			yes = slices.Contains(u.Tags, tag)
		}
	})
	return yes
}

// askBackend asks the remote backend the question that the last check has recorded, and caches a permission.
func (a *Checker) askBackend() (refusal *amqp.Error) {
	a.Reader.WaitFor(func() { refusal = a.grants.ask(a.identity) })
	if refusal != nil {
		a.grants.deny()
		// The refusal of a vhost normally closes the connection. Error 403 closes only the channel, which is also what
		// happens when a user of the topology loses its rights.
		return refusal.AsAccessRefused()
	}
	a.grants.allow(a.identity)
	return nil
}

// AgeGrants makes the next operations ask the backend again, if its answers are old or too many. FirstRefusal calls it.
// So does the router, because a publish with a cached route runs no check.
func (a *Checker) AgeGrants() {
	if a.grants == nil {
		return
	}
	aged := a.grants.age()
	if aged {
		a.changes++
	}
}

// May returns nil if the user has the given rights on a queue, which need not exist.
func (a *Checker) May(queue string, actions ...users.Action) error {
	for _, action := range actions {
		if err := a.FirstRefusal(a.Needs(action, topology.QueueKind, queue)); err != nil {
			return err
		}
	}
	return nil
}

// MayBind returns nil if the exchange exists, and the user may bind from it with the given key.
func (a *Checker) MayBind(exchange, key string) error {
	return a.FirstRefusal(a.Needs(users.Read, topology.ExchangeKind, exchange), func(s *topology.State) *amqp.Error {
		x := s.Exchange(a.Vhost, exchange)
		if x == nil {
			return topology.NoSuchExchange(a.Vhost, exchange)
		}
		return a.CheckTopics(s, users.Read, x, key)
	})
}

// MayConfigureExchange returns nil if the user may declare and delete an exchange.
func (a *Checker) MayConfigureExchange(name string) error {
	return a.FirstRefusal(a.Needs(users.Configure, topology.ExchangeKind, name))
}
