package mqttclients

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// sharedSubscription is the one that all clients share.
type sharedSubscription struct {
	route *ledger.Route
	queue *ledger.Queue
	// isKept says that a persistent session is a member. A clean session joins only then, because the queue
	// would otherwise end with it.
	isKept atomic.Bool
}

// subscription is one filter of a session. The routes of a session's filters differ, so a message's topic
// tells its queue.
type subscription struct {
	filter   string
	qos      int // as the broker must grant it
	route    *ledger.Route
	queue    *ledger.Queue
	consumer *ledger.Consumer // of the present connection
}

// inbox takes a client's messages, and acknowledges them.
type inbox struct {
	*stage.Actor
	role   role
	own    *ledger.Route
	shared *sharedSubscription
	window int // the Receive Maximum

	session
	sessions     int
	servedInCalm bool
}

// session is the state that a persistent session keeps across its connections, and a clean one forgets.
type session struct {
	subscriptions []*subscription // the client's own one is the first
	subscribed    bool
	// attempts counts the connections that have subscribed until the first SUBACK. A broker may have bound the
	// queue without saving the subscription. It then delivers with the QoS of the message.
	attempts int
	faults   int // the faults before the session's first SUBACK
	// early holds the messages that precede that SUBACK. They come if an earlier SUBSCRIBE has lost its answer.
	early []packet
	// held has the messages of QoS 2 that await their PUBREL, by their ids. The application gets them then.
	held     map[string]ledger.Delivery
	released map[*ledger.Message]bool
	answers  answers
}

func newInbox(a *stage.Actor, r role, own *ledger.Route, shared *sharedSubscription) *inbox {
	return &inbox{Actor: a, role: r, own: own, shared: shared, window: stage.Pick(a, []int{3, 10, 10, 100})}
}

func (in *inbox) beginSession() {
	in.sessions++
	queue := &ledger.Queue{Name: fmt.Sprintf("%s/%d", in.Name, in.sessions), MayLoseTransient: true}
	in.session = session{
		subscriptions: []*subscription{{filter: topicOf(in.own), qos: in.role.qos, route: in.own, queue: queue}},
		held:          map[string]ledger.Delivery{},
		released:      map[*ledger.Message]bool{},
		answers:       answers{Actor: in.Actor},
	}
	if in.role.persistent || in.shared.isKept.Load() {
		s := &subscription{filter: "$share/all/" + topicOf(in.shared.route), qos: 1, route: in.shared.route, queue: in.shared.queue}
		in.subscriptions = append(in.subscriptions, s)
	}
}

func (in *inbox) connected(l *link) {
	if in.subscriptions == nil {
		in.beginSession()
	}
	in.early = nil
	if !in.subscribed {
		in.attempts++
	}
	in.answers.connected()
	subscribe := packet{"SUBSCRIBE", "id=65535"}
	for _, s := range in.subscriptions {
		// The broker resumes a session at its CONNECT, and the client may read the CONNACK much later.
		s.consumer = l.socket.Record.SessionConsumer(s.queue)
		subscribe = append(subscribe, fmt.Sprintf("filter=%s:%d", s.filter, s.qos))
	}
	if !in.subscribed || in.Chance(3) { // Many programs subscribe after each CONNACK.
		l.send(subscribe)
	}
}

func (in *inbox) disconnected() {
	if in.role.persistent || in.subscriptions == nil {
		return
	}
	in.Ledger.End(in.subscriptions[0].queue, losses.SessionEnded)
	in.session = session{}
}

func (in *inbox) handle(l *link, p packet) {
	switch {
	case p.Kind() == "SUBACK":
		in.granted(l, p)
	case !in.subscribed:
		in.early = append(in.early, p)
	case p.Kind() == "PUBLISH":
		in.receive(l, p)
	default:
		in.release(l, p.Get("id"))
	}
}

func (in *inbox) granted(l *link, p packet) {
	var want strings.Builder
	for _, s := range in.subscriptions {
		fmt.Fprintf(&want, "%02x", s.qos)
	}
	if !p.Matches("id=65535 results=" + want.String()) {
		in.Failf("got %v, want the results %s", p, &want)
	}
	if in.subscribed {
		return
	}
	in.subscribed = true
	in.faults = in.Faults()
	for _, s := range in.subscriptions {
		in.Ledger.Bind(s.route, s.queue)
	}
	if in.role.persistent {
		in.shared.isKept.Store(true)
	}
	for _, p := range in.early {
		in.handle(l, p)
	}
}

func (in *inbox) receive(l *link, p packet) {
	id := p.Get("id")
	qos := int(p.Number("qos"))
	isRepeated := p.Number("dup") == 1
	i := slices.IndexFunc(in.subscriptions, func(s *subscription) bool { return topicOf(s.route) == p.Get("topic") })
	if i < 0 || (qos > in.subscriptions[i].qos && in.attempts == 1) || p.Number("retain") == 1 {
		in.Failf("got %v, which fits none of its subscriptions", p)
		return
	}
	s := in.subscriptions[i]
	d := s.consumer.Got([]byte(p.Get("payload")), isRepeated)
	in.Tell("has %v with QoS %d and the id %s", d.Message(), qos, id)
	in.servedInCalm = in.Phase() >= stage.Calm
	if isRepeated && s.queue == in.shared.queue {
		in.Reach(sharedRepeated)
	}
	if first, isHeld := in.held[id]; isHeld && (qos != 2 || first.Message() != d.Message()) {
		in.Failf("got %v with the id %s, while %v awaits its PUBREL under that id", d.Message(), id, first.Message())
	}
	if m := d.Message(); m != nil && m.IsTransient() != (qos == 0) {
		in.Failf("got %v with QoS %d, but exactly the transient messages have QoS 0", m, qos)
	}
	switch qos {
	case 0:
		d.Taken()
		return
	case 1:
		in.answers.add(l, answer{kind: "PUBACK", id: id, delivery: d})
	default:
		in.hold(id, d)
		in.answers.add(l, answer{kind: "PUBREC", id: id, delivery: d})
	}
	if l.version == v5 && in.answers.unfinished() > in.window {
		in.Failf("has %d unfinished messages, but its Receive Maximum is %d", in.answers.unfinished(), in.window)
	}
}

func (in *inbox) hold(id string, d ledger.Delivery) {
	if _, isHeld := in.held[id]; isHeld {
		in.Reach(deliveryRepeated)
	}
	in.held[id] = d
}

// release gives a message of QoS 2 to the application. No pause excuses a second copy.
func (in *inbox) release(l *link, id string) {
	l.send(packet{"PUBCOMP", "id=" + id})
	in.answers.finish(id)
	d, isHeld := in.held[id]
	if !isHeld { // The broker repeats PUBREL until it has saved the PUBCOMP.
		return
	}
	m := d.Message()
	if m != nil && in.released[m] {
		in.History.Fail(m.String(), fmt.Sprintf("%s got %v twice with QoS 2", in.Name, m))
	}
	delete(in.held, id)
	in.released[m] = true
	d.Acked()
}

// endIfEmpty reports whether the client has all promised messages, and then ends its queues in the ledger.
// Other publishers may still get their last promises.
func (in *inbox) endIfEmpty() bool {
	isOwed := func(s *subscription) bool { return in.Ledger.Owed(s.queue) > 0 }
	if !in.subscribed || len(in.held) > 0 || slices.ContainsFunc(in.subscriptions, isOwed) {
		return false
	}
	if !in.role.persistent && in.Faults() > in.faults {
		in.Reach(cleanLasted)
	}
	for _, s := range in.subscriptions {
		in.Ledger.End(s.queue, losses.SessionEnded)
	}
	return true
}
