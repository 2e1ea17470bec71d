package messaging

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file serves the users whose logins expire, or whose rights are not in the topology.

// grants holds what a remote backend has allowed a connection. Owned by the reader.
type grants struct {
	// given says for each granted right whether the answer is fresh. All answers age together, when
	// grants.until has passed. An old answer still holds while the backend is unavailable.
	given  map[login.Question]bool
	until  time.Time // zero while nothing is fresh
	wanted login.Question
	// These fields are shared with the goroutines of recheck.
	asking  atomic.Int64
	revoked atomic.Bool
}

// errMustAsk is returned by a check that needs a remote backend's answer to grants.wanted. The check runs
// under the topology's lock, so it can't wait.
var errMustAsk = new(amqp.Error)

// checkOwnRight is the check for a user with own rights. A backend may revoke the vhost and leave the
// rights on its resources, so each check needs both.
func (c *Connection) checkOwnRight(q login.Question) *amqp.Error {
	if enter := (login.Question{Vhost: c.vhost}); c.identity.Waits(enter) && !c.grants.given[enter] {
		c.grants.wanted = enter
		return errMustAsk
	}
	q.Vhost = c.vhost
	if !c.identity.Waits(q) {
		refusal, _ := c.identity.May(context.Background(), q)
		return refusal
	}
	if c.grants.given[q] {
		return nil
	}
	c.grants.wanted = q
	return errMustAsk
}

// askBackend gets the answer that a check has missed.
func (c *Connection) askBackend() (refusal *amqp.Error) {
	g := c.grants
	c.WaitFor(func() {
		if _, hadIt := g.given[g.wanted]; hadIt {
			refusal = g.recheck(c.identity, g.wanted)
		} else {
			refusal, _ = c.identity.May(context.Background(), g.wanted)
		}
	})
	if refusal != nil {
		delete(g.given, g.wanted)
		return refusal.AsAccessRefused() // As for an internal user, the loss of the vhost closes only the channel.
	}
	g.given[g.wanted] = true
	if g.until.IsZero() {
		g.until = time.Now().Add(c.identity.CacheTime())
	}
	return nil
}

// recheckTime is how long a client waits for the backend to confirm a right that it already had.
const recheckTime = 200 * time.Millisecond

// recheck asks for a right again. The client keeps the right unless the backend refuses it. A slow backend
// must not stall the client, so a late refusal takes effect through grants.revoked.
func (g *grants) recheck(id *login.Identity, q login.Question) *amqp.Error {
	if g.asking.Load() >= maxPermits { // The backend hangs, so another goroutine would only wait too.
		return nil
	}
	patience := recheckTime
	if g.asking.Add(1) > 1 { // The backend has been too slow already.
		patience = 0
	}
	waiting, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	answer := make(chan *amqp.Error)
	go func() { // It ends with the backend's request, and so with the broker.
		refusal, answered := id.May(context.Background(), q)
		g.asking.Add(-1)
		if !answered {
			refusal = nil
		}
		select {
		case answer <- refusal:
		case <-waiting.Done():
			g.revoked.CompareAndSwap(false, refusal != nil)
		}
	}()
	select {
	case refusal := <-answer:
		return refusal
	case <-waiting.Done():
		return nil
	}
}

// ageGrants makes the next operations ask the backend again, if its answers are old or too many.
func (c *Connection) ageGrants() {
	g := c.grants
	if g == nil {
		return
	}
	revoked := g.revoked.Load() && g.revoked.Swap(false)
	if revoked || len(g.given) >= maxPermits {
		// A full cache keeps the vhost, because an outage would otherwise stop every operation.
		maps.DeleteFunc(g.given, func(q login.Question, _ bool) bool { return revoked || q.Kind != "" })
	}
	if revoked || !g.until.IsZero() && time.Now().After(g.until) {
		g.until = time.Time{}
		for q := range g.given {
			g.given[q] = false
		}
		c.routes.dropSoon() // A route stands for the right to publish.
	}
}

// watchExpiry closes the connection when its login expires.
func (c *Connection) watchExpiry() {
	c.stopExpiry()
	if c.identity != nil && !c.identity.Expires.IsZero() {
		c.expiry = time.AfterFunc(time.Until(c.identity.Expires), func() { c.Fail(amqp.ConnectionForced("credential expired")) })
	}
}

func (c *Connection) stopExpiry() {
	if c.expiry != nil {
		c.expiry.Stop()
	}
}

// Renew replaces the token with which the client has logged in. It closes the channels that consume
// from queues that the new token may not read. After an error, the connection must fail. Renew does
// nothing for a client that has logged in without a token.
func (c *Connection) Renew(token string) (refusal *amqp.Error) {
	if c.identity == nil {
		return nil
	}
	var next *login.Identity
	var err error
	c.WaitFor(func() { next, err = c.identity.Renew(context.Background(), token) })
	switch {
	case next == c.identity:
		return nil
	case errors.Is(err, login.ErrUnavailable):
		return amqp.InternalError("the new secret was not checked: the identity provider is unavailable")
	case err != nil:
		c.log.Warn("new token refused", "user", c.user, "err", err)
		return amqp.NotAllowed("New secret was refused by one of the backends")
	}
	c.identity = next
	c.watchExpiry()
	c.WaitFor(func() { refusal = c.checkVhost() })
	if refusal != nil {
		return refusal
	}
	c.routes.dropSoon()
	if c.grants != nil {
		clear(c.grants.given)
	}
	c.recheckConsumers()
	return nil
}

func (c *Connection) recheckConsumers() {
	for _, ch := range c.allChannels() {
		ch.Await() // A consumer may be starting.
	}
	c.outbox.mu.Lock()
	consumers := slices.Collect(maps.Values(c.consumers))
	c.outbox.mu.Unlock()
	for _, s := range consumers {
		if isReplyQueue(s.queue.Name) {
			continue
		}
		if refusal, is := errors.AsType[*amqp.Error](c.firstRefusal(c.may(topology.Read, topology.QueueKind, s.queue.Name))); is {
			s.channel.Fail(refusal)
		}
	}
}
