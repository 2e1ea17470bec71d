package traces

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// queuePrefix starts the names of the streams that keep traces. Their messages are never traced, and neither
// are the firehose's copies.
const queuePrefix = "amq.mirrormq.trace"

// Sink receives the steps of one trace. Its methods run on many goroutines at once, in the path of messages and
// under its locks. So they must not block, and must not call the broker. Calls may still come after Tap.Replace.
type Sink interface {
	// Take may keep the step. If it has no room, it drops the step and counts it.
	Take(Step)
	// Missed says that up to n steps are lacking, because the broker could not examine or remember their messages.
	Missed(n uint64)
	// LostLead says that steps may be lacking: see Tap.LostLead.
	LostLead()
}

// Watch is an active trace.
type Watch struct {
	Filter Filter
	Sink   Sink
}

// Tap holds a broker's active traces. The zero value has none. Its methods are safe from any goroutine.
type Tap struct {
	// Set these fields before the first use.
	Broker string
	Now    func() time.Time

	scopes     atomic.Pointer[map[string]*Scope] // by vhost; nil while nothing is traced
	remembered atomic.Int64                      // see Traced.Remember
	mu         struct {
		sync.Mutex
		watches   []Watch
		firehoses []string
	}
}

// Replace makes these the only active traces. It keeps the slice.
func (t *Tap) Replace(watches []Watch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.watches = watches
	t.rebuild()
}

// SetFirehoses names all vhosts whose firehose is on. It keeps the slice.
func (t *Tap) SetFirehoses(vhosts []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.firehoses = vhosts
	t.rebuild()
}

// REQUIRES: t.mu is held.
func (t *Tap) rebuild() {
	if len(t.mu.watches)+len(t.mu.firehoses) == 0 {
		t.scopes.Store(nil)
		return
	}
	scopes := make(map[string]*Scope)
	for _, vhost := range t.mu.firehoses {
		scopes[vhost] = &Scope{tap: t, firehose: true}
	}
	for _, w := range t.mu.watches {
		s := scopes[w.Filter.Vhost]
		if s == nil {
			s = &Scope{tap: t}
			scopes[w.Filter.Vhost] = s
		}
		s.watches = append(s.watches, w)
	}
	t.scopes.Store(&scopes)
}

// LostLead tells all traces that this broker has stopped leading a queue group. No broker applies its last entries
// as their leader, so none reports the messages that they discard.
func (t *Tap) LostLead() {
	if !t.IsOn() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, w := range t.mu.watches {
		w.Sink.LostLead()
	}
}

// IsOn reports whether any vhost has a trace or a firehose. A nil Tap is off.
func (t *Tap) IsOn() bool { return t != nil && t.scopes.Load() != nil }

// Of returns a vhost's scope, or nil if nothing is traced there.
func (t *Tap) Of(vhost string) *Scope {
	if t == nil {
		return nil
	}
	if scopes := t.scopes.Load(); scopes != nil {
		return (*scopes)[vhost]
	}
	return nil
}

// OfQueue is like Of, but returns nil for a queue that keeps traces.
func (t *Tap) OfQueue(vhost, queue string) *Scope {
	if strings.HasPrefix(queue, queuePrefix) {
		return nil
	}
	return t.Of(vhost)
}

// Scope holds the traces of one vhost, and never changes. A nil Scope has none.
type Scope struct {
	tap      *Tap
	watches  []Watch
	firehose bool
}

// HasFirehose reports whether the vhost's firehose is on.
func (s *Scope) HasFirehose() bool { return s != nil && s.firehose }

// HasWatches reports whether a message can match.
func (s *Scope) HasWatches() bool { return s != nil && len(s.watches) > 0 }

// Missed tells all traces that n messages were not examined. REQUIRES: s is not nil.
func (s *Scope) Missed(n uint64) {
	for _, w := range s.watches {
		w.Sink.Missed(n)
	}
}

// Match returns nil, and allocates nothing, if no trace follows the message. It keeps no part of m.
func (s *Scope) Match(m *Message) *Traced {
	if s == nil {
		return nil
	}
	var matched []*Watch
	for i := range s.watches {
		if w := &s.watches[i]; w.Filter.matches(m) {
			matched = append(matched, w)
		}
	}
	if matched == nil || m.IsOfFirehose() {
		return nil
	}
	return newTraced(s.tap, matched, m)
}
