package mqttserver

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// No queue holds the retained messages with which a subscription begins. A client whose persistent session goes on
// doesn't subscribe again, so it would never get those that it has missed. Therefore the session notes that a
// subscription owes retained messages of QoS 1 or 2, until the client has acknowledged all. The next connection sends
// them again, as another SUBSCRIBE would.

// owedRetained keeps those notes for one connection. The reader owns it.
type owedRetained struct {
	conn  *connection
	isAny bool // one of the subscriptions owes retained messages
}

// note marks a subscription if the client must acknowledge one of its retained messages. The next commit saves that.
func (r *owedRetained) note(s *subscription, retained []outgoing) {
	c := r.conn
	if !c.persistent || !slices.ContainsFunc(retained, func(o outgoing) bool { return o.qos > 0 }) {
		return
	}
	c.server.Store.View(func(t *topology.State) { s.owesRetained = t.FormatLevel() >= topology.OwedRetainedLevel })
	if s.owesRetained {
		r.isAny = true
		c.batch.parts |= mqttstate.SubscriptionsPart
	}
}

// messages returns the retained messages that a resumed session owes its client.
func (r *owedRetained) messages() (retained []outgoing) {
	c := r.conn
	for _, s := range base.InKeyOrder(c.subscriptions) {
		if s.owesRetained {
			r.isAny = true
			retained = c.appendRetained(retained, s)
		}
	}
	return retained
}

// settle removes the marks once the client has all retained messages. The next commit saves that.
func (r *owedRetained) settle() {
	c := r.conn
	if !r.isAny || c.sender.hasRetained() {
		return
	}
	r.isAny = false
	for _, s := range c.subscriptions {
		s.owesRetained = false
	}
	c.batch.parts |= mqttstate.SubscriptionsPart
}

// hasRetained reports whether the client may still lack a retained message. REQUIRES: the session is persistent, so only
// retained messages come from no queue.
func (s *sender) hasRetained() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isUnacknowledged := func(f *flight) bool { return f.step < awaitsComp && len(f.sources) == 0 && !f.isOrphan }
	return s.mu.paused || s.mu.closed || s.mu.retainedBytes > 0 || slices.ContainsFunc(s.mu.list, isUnacknowledged)
}
