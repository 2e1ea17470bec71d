package bus

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// checkEvery is the mean time between a connection's checks of its routes. The times are random, so the
// routes of the classes come back one by one.
const checkEvery = 100 * time.Millisecond

// conn is the connection of one class in one process.
type conn struct {
	backbone.Subscriber
	bus     *Bus
	process *world.Process

	// These belong to the process's bubble.
	wake, stop, done chan struct{}

	// Bus.mu guards these.
	isMember bool // it gets routes to all members of its class
	closed   bool
	routes   []*route
	inbox    []func() // calls of the Subscriber that are due
}

func (a access) newConn(s backbone.Subscriber) *conn {
	return &conn{
		Subscriber: s, bus: a.bus, process: a.process,
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
}

// Publish implements backbone.BusConn.
func (c *conn) Publish(subject, reply string, frame []byte) {
	c.bus.mu.Lock()
	defer c.bus.mu.Unlock()
	reached := false
	for _, r := range c.routes {
		if matches(r.to.Subject, subject) {
			r.count(frame)
			r.show(frame)
			own := bytes.Clone(frame)
			r.sendBytes(len(own), func() { r.to.Receive(own) })
			reached = true
		}
		if r.to.RequestSubject == subject {
			own := bytes.Clone(frame)
			r.send(func() { r.to.Request(reply, own) })
			reached = true
		}
	}
	if !reached && reply != "" {
		c.enqueue(func() { c.NoResponders(reply) })
	}
}

// Close implements backbone.BusConn.
func (c *conn) Close() {
	close(c.stop)
	<-c.done
}

// run calls the Subscriber. A lane can't do that itself, because a backbone's handler may wait.
func (c *conn) run() {
	defer close(c.done)
	defer c.leave()
	check := time.NewTimer(checkEvery)
	defer check.Stop()
	var due []func()
	for {
		select {
		case <-c.wake:
			due = c.swapInbox(due[:0])
			for _, call := range due {
				call()
			}
			clear(due)
		case <-check.C:
			c.checkRoutes()
			check.Reset(checkEvery/2 + rand.N(checkEvery))
		case <-c.stop:
			return
		case <-c.process.Context().Done():
			return
		}
	}
}

func (c *conn) swapInbox(empty []func()) []func() {
	c.bus.mu.Lock()
	defer c.bus.mu.Unlock()
	due := c.inbox
	c.inbox = empty
	return due
}

// leave marks the connection as closed, and makes the other ends look at their routes.
func (c *conn) leave() {
	c.bus.mu.Lock()
	defer c.bus.mu.Unlock()
	c.closed = true
	c.inbox = nil
	c.bus.members = slices.DeleteFunc(c.bus.members, func(other *conn) bool { return other == c })
	for _, r := range slices.Clone(c.routes) {
		r.closeIfDrained()
	}
}

func (c *conn) checkRoutes() {
	c.bus.mu.Lock()
	defer c.bus.mu.Unlock()
	for _, r := range slices.Clone(c.routes) {
		r.back.closeIfDrained()
		r.closeIfStalled()
	}
	if c.isMember {
		c.openRoutes()
	}
}

// The methods below require Bus.mu.

// enqueue makes run call a function. REQUIRES: the caller is in the connection's bubble.
func (c *conn) enqueue(call func()) {
	if c.closed {
		return
	}
	c.inbox = append(c.inbox, call)
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// openRoutes makes the missing routes to the members that can be reached.
func (c *conn) openRoutes() {
	for _, other := range c.bus.members {
		if other == c || other.Class != c.Class {
			continue
		}
		if !slices.ContainsFunc(c.routes, func(r *route) bool { return r.to == other }) && c.reaches(other) {
			openRoute(c, other)
		}
	}
}

// reaches reports whether a handshake with another connection would succeed now.
func (c *conn) reaches(other *conn) bool {
	runs := func(p *world.Process) bool { return !p.Ended() && !p.Paused() }
	return runs(c.process) && runs(other.process) && !c.isCutFrom(other) && !other.isCutFrom(c)
}

// isCutFrom reports whether the direction to the other connection is cut.
func (c *conn) isCutFrom(other *conn) bool {
	return c.bus.world.IsCut(c.process.Host(), other.process.Host())
}

// matches reports whether a subject matches a pattern. As in NATS, "*" stands for one token, and a final ">"
// for one or more.
func matches(pattern, subject string) bool {
	for {
		want, patternRest, patternGoesOn := strings.Cut(pattern, ".")
		token, subjectRest, subjectGoesOn := strings.Cut(subject, ".")
		switch {
		case want == ">":
			return true
		case want != "*" && want != token:
			return false
		case !patternGoesOn || !subjectGoesOn:
			return patternGoesOn == subjectGoesOn
		}
		pattern, subject = patternRest, subjectRest
	}
}
