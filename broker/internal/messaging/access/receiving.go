package access

import (
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A delivery runs no check. Instead, a client that receives messages is checked again when its rights may have
// changed. The topology announces such a change. A remote backend doesn't, so it is asked at intervals.

// The interval is recheckFactor times the backend's cache time, so a minute by default. A shorter one would let many
// idle subscribers overload the backend.
const (
	recheckFactor   = 4
	shortestRecheck = time.Second
)

// Supervisor makes the reader check the client's consumers again. RecheckSoon must be safe from any goroutine.
type Supervisor interface{ RecheckSoon() }

// Watch says that the client receives messages, or is about to. Call it before the check of the right to read, so
// that no change falls between the two. With a remote backend, it also schedules the next check.
func (a *Checker) Watch() {
	a.isWatched.Store(true)
	hasRemoteRights := a.grants != nil && a.identity.Step.Authz != loginconf.OAuth
	if !hasRemoteRights || time.Now().Before(a.recheckAt) {
		return
	}
	interval := max(recheckFactor*a.identity.CacheTime(), shortestRecheck)
	a.recheckAt = time.Now().Add(interval)
	a.recheck = time.AfterFunc(interval, a.Supervisor.RecheckSoon)
}

// IsWatched reports whether Watch was ever called. Safe from any goroutine.
func (a *Checker) IsWatched() bool { return a.isWatched.Load() }

// StopWatching cancels the check that Watch has scheduled.
func (a *Checker) StopWatching() {
	if a.recheck != nil {
		a.recheck.Stop()
	}
}

// RevokedQueue returns error 403 if the user may no longer consume from a queue.
func (a *Checker) RevokedQueue(name string) *amqp.Error {
	return a.revoked(a.Needs(users.Read, topology.QueueKind, name))
}

// RevokedBinding returns error 403 if the user may no longer bind from an exchange with the given key.
func (a *Checker) RevokedBinding(exchange, key string) *amqp.Error {
	return a.revoked(a.Needs(users.Read, topology.ExchangeKind, exchange), func(s *topology.State) *amqp.Error {
		return a.CheckTopics(s, users.Read, s.Exchange(a.Vhost, exchange), key)
	})
}

// revoked returns the first refusal of the checks. An unavailable backend revokes nothing.
func (a *Checker) revoked(checks ...func(*topology.State) *amqp.Error) *amqp.Error {
	a.Watch()
	refusal, isRefused := errors.AsType[*amqp.Error](a.FirstLocalRefusal(checks...))
	if !isRefused || refusal.Temporary {
		return nil
	}
	return refusal
}
