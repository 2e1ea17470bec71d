package mqttserver

import (
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// fanout passes the deliveries of a hub's queue to the subscriptions that match them. The hub's consumer calls Take for
// each delivery, and Flush after a run of them. Any goroutine may call add and remove.
type fanout struct {
	form  mqttstate.KeyForm // how topics become routing keys
	clock *clustertime.Clock

	// The consumer's goroutine owns these three fields, and each fanoutTarget.
	touched []*fanoutTarget // the targets that subscribe to the current message
	offered []*fanoutTarget // the targets that subscribe to any message since the last Flush
	passed  int             // the size of the messages that had a subscriber since the last Flush, in bytes

	mu struct {
		sync.RWMutex
		index index // finds the subscriptions that match a delivery
	}
}

// fanoutTarget is what a fanout keeps for one member of its hub.
type fanoutTarget struct {
	sender    *sender
	matched   []*subscription // the member's subscriptions that match the current message
	isOffered bool            // the target is listed in fanout.offered
}

// add starts passing messages to a subscription. REQUIRES: its connection is a member of the hub.
func (f *fanout) add(s *subscription) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.index.add(s)
}

// remove undoes add.
func (f *fanout) remove(s *subscription) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.index.remove(s)
}

// Take adds a delivery to the waiting messages of each member that subscribes to it. A member gets the message once,
// however many of its subscriptions match. The members begin to send at the next Flush.
func (f *fanout) Take(d *messaging.Delivery) {
	f.match(d)
	if len(f.touched) == 0 {
		return
	}
	m := messageOf(d, f.form)
	m.trustQueue(d, f.clock)
	f.offer(m)
	f.passed += outgoingSize + len(m.payload)
	if f.passed >= messaging.MaxWrite {
		f.Flush()
	}
}

// match collects a delivery's subscriptions by target, and lists those targets in touched.
func (f *fanout) match(d *messaging.Delivery) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	f.mu.index.visit(d, f.form, func(s *subscription) {
		t := &s.conn.member.target
		t.matched = append(t.matched, s)
		if len(t.matched) == 1 {
			f.touched = append(f.touched, t)
		}
	})
}

// offer gives one copy of a message to each target that match has listed, and clears the results of match.
func (f *fanout) offer(m *message) {
	for _, t := range f.touched {
		if o, wanted := outgoingFor(m, t.matched); wanted {
			t.sender.offer(o)
		}
		if !t.isOffered {
			t.isOffered = true
			f.offered = append(f.offered, t)
		}
		t.matched = t.matched[:0]
	}
	clear(f.touched)
	f.touched = f.touched[:0]
}

// Flush lets the members send the messages that Take has given them. Take leaves that to Flush, so that each member
// needs only one write to its socket for many messages.
func (f *fanout) Flush() {
	for _, t := range f.offered {
		t.isOffered = false
		t.sender.sendOffered()
	}
	clear(f.offered)
	f.offered = f.offered[:0]
	f.passed = 0
}
