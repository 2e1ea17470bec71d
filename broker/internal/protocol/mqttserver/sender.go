package mqttserver

import (
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// Messages of QoS 0 are dropped beyond Config.SubscriberLimit divided by qos0Share.
	qos0Share = 8
	// outgoingSize is the memory of a waiting message, without its texts.
	outgoingSize = 256
	// A client is stuck if more than stuckBytes wait for it, and it takes no message for stuckTime.
	stuckBytes, stuckTime = 256 << 10, 10 * time.Second
)

var (
	errBacklog = mqtt.Errorf(mqtt.QuotaExceeded,
		"more messages wait for the client than --subscriber-limit allows: a persistent session can hold more")
	errStuck = mqtt.Errorf(mqtt.QuotaExceeded,
		"the broker is low on memory, and the client has taken none of its waiting messages for %v", stuckTime)
)

// sender sends a client its messages, in order and within its window. The window is the number of flights that the
// client accepts at a time, and a flight is a message of QoS 1 or 2 whose acknowledgements are not complete. A sender
// is safe for concurrent use.
//
// Messages come from queues or from the hub, which serves all clean sessions of a vhost on this broker.
//
// This file takes the messages. pump.go has the states of a waiting message, outgoing.go makes its packet, and
// flights.go follows it from then on.
type sender struct {
	conn       *connection
	window     int // in flights
	maxAliases int
	mu         struct {
		sync.Mutex
		waiting       []outgoing
		admitted      int       // how many of the first waiting messages have entered the window: see pump.go
		bytes         int       // the sizes of the waiting messages
		queued        int       // the part of those bytes that comes from queues
		retainedBytes int       // the part for the retained messages with which subscriptions begin
		unwritten     int       // the bytes of packets that wait for the socket
		writeSize     int       // bounds unwritten, give or take one packet; a payload of this size is sent without a copy
		maxProperties int       // the size of the largest properties among the unwritten packets
		awaitsRoom    bool      // the budget for output had no room, and will call pump when it has
		held          int       // the bytes that holdOutput has charged to the broker's budget for output
		stuck         time.Time // since when isStuck has seen no progress; zero after a message is sent
		paused        bool
		closed        bool
		aliases       map[string]uint32 // the topic aliases that the client has got, by topic
		index         index             // the subscriptions of a persistent session, except the shared ones
		flights
	}
}

// init prepares a paused sender.
func (s *sender) init(c *connection, window, aliases uint32) {
	s.conn = c
	s.window = int(window)
	s.maxAliases = int(aliases)
	s.mu.writeSize = messaging.MaxWrite
	s.mu.paused = true
}

// add records a persistent session's subscription, so that offerQueued can match the queue's deliveries against it.
// A shared subscription needs no record, because its queue serves it alone.
func (s *sender) add(sub *subscription) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !sub.isShared {
		s.mu.index.add(sub)
	}
}

// remove undoes add. It reports whether another subscription needs the same binding.
func (s *sender) remove(sub *subscription) (needed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.index.remove(sub)
	others, _ := s.mu.index.Get(sub.key)
	for other := range others {
		if other.queue() == sub.queue() {
			return true
		}
	}
	return false
}

// offerQueued adds a delivery from a queue to the waiting messages, and sends what it can. It checks no limit,
// because the consumer's prefetch bounds these messages.
func (s *sender) offerQueued(ch *channel, d *messaging.Delivery) {
	if s.conn.hasOldKeys { // The message may be older than a change in how topics become routing keys.
		d.RoutingKey = s.conn.keyInCurrentForm(d)
	}
	m := queuedMessageOf(d, s.conn.form)
	m.trustQueue(d, s.conn.server.Clock)
	s.mu.Lock()
	defer s.mu.Unlock()
	matched := s.appendMatched(make([]*subscription, 0, 4), ch, d)
	o, wanted := outgoingFor(m, matched)
	if len(matched) == 0 { // The subscription has ended since, or an AMQP client has sent it straight to the queue.
		wanted = true
		o.qos = min(m.qos, ch.qos)
		o.slashed = false // Keep the topic's dots. They become slashes only to fit a filter.
	}
	o.from = source{ch, d.Tag, d.Handout}
	o.place = placeOf(d)
	o.dup = d.Redelivered
	if ch.isOwnReliableQueue() && !d.Redelivered {
		// This is a first delivery from the session's queue for QoS 1 and 2. Some flights, called orphans, wait for
		// that queue to redeliver their messages. A queue sends its redeliveries before any first delivery, so the
		// orphans may be able to stop waiting.
		s.endOrphans()
	}
	if !wanted { // All matching subscriptions refuse the message, for example because of No Local.
		s.settleSoon(o.from, matched[0].refusal(m))
		return
	}
	s.push(o)
	s.pump()
}

// appendMatched appends the subscriptions that match a delivery and use the channel's queue. A session has one queue
// for its subscriptions of QoS 0, one for the others, and one for each shared subscription. REQUIRES: mu held.
func (s *sender) appendMatched(matched []*subscription, ch *channel, d *messaging.Delivery) []*subscription {
	if share := ch.share.Load(); share != nil {
		return append(matched, share)
	}
	s.mu.index.visit(d, s.conn.form, func(sub *subscription) {
		usesThisQueue := (sub.Options.QoS() == 0) == (ch.qos == 0)
		if usesThisQueue {
			matched = append(matched, sub)
		}
	})
	return matched
}

// offer adds a message from the hub to the waiting messages. The hub can't wait for one slow client. So beyond
// Config.SubscriberLimit, offer drops the message, or ends the connection. It sends nothing before sendOffered.
func (s *sender) offer(o outgoing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	limit := s.conn.server.SubscriberLimit
	switch {
	case s.mu.closed:
		s.conn.server.dropped[figures.MQTTEnded].Add(1)
	case limit <= 0:
		s.push(o)
	// The retained messages of a new subscription don't count here. Many of them would otherwise exceed the limit,
	// and the newer messages of their topics would be dropped.
	case o.qos == 0 && int64(s.mu.bytes-s.mu.retainedBytes) > limit/qos0Share:
		s.conn.server.dropped[figures.MQTTSlow].Add(1)
	case int64(s.mu.bytes) > limit:
		s.mu.closed = true
		s.conn.server.dropped[figures.MQTTEnded].Add(1)
		s.conn.fail(errBacklog)
	default:
		s.push(o)
	}
}

// sendOffered sends the messages of offer, as far as it can.
func (s *sender) sendOffered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pump()
}

// push appends a message. REQUIRES: mu held.
func (s *sender) push(o outgoing) {
	if s.mu.waiting == nil {
		if spare, has := spareLists.Get().(*[]outgoing); has {
			s.mu.waiting = *spare
		}
	}
	s.mu.waiting = append(s.mu.waiting, o)
	s.mu.bytes += o.size
	if o.from.ch != nil {
		s.mu.queued += o.size
	}
}

// uncount takes a message off the waiting bytes. REQUIRES: mu held.
func (s *sender) uncount(o *outgoing) {
	s.mu.bytes -= o.size
	if o.isFromRetained {
		s.mu.retainedBytes -= o.size
	}
	if o.from.ch != nil {
		s.mu.queued -= o.size
	}
}

// spareLists holds the empty lists, of type *[]outgoing, that idle senders have given up.
var spareLists sync.Pool

// pause holds all messages back.
func (s *sender) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.paused = true
}

// resume undoes pause. The argument holds the retained messages of new subscriptions. They go before the waiting
// messages that have not entered the window yet.
func (s *sender) resume(first []outgoing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(first) > 0 && s.mu.retainedBytes > maxRetainedWaiting {
		s.conn.fail(errManyRetained)
		return
	}
	s.mu.waiting = slices.Insert(s.mu.waiting, s.mu.admitted, first...)
	s.countRetained(first)
	s.mu.paused = false
	s.pump()
}

// written records that the socket has taken n bytes, and sends further messages if it can.
func (s *sender) written(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.unwritten = max(s.mu.unwritten-n, 0) // n includes packets such as acks, which unwritten doesn't count.
	if n >= s.mu.writeSize {                  // The client is reading a large message, so it is not stuck.
		s.mu.stuck = time.Time{}
	}
	s.pump()
}

// isStuck reports whether more than stuckBytes have waited for stuckTime, while the client has taken no message. The
// time counts from an earlier call, so the caller must poll. It starts anew while the connection's writer waits for
// memory, which is not the client's fault.
func (s *sender) isStuck(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.stuck.IsZero() || s.mu.bytes+s.mu.unwritten <= stuckBytes || s.conn.OutputAwaitsMemory() {
		s.mu.stuck = now
	}
	return now.Sub(s.mu.stuck) >= stuckTime
}

// close discards the waiting messages. It counts them as dropped, except the deliveries from queues, which are
// requeued.
func (s *sender) close(reason figures.MQTTDrop) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.mu.waiting {
		o.retained.abandon()
		if o.message != nil && o.from.ch == nil {
			s.conn.server.dropped[reason].Add(1)
		}
	}
	s.mu.waiting = nil
	s.mu.admitted = 0
	s.mu.closed = true
	s.holdOutput()
}

// holdOutput charges the broker's budget for output with the memory that the sender keeps for this client alone. It
// delays nothing. The sum leaves out the waiting messages from the hub, which clean sessions share, and large
// payloads, which are not copied. REQUIRES: mu held.
func (s *sender) holdOutput() {
	const step = 4 << 10 // Rounding to this step spares most messages an update of the broker's counter.
	// The connection fills one buffer while it writes the other. Both keep their size until it is idle.
	const outputBuffers = 2
	held := 0
	if !s.mu.closed {
		packets := min(s.mu.unwritten, s.mu.writeSize)
		// Properties are copied, and can make each buffer grow beyond writeSize.
		properties := outputBuffers * s.mu.maxProperties
		held = (s.mu.queued + packets + properties) / step * step
	}
	if held != s.mu.held {
		s.conn.HoldOutput(held - s.mu.held)
		s.mu.held = held
	}
}
