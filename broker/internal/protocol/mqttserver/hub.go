package mqttserver

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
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

// hubPrefix begins the name of a hub's queue.
const hubPrefix = "mqtt-hub-"

var errHubLost = mqtt.Errorf(mqtt.Unavailable, "this broker's queue for clean sessions is lost")

// hub passes messages to the clean sessions of one vhost on this broker. It consumes one exclusive queue, and lives
// while it has members: the connections that subscribe through it. If it loses the queue, it disconnects them, so
// that none misses messages silently.
//
// Its goroutine (run) declares the queue, begins to consume, and closes "ready", for which joinHub waits. The hub then
// works until leaveHub closes "unused", or until the queue is lost.
type hub struct {
	server  *Server
	vhost   string
	form    mqttstate.KeyForm // how topics become routing keys
	queue   string
	ready   chan struct{}        // closed when the hub has started, or has failed to start
	unused  chan struct{}        // the last member closes it
	err     error                // why the hub has not started; set before ready is closed
	members map[*connection]bool // guarded by the server's mutex
	// The hub's consumer calls Take for each delivery, and Flush after a run of them. That goroutine owns the next
	// three fields, and also connection.matched and connection.isOffered.
	touched []*connection // the members that subscribe to the current message
	offered []*connection // the members that subscribe to any message since the last Flush, which wakes them
	passed  int           // the size of the messages that had a subscriber since the last Flush, in bytes
	mu      struct {
		sync.RWMutex
		index    index                         // finds the subscriptions that match a delivery
		bindings map[string]*hubBinding        // by key
		bound    map[*subscription]*hubBinding // the binding that each subscription uses
	}
}

// hubBinding is a binding of a hub's queue, which several subscriptions may share. A change of the topology takes too
// long to hold the hub's mutex, so subscribing and unsubscribing each have two steps:
//
//	              under the hub's mutex      then, under "changing"
//	subscribe     register raises users      add binds, unless isBound is set
//	unsubscribe   forget lowers users to 0   unbind unbinds, if users is still 0
//
// A new subscription may raise users while unbind waits for the topology. So unbind checks users a second time, and
// leaves the binding in the hub's map if it is in use. The new subscription gets "changing" next, and binds again.
type hubBinding struct {
	key      string
	users    int            // how many subscriptions use it; guarded by the hub's mutex
	changing longlock.Mutex // held while the topology changes, so that a bind and an unbind keep their order
	isBound  bool           // guarded by changing
}

// joinHub starts a subscription of a clean session. It may wait for other brokers.
func (c *connection) joinHub(ctx context.Context, sub *subscription) error {
	if c.hub == nil {
		c.server.enterHub(c)
	}
	<-c.hub.ready
	if c.hub.err != nil {
		return c.hub.err
	}
	return c.hub.add(ctx, sub)
}

// enterHub makes a connection a member of its vhost's hub, which it starts if necessary.
func (s *Server) enterHub(c *connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.hub = s.mu.hubs[c.vhost]
	// A hub with another form has other routing keys. It ends once its members have left.
	if c.hub == nil || c.hub.form != c.form {
		c.hub = s.startHub(c.vhost, c.form)
	}
	c.hub.members[c] = true
}

// leaveHub ends the subscriptions of a clean session. The last member ends the hub, whose exclusive queue takes all
// bindings with it. Any other member removes the bindings that no other member uses.
func (c *connection) leaveHub(ctx context.Context) {
	h := c.hub
	if h == nil {
		return
	}
	if wasLast := h.removeMember(c); wasLast {
		c.WaitFor(func() { close(h.unused) })
	} else {
		c.WaitFor(func() { h.removeSubscriptionsOf(ctx, c) })
	}
}

// removeMember takes a connection off the members. After the last one, later subscribers start another hub.
func (h *hub) removeMember(c *connection) (wasLast bool) {
	s := h.server
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(h.members, c)
	wasLast = len(h.members) == 0
	if wasLast && s.mu.hubs[h.vhost] == h {
		delete(s.mu.hubs, h.vhost)
	}
	return wasLast
}

// removeSubscriptionsOf ends the subscriptions of a former member. It unbinds in the background, so that the client's
// will is not delayed.
func (h *hub) removeSubscriptionsOf(ctx context.Context, c *connection) {
	var unused []*hubBinding
	for _, sub := range c.subscriptions {
		unused = append(unused, h.forget(sub))
	}
	if c.fatal.Load() == errHubLost { // The bindings end with the queue.
		return
	}
	h.server.tasks.Go(func() { h.unbind(ctx, unused...) })
}

// startHub starts a vhost's hub. REQUIRES: the server's mutex is held.
func (s *Server) startHub(vhost string, form mqttstate.KeyForm) *hub {
	h := &hub{
		server: s, vhost: vhost, form: form, queue: hubPrefix + rand.Text(),
		ready: make(chan struct{}), unused: make(chan struct{}), members: map[*connection]bool{},
	}
	h.mu.bindings = map[string]*hubBinding{}
	h.mu.bound = map[*subscription]*hubBinding{}
	s.mu.hubs[vhost] = h
	s.tasks.Go(h.run)
	return h
}

// run consumes the hub's queue until the last member has left, or the queue is lost.
func (h *hub) run() {
	work := inprocess.Work{Vhost: h.vhost, Protocol: "MQTT", CountsAs: sharedLabel, Purpose: "MQTT clean sessions", Recipient: h}
	client, err := inprocess.Open(context.Background(), h.server.Transport.Service, work)
	if err == nil {
		defer client.Close()
		err = h.consume(client)
	}
	h.err = err
	close(h.ready)
	if err != nil {
		h.retire() // Each member reports the cause itself.
		return
	}
	client.Attend(h.unused) // This blocks while the hub works. Members remain afterwards only if the queue is lost.
	for _, c := range h.retire() {
		c.fail(errHubLost)
	}
}

func (h *hub) consume(client *inprocess.Client) error {
	if err := client.DeclareQueue(declare.QueueSpec{Name: h.queue, Exclusive: true}); err != nil {
		return err
	}
	return client.Consume(h.queue)
}

// retire makes later subscribers start another hub. It returns the members that remain.
func (h *hub) retire() []*connection {
	s := h.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.hubs[h.vhost] == h {
		delete(s.mu.hubs, h.vhost)
	}
	return slices.Collect(maps.Keys(h.members))
}

// Take adds a delivery to the waiting messages of each member that subscribes to it. A member gets the message once,
// however many of its subscriptions match. The members begin to send at the next Flush.
func (h *hub) Take(d *messaging.Delivery) {
	h.match(d)
	if len(h.touched) == 0 {
		return
	}
	m := messageOf(d, h.form)
	m.trustQueue(d, h.server.Clock)
	h.offer(m)
	h.passed += outgoingSize + len(m.payload)
	if h.passed >= messaging.MaxWrite {
		h.Flush()
	}
}

// match collects a delivery's subscriptions by member, in connection.matched, and lists those members in h.touched.
func (h *hub) match(d *messaging.Delivery) {
	h.mu.RLock()
	h.mu.index.visit(d, h.form, func(s *subscription) {
		s.conn.matched = append(s.conn.matched, s)
		if len(s.conn.matched) == 1 {
			h.touched = append(h.touched, s.conn)
		}
	})
	h.mu.RUnlock()
}

// offer gives one copy of a message to each member that match has listed, and clears the results of match.
func (h *hub) offer(m *message) {
	for _, c := range h.touched {
		if o, wanted := outgoingFor(m, c.matched); wanted {
			c.sender.offer(o)
		}
		if !c.isOffered {
			c.isOffered = true
			h.offered = append(h.offered, c)
		}
		c.matched = c.matched[:0]
	}
	clear(h.touched)
	h.touched = h.touched[:0]
}

// Flush lets the members send the messages that Take has given them. Take leaves that to Flush, so that each member
// needs only one write to its socket for many messages.
func (h *hub) Flush() {
	for _, c := range h.offered {
		c.isOffered = false
		c.sender.written(0) // Reporting 0 written bytes only makes the sender send.
	}
	clear(h.offered)
	h.offered = h.offered[:0]
	h.passed = 0
}

// add starts passing messages to a subscription, and binds the hub's queue for it if necessary. It returns once all
// brokers route the subscription's messages to the hub.
func (h *hub) add(ctx context.Context, s *subscription) error {
	b := h.register(s)
	b.changing.Lock()
	defer b.changing.Unlock()
	if b.isBound {
		return nil
	}
	err := h.change(ctx, topology.AppendBind, b)
	b.isBound = err == nil
	return err
}

// register starts passing messages to a subscription. It returns the subscription's binding, which may be unbound yet.
func (h *hub) register(s *subscription) *hubBinding {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := h.keyFor(s.key)
	b := h.mu.bindings[key]
	if b == nil {
		b = &hubBinding{key: key}
		h.mu.bindings[key] = b
	}
	b.users++
	h.mu.bound[s] = b
	h.mu.index.add(s)
	return b
}

// keyFor returns the key of the binding that serves a pattern: see exactBindings. REQUIRES: mu held.
func (h *hub) keyFor(pattern string) string {
	bindings := h.mu.bindings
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

func (h *hub) remove(ctx context.Context, s *subscription) { h.unbind(ctx, h.forget(s)) }

// forget stops passing messages to a subscription. It returns the subscription's binding, or nil if other
// subscriptions still use that binding.
func (h *hub) forget(s *subscription) *hubBinding {
	h.mu.Lock()
	defer h.mu.Unlock()
	b := h.mu.bound[s]
	if b == nil {
		return nil
	}
	delete(h.mu.bound, s)
	h.mu.index.remove(s)
	b.users--
	if b.users > 0 {
		return nil
	}
	return b
}

// unbind removes the bindings from the topology and from the hub's map, except those that a subscription uses again.
// After a failure it removes the rest only from the map, because each further attempt would wait for the cluster,
// and could hold up the broker's stop. A binding that stays in the topology does no harm: the hub drops its messages.
func (h *hub) unbind(ctx context.Context, bindings ...*hubBinding) {
	var err error
	for _, b := range bindings {
		if b == nil {
			continue
		}
		b.changing.Lock()
		if h.isUnused(b) {
			b.isBound = false
			if err == nil {
				err = h.change(ctx, topology.AppendUnbind, b)
			}
			h.deleteIfUnused(b) // A subscription may have begun to use it meanwhile.
		}
		b.changing.Unlock()
	}
}

// isUnused reports whether the hub's map has the binding, and no subscription uses it.
func (h *hub) isUnused(b *hubBinding) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return b.users == 0 && h.mu.bindings[b.key] == b
}

// deleteIfUnused deletes a binding from the hub's map, unless a subscription uses it.
func (h *hub) deleteIfUnused(b *hubBinding) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if b.users == 0 && h.mu.bindings[b.key] == b {
		delete(h.mu.bindings, b.key)
	}
}

// change binds or unbinds the hub's queue in the topology. appendOp is topology.AppendBind or topology.AppendUnbind.
func (h *hub) change(ctx context.Context, appendOp func([]byte, *topology.Binding) ([]byte, error), b *hubBinding) error {
	s := h.server
	binding := &topology.Binding{Vhost: h.vhost, Source: s.Exchange, Destination: h.queue, RoutingKey: b.key}
	ops, _ := appendOp(nil, binding) // Only the encoding of arguments can fail, and this binding has none.
	ctx, cancel := s.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	results, err := s.Store.Change(ctx, ops)
	if err != nil {
		return mqtt.Errorf(mqtt.Unavailable, "the cluster has not stored a subscription: %v", cmp.Or(context.Cause(ctx), err))
	}
	for _, r := range results {
		if refusal := r.Refusal(h.vhost); refusal != nil {
			return refusal
		}
	}
	return nil
}
