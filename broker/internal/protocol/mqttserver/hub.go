package mqttserver

import (
	"context"
	"crypto/rand"
	"maps"
	"slices"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// hubPrefix begins the name of a hub's queue.
const hubPrefix = "mqtt-hub-"

var errHubLost = mqtt.Errorf(mqtt.Unavailable, "this broker's queue for clean sessions is lost")

// hub passes messages to the clean sessions of one vhost on this broker. It consumes one exclusive queue, and lives
// while it has members: the connections that subscribe through it. If it loses the queue, it disconnects them, so
// that none misses messages silently.
//
// Three parts each guard their own state: the server's hubTable has the members, hubBindings brings messages into the
// queue, and fanout passes them on.
type hub struct {
	vhost    string
	queue    string
	bindings *hubBindings
	fanout   fanout

	ready  chan struct{} // closed when the hub has started, or has failed to start
	err    error         // why the hub has not started; set before ready is closed
	unused chan struct{} // the last member closes it
}

// hubMember is a connection's place in a hub.
type hubMember struct {
	hub    *hub
	target fanoutTarget
}

// hubTable lists a server's hubs and their members. It is safe for concurrent use.
type hubTable struct {
	mu      sync.Mutex
	current map[string]*hub               // for each vhost, the hub that takes new members
	members map[*hub]map[*connection]bool // also of the hubs that take no new ones
}

// enter makes a connection a member of its vhost's hub, which it starts if necessary.
func (t *hubTable) enter(c *connection) *hub {
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.current[c.vhost]
	// A hub with another form has other routing keys. It ends once its members have left.
	if h == nil || h.fanout.form != c.form {
		h = c.server.startHub(c.vhost, c.form)
		base.Put(&t.current, c.vhost, h)
		base.Put(&t.members, h, map[*connection]bool{})
	}
	t.members[h][c] = true
	return h
}

// leave undoes enter. After the last member, later subscribers start another hub.
func (t *hubTable) leave(h *hub, c *connection) (wasLast bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.members[h], c)
	if len(t.members[h]) > 0 {
		return false
	}
	delete(t.members, h)
	if t.current[h.vhost] == h {
		delete(t.current, h.vhost)
	}
	return true
}

// retire makes later subscribers start another hub. It returns the members that remain.
func (t *hubTable) retire(h *hub) []*connection {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.current[h.vhost] == h {
		delete(t.current, h.vhost)
	}
	return slices.Collect(maps.Keys(t.members[h]))
}

// startHub creates a hub, and starts its goroutine.
func (s *Server) startHub(vhost string, form mqttstate.KeyForm) *hub {
	queue := hubPrefix + rand.Text()
	h := &hub{
		vhost: vhost, queue: queue, bindings: newHubBindings(s, vhost, queue), fanout: fanout{form: form, clock: s.Clock},
		ready: make(chan struct{}), unused: make(chan struct{}),
	}
	s.tasks.Go(func() { s.runHub(h) })
	return h
}

// runHub consumes a hub's queue until the last member has left, or the queue is lost.
func (s *Server) runHub(h *hub) {
	work := inprocess.Work{Vhost: h.vhost, Protocol: "MQTT", CountsAs: sharedLabel, Purpose: "MQTT clean sessions", Recipient: &h.fanout}
	client, err := inprocess.Open(context.Background(), s.Transport.Service, work)
	if err == nil {
		defer client.Close()
		err = h.consume(client)
	}
	h.err = err
	close(h.ready)
	if err != nil {
		s.hubs.retire(h) // Each member reports the cause itself.
		return
	}
	client.Attend(h.unused) // This blocks while the hub works. Members remain afterwards only if the queue is lost.
	for _, c := range s.hubs.retire(h) {
		c.fail(errHubLost)
	}
}

func (h *hub) consume(client *inprocess.Client) error {
	if err := client.DeclareQueue(declare.QueueSpec{Name: h.queue, Exclusive: true}); err != nil {
		return err
	}
	return client.Consume(h.queue)
}

// subscribe starts passing messages to a subscription. It returns once all brokers route them to the hub.
func (h *hub) subscribe(ctx context.Context, s *subscription) error {
	<-h.ready
	if h.err != nil {
		return h.err
	}
	b := h.bindings.acquire(s)
	h.fanout.add(s)
	return h.bindings.bind(ctx, b)
}

// unsubscribe undoes subscribe.
func (h *hub) unsubscribe(ctx context.Context, s *subscription) { h.bindings.unbind(ctx, h.forget(s)) }

// forget stops passing messages to a subscription. It returns the subscription's binding, or nil if other
// subscriptions still use that binding.
func (h *hub) forget(s *subscription) *hubBinding {
	unused, wasAcquired := h.bindings.release(s)
	if wasAcquired {
		h.fanout.remove(s)
	}
	return unused
}

// joinHub starts a subscription of a clean session. It may wait for other brokers.
func (c *connection) joinHub(ctx context.Context, s *subscription) error {
	if c.member == nil {
		c.member = &hubMember{hub: c.server.hubs.enter(c), target: fanoutTarget{sender: &c.sender}}
	}
	return c.member.hub.subscribe(ctx, s)
}

// leaveHub ends the subscriptions of a clean session. The last member ends the hub, whose exclusive queue takes all
// bindings with it. Any other member removes the bindings that no other member uses.
func (c *connection) leaveHub(ctx context.Context) {
	if c.member == nil {
		return
	}
	h := c.member.hub
	if wasLast := c.server.hubs.leave(h, c); wasLast {
		c.WaitFor(func() { close(h.unused) })
	} else {
		c.WaitFor(func() { h.unsubscribeAll(ctx, c) })
	}
}

// unsubscribeAll ends the subscriptions of a former member. It unbinds in the background, so that the client's
// will is not delayed.
func (h *hub) unsubscribeAll(ctx context.Context, c *connection) {
	var unused []*hubBinding
	for _, s := range c.subscriptions {
		unused = append(unused, h.forget(s))
	}
	if c.fatal.Load() == errHubLost { // The bindings end with the queue.
		return
	}
	c.server.tasks.Go(func() { h.bindings.unbind(ctx, unused...) })
}
