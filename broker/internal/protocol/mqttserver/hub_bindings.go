package mqttserver

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// exactBindings bounds the bindings of a hub's queue, however many clients the hub has. The more bindings the hub has,
// the wider is the key that it binds for a new pattern. For the pattern "home.*.light":
//
//	bindings so far   key
//	0 to 499          "home.*.light"
//	500 to 999        "home.#"
//	1000 or more      "#"
//
// If the key of an earlier row is among the hub's bindings already, the subscription shares that binding instead. A
// wider binding only brings surplus messages, which the hub drops because no subscription matches them.
const exactBindings = 500

// hubBindings binds a hub's queue for the subscriptions of its members. It is safe for concurrent use.
type hubBindings struct {
	server       *Server
	vhost, queue string
	mu           struct {
		sync.Mutex
		byKey map[string]*hubBinding
		of    map[*subscription]*hubBinding // the binding that each subscription uses
	}
}

// hubBinding is a binding of a hub's queue, which several subscriptions may share. A change of the topology takes too
// long to hold the mutex of hubBindings, so subscribing and unsubscribing each have two steps:
//
//	              under that mutex       then, under "changing"
//	subscribe     acquire raises users   bind binds, unless isBound is set
//	unsubscribe   release lowers users   unbind unbinds, if users is 0
//
// A new subscription may raise users while unbind waits for the topology. So unbind checks users a second time, and
// keeps the binding listed if it is in use. The new subscription gets "changing" next, and binds again.
type hubBinding struct {
	key      string
	users    int            // how many subscriptions use it; guarded by the mutex of hubBindings
	changing longlock.Mutex // held while the topology changes, so that a bind and an unbind keep their order
	isBound  bool           // guarded by changing
}

func newHubBindings(s *Server, vhost, queue string) *hubBindings {
	bs := &hubBindings{server: s, vhost: vhost, queue: queue}
	bs.mu.byKey = map[string]*hubBinding{}
	bs.mu.of = map[*subscription]*hubBinding{}
	return bs
}

// acquire returns the binding that serves a subscription from now on. It may be unbound yet.
func (bs *hubBindings) acquire(s *subscription) *hubBinding {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	key := bs.keyFor(s.key)
	b := bs.mu.byKey[key]
	if b == nil {
		b = &hubBinding{key: key}
		bs.mu.byKey[key] = b
	}
	b.users++
	bs.mu.of[s] = b
	return b
}

// keyFor returns the key of the binding that serves a pattern: see exactBindings. REQUIRES: mu held.
func (bs *hubBindings) keyFor(pattern string) string {
	bindings := bs.mu.byKey
	if bindings[pattern] != nil || len(bindings) < exactBindings {
		return pattern
	}
	firstWord, _, _ := strings.Cut(pattern, ".")
	wider := firstWord + ".#"
	if bindings[wider] == nil && len(bindings) >= 2*exactBindings {
		return "#"
	}
	if len(wider) > maxKey {
		return pattern
	}
	return wider
}

// bind adds a binding to the topology, unless it is there. It returns once all brokers route by the binding.
func (bs *hubBindings) bind(ctx context.Context, b *hubBinding) error {
	b.changing.Lock()
	defer b.changing.Unlock()
	if b.isBound {
		return nil
	}
	err := bs.change(ctx, topology.AppendBind, b)
	b.isBound = err == nil
	return err
}

// release undoes acquire. It returns the binding if no subscription uses it any more. wasAcquired is false for an
// unknown subscription.
func (bs *hubBindings) release(s *subscription) (unused *hubBinding, wasAcquired bool) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b := bs.mu.of[s]
	if b == nil {
		return nil, false
	}
	delete(bs.mu.of, s)
	b.users--
	if b.users > 0 {
		return nil, true
	}
	return b, true
}

// unbind removes the bindings from the topology and from the list, except those that a subscription uses again.
// After a failure it removes the rest only from the list, because each further attempt would wait for the cluster,
// and could hold up the broker's stop. A binding that stays in the topology does no harm: the hub drops its messages.
func (bs *hubBindings) unbind(ctx context.Context, bindings ...*hubBinding) {
	var err error
	for _, b := range bindings {
		if b == nil {
			continue
		}
		b.changing.Lock()
		if bs.isUnused(b) {
			b.isBound = false
			if err == nil {
				err = bs.change(ctx, topology.AppendUnbind, b)
			}
			bs.deleteIfUnused(b) // A subscription may have begun to use it meanwhile.
		}
		b.changing.Unlock()
	}
}

// isUnused reports whether the binding is listed, and no subscription uses it.
func (bs *hubBindings) isUnused(b *hubBinding) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return b.users == 0 && bs.mu.byKey[b.key] == b
}

// deleteIfUnused deletes a binding from the list, unless a subscription uses it.
func (bs *hubBindings) deleteIfUnused(b *hubBinding) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b.users == 0 && bs.mu.byKey[b.key] == b {
		delete(bs.mu.byKey, b.key)
	}
}

// change binds or unbinds the hub's queue in the topology. appendOp is topology.AppendBind or topology.AppendUnbind.
func (bs *hubBindings) change(ctx context.Context, appendOp func([]byte, *topology.Binding) ([]byte, error), b *hubBinding) error {
	s := bs.server
	binding := &topology.Binding{Vhost: bs.vhost, Source: s.Exchange, Destination: bs.queue, RoutingKey: b.key}
	ops, _ := appendOp(nil, binding) // Only the encoding of arguments can fail, and this binding has none.
	ctx, cancel := s.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	results, err := s.Store.Change(ctx, ops)
	if err != nil {
		return mqtt.Errorf(mqtt.Unavailable, "the cluster has not stored a subscription: %v", cmp.Or(context.Cause(ctx), err))
	}
	for _, r := range results {
		if refusal := r.Refusal(bs.vhost); refusal != nil {
			return refusal
		}
	}
	return nil
}
