package amqp091

import (
	"cmp"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file finds unroutable publishes, and messages that return to their queue again and again.
// Connections note such incidents without reading the clock. Server.ClientCases adds the time.

const (
	// maxCases limits the cases of each reason that a broker keeps.
	maxCases = 1000
	// An incident is reported until it has not recurred for twice its last interval, within these bounds.
	shortestQuiet, longestQuiet = time.Minute, 10 * time.Minute
	// A queue has a redelivery loop if a message has returned manyReturns times, and is still being
	// delivered loopTime later. So a message that quickly reaches its delivery limit is no loop.
	manyReturns = 5
	loopTime    = 8 * time.Second // two looks, even if their times vary
	// witnessTime is how long the broker waits for a message to return, before it follows another one.
	witnessTime = time.Minute
)

// recurrence records when the looks found an incident.
type recurrence struct {
	first, last time.Time
	interval    time.Duration // between the last two times
}

func (r *recurrence) add(now time.Time) {
	if r.first.IsZero() {
		r.first, r.last = now, now
	}
	r.interval, r.last = now.Sub(r.last), now
}

// goesOn reports whether the incident is recent enough to be reported.
func (r *recurrence) goesOn(now time.Time) bool {
	return now.Sub(r.last) < max(shortestQuiet, 2*r.interval)
}

func (r *recurrence) isForgotten(now time.Time) bool { return now.Sub(r.last) >= longestQuiet }

// unrouted is the record of an exchange's unroutable publishes.
type unrouted struct {
	recurrence
	latest apitypes.Case
}

// loop is the record of a queue's deliveries that have returned many times. It follows one of these
// messages, the witness.
type loop struct {
	recurrence
	latest       apitypes.Case
	witness      entry.MessageID
	witnessSince time.Time // when a look first found the witness
	// These fields say what was delivered since the last look: any such message, and the witness.
	delivered, witnessed bool
	proven               bool
}

// incidents holds a broker's recent incidents. The zero value is ready for use.
type incidents struct {
	mu struct {
		sync.Mutex
		unrouted map[*exchangeCounts]*unrouted
		loops    map[entry.QueueID]*loop
	}
}

// noteUnroutable counts a publish that reached no queue. Only the exchange's first such publish after
// each look takes a lock.
func (ch *channel) noteUnroutable(r *route) {
	c := ch.conn
	if r.counts == nil || c.session.can.link || isReplyQueue(string(r.key)) || r.counts.unrouted.Add(1) > 1 {
		return
	}
	exchange, key, details := string(r.exchange), string(r.key), ch.details()
	c.server.incidents.addUnroutable(r.counts, apitypes.Case{Vhost: c.vhost, Exchange: &exchange, RoutingKey: &key, Channel: &details})
}

func (in *incidents) addUnroutable(of *exchangeCounts, latest apitypes.Case) {
	in.mu.Lock()
	defer in.mu.Unlock()
	u := in.mu.unrouted[of]
	if u == nil {
		if len(in.mu.unrouted) >= maxCases {
			of.unrouted.Store(0) // The next publish tries again.
			return
		}
		if in.mu.unrouted == nil {
			in.mu.unrouted = make(map[*exchangeCounts]*unrouted)
		}
		u = &unrouted{}
		in.mu.unrouted[of] = u
	}
	latest.Messages = u.latest.Messages
	u.latest = latest
}

// noteRedelivery notes a redelivered message, if it has returned many times.
func (s *Server) noteRedelivery(d *delivery) {
	to, returns := d.to, max(d.deliveries, uint32(d.acquired))
	if returns < manyReturns || to.channel.conn.session.can.link {
		return
	}
	s.incidents.addReturned(to.queue.ID, d.message, func() apitypes.Case {
		details := to.channel.details()
		return apitypes.Case{Vhost: to.queue.Vhost, Queue: to.queue.Name, Channel: &details, ConsumerTag: to.tag, Returns: returns}
	})
}

// addReturned calls describe at most once between two looks.
func (in *incidents) addReturned(q entry.QueueID, message entry.MessageID, describe func() apitypes.Case) {
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.mu.loops[q]
	if l == nil {
		if len(in.mu.loops) >= maxCases {
			return
		}
		if in.mu.loops == nil {
			in.mu.loops = make(map[entry.QueueID]*loop)
		}
		l = &loop{witness: message}
		in.mu.loops[q] = l
	}
	if !l.delivered {
		l.latest, l.delivered = describe(), true
		if message != l.witness && l.last.Sub(l.witnessSince) >= witnessTime {
			l.witness, l.witnessSince = message, time.Time{}
		}
	}
	l.witnessed = l.witnessed || message == l.witness
}

// unroutable returns the exchanges that have recently had unroutable publishes.
func (in *incidents) unroutable(now time.Time) (cases []apitypes.Case) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for of, u := range in.mu.unrouted {
		if n := of.unrouted.Swap(0); n > 0 {
			u.add(now)
			u.latest.Messages += n
		}
		if u.isForgotten(now) {
			delete(in.mu.unrouted, of)
		} else if u.goesOn(now) {
			u.latest.Age = now.Sub(u.first).Milliseconds()
			cases = append(cases, u.latest)
		}
	}
	return cases
}

// loops returns the queues that have a redelivery loop.
func (in *incidents) loops(now time.Time) (cases []apitypes.Case) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for q, l := range in.mu.loops {
		if l.delivered {
			l.add(now)
		}
		if l.witnessed {
			l.witnessSince = cmp.Or(l.witnessSince, now)
			l.proven = l.proven || now.Sub(l.witnessSince) >= loopTime
		}
		l.delivered, l.witnessed, l.proven = false, false, l.proven && l.goesOn(now)
		if l.isForgotten(now) {
			delete(in.mu.loops, q)
		} else if l.proven {
			l.latest.Age = now.Sub(l.first).Milliseconds()
			cases = append(cases, l.latest)
		}
	}
	return cases
}

// ClientCases looks at this broker's clients, and returns the cases that need attention. One goroutine
// must call it every few seconds, because each call measures the time since the earlier calls. It takes
// O(channels) time, and at worst O(unacked deliveries) if consumers share a channel.
func (s *Server) ClientCases(now time.Time) apitypes.ClientCases {
	return apitypes.ClientCases{
		apitypes.ReasonStuckConsumers: s.stuckConsumers(now),
		apitypes.ReasonRedeliveryLoop: s.incidents.loops(now),
		apitypes.ReasonUnroutable:     s.incidents.unroutable(now),
	}
}
