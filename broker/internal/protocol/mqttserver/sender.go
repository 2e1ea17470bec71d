package mqttserver

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// maxUnwritten bounds the encoded packets that wait for the socket, in bytes, give or take one packet.
	maxUnwritten = 64 << 10
	// These constants bound the bytes of the messages that wait for a client of a clean session. Beyond the
	// first, messages of QoS 0 are dropped. Beyond the second, the session ends.
	maxWaitingQoS0, maxWaiting = 4 << 20, 32 << 20
	// outgoingSize is the memory of a waiting message, without its texts.
	outgoingSize = 256
	// A client is stuck if more than stuckBytes wait for it, and it takes no message for stuckTime.
	stuckBytes, stuckTime = 256 << 10, 10 * time.Second
)

var errBacklog = mqtt.Errorf(mqtt.QuotaExceeded, "more than %d MiB of messages wait for the client: a lasting session can hold more", maxWaiting>>20)

var errStuck = mqtt.Errorf(mqtt.QuotaExceeded, "the broker is low on memory, and the client has taken none of its waiting messages for %v", stuckTime)

// outgoing is a message on its way to one client.
type outgoing struct {
	*message
	ids     []uint32 // the identifiers of the subscriptions
	from    source
	flight  *flight // nil for QoS 0, and until the message is admitted
	size    int
	place   uint64 // see placeOf; 0 unless the message comes from a queue
	qos     byte
	retain  bool
	dup     bool
	slashed bool // the client gets the topic with slashes for dots, because only that form matches its filters
}

// source names a delivery from one of the connection's queues. It is zero for other messages.
type source struct {
	ch  *channel
	tag uint64
}

// outgoingFor merges the subscriptions whose patterns match a message. It returns false if all refuse it.
func outgoingFor(m *message, matched []*subscription) (o outgoing, wanted bool) {
	o = outgoing{message: m, size: outgoingSize + len(m.properties) + len(m.payload), slashed: bytes.IndexByte(m.topic, '.') >= 0}
	for _, s := range matched {
		if s.refuses(m) {
			continue
		}
		o.qos, o.retain = max(o.qos, min(m.qos, s.Options.QoS())), o.retain || m.retain && s.Options.KeepsRetain()
		wanted, o.slashed = true, o.slashed && !s.matches(string(m.topic))
		if s.ID != 0 && !slices.Contains(o.ids, s.ID) {
			o.ids = append(o.ids, s.ID)
		}
	}
	return o, wanted
}

// sender sends a client its messages, in order and within its window. It is safe for concurrent use.
//
// A message is first admitted, which gives it a flight unless its QoS is 0. It is written once that flight
// is saved, and the socket has room.
type sender struct {
	conn       *connection
	window     int // the flights that may be active
	maxAliases int
	mu         struct {
		sync.Mutex
		waiting   []outgoing
		admitted  int // the length of the admitted beginning of waiting
		bytes     int // the sizes of the waiting messages
		unwritten int
		stuck     time.Time // when isStuck was first called since the last message was sent
		paused    bool
		closed    bool
		aliases   map[string]uint32
		index     index // the subscriptions of a lasting session, except the shared ones
		flights
	}
}

// init prepares a paused sender.
func (s *sender) init(c *connection, window, aliases uint32) {
	s.conn, s.window, s.maxAliases, s.mu.paused = c, int(window), int(aliases), true
}

// add makes a lasting session's subscription apply to the messages from its queue.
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
		needed = needed || other.queue() == sub.queue()
	}
	return needed
}

// offerQueued takes a delivery from a queue. The queue's prefetch bounds these messages.
func (s *sender) offerQueued(ch *channel, d *messaging.Delivery) {
	m := messageOf(d)
	s.mu.Lock()
	defer s.mu.Unlock()
	matched := make([]*subscription, 0, 4)
	if share := ch.share.Load(); share != nil {
		matched = append(matched, share)
	} else {
		s.mu.index.visit(d, func(sub *subscription) {
			if (sub.Options.QoS() == 0) == (ch.qos == 0) {
				matched = append(matched, sub)
			}
		})
	}
	o, wanted := outgoingFor(m, matched)
	if len(matched) == 0 { // The subscription has ended since, or the message came by another way.
		o.qos, o.slashed, wanted = min(m.qos, ch.qos), false, true
	}
	o.from, o.dup = source{ch, d.Tag}, d.Redelivered
	o.place = placeOf(d)
	if !d.Redelivered && ch.qos == 2 && ch.share.Load() == nil {
		s.endOrphans()
	}
	if wanted {
		s.push(o)
		s.pump()
	} else {
		s.settleSoon(o.from, messaging.Acked)
	}
}

// offer takes a message from the hub, which can't wait for one client. The hub calls written later.
func (s *sender) offer(o outgoing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.mu.closed:
		s.conn.server.dropped[figures.MQTTEnded].Add(1)
	case o.qos == 0 && s.mu.bytes > maxWaitingQoS0:
		s.conn.server.dropped[figures.MQTTSlow].Add(1)
	case s.mu.bytes > maxWaiting:
		s.mu.closed = true
		s.conn.server.dropped[figures.MQTTEnded].Add(1)
		s.conn.fail(errBacklog)
	default:
		s.push(o)
	}
}

// push appends a message. REQUIRES: mu held.
func (s *sender) push(o outgoing) {
	if s.mu.waiting == nil {
		if spare, has := spareLists.Get().(*[]outgoing); has {
			s.mu.waiting = *spare
		}
	}
	s.mu.waiting, s.mu.bytes = append(s.mu.waiting, o), s.mu.bytes+o.size
}

// spareLists holds the empty lists, of type *[]outgoing, that idle senders have given up.
var spareLists sync.Pool

func (s *sender) pause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.paused = true
}

// resume undoes pause. The given messages precede those that have not been admitted.
func (s *sender) resume(first []outgoing) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(first) > 0 && s.mu.bytes > maxWaiting {
		s.conn.fail(errBacklog)
		return
	}
	s.mu.waiting, s.mu.bytes = slices.Insert(s.mu.waiting, s.mu.admitted, first...), s.mu.bytes+len(first)*outgoingSize
	s.mu.paused = false
	s.pump()
}

// written makes room for the bytes that the socket has taken.
func (s *sender) written(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.unwritten = max(s.mu.unwritten-n, 0) // The bytes include other packets.
	s.pump()
}

func (s *sender) isStuck(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.stuck.IsZero() || s.mu.bytes <= stuckBytes {
		s.mu.stuck = now
	}
	return now.Sub(s.mu.stuck) >= stuckTime
}

// close counts the messages that end with the connection.
func (s *sender) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, o := range s.mu.waiting {
		if o.message != nil && o.from.ch == nil {
			s.conn.server.dropped[figures.MQTTEnded].Add(1)
		}
	}
	s.mu.waiting, s.mu.admitted, s.mu.closed = nil, 0, true
}

// pump admits and writes all that it can. REQUIRES: mu held.
func (s *sender) pump() {
	if s.mu.paused || s.mu.closed || len(s.mu.waiting) == 0 || s.conn.State() != messaging.Running {
		return
	}
	for s.mu.admitted < len(s.mu.waiting) && s.admit(&s.mu.waiting[s.mu.admitted]) {
		s.mu.admitted++
	}
	if first := s.mu.waiting[0].flight; s.mu.admitted == 0 || s.mu.unwritten >= maxUnwritten || first != nil && !first.isSaved {
		return
	}
	n := 0
	s.conn.send(func(dst []byte) []byte {
		from := len(dst)
		dst = slices.Grow(dst, min(s.mu.bytes-len(s.mu.waiting)*(outgoingSize-32), maxUnwritten))
		for ; n < s.mu.admitted && s.mu.unwritten+len(dst)-from < maxUnwritten; n++ {
			o := &s.mu.waiting[n]
			if o.flight != nil && !o.flight.isSaved {
				break
			}
			s.mu.bytes -= o.size
			if o.message != nil {
				dst = s.appendPublish(dst, o)
			}
		}
		s.mu.unwritten += len(dst) - from
		return dst
	})
	clear(s.mu.waiting[:n])
	s.mu.stuck = time.Time{}
	s.mu.admitted -= n
	if n < len(s.mu.waiting) {
		s.mu.waiting = s.mu.waiting[n:]
	} else {
		s.mu.waiting = s.mu.waiting[:0]
	}
	if len(s.mu.waiting) == 0 && cap(s.mu.waiting) > 1 {
		spareLists.Put(new(s.mu.waiting))
		s.mu.waiting = nil
	}
}

// admit reports whether a message may pass. If it must not be sent, it passes without its message.
// REQUIRES: mu held.
func (s *sender) admit(o *outgoing) bool {
	if o.qos > 0 && s.mu.active >= s.window {
		return false
	}
	if s.rejoin(o) {
		return true
	}
	if reason, drops := s.dropReason(o); drops {
		s.conn.server.dropped[reason].Add(1)
		s.settleSoon(o.from, messaging.Rejected) // A dead-letter exchange gets it.
		o.message = nil
	} else if o.qos > 0 {
		o.flight = s.newFlight(o)
	}
	return true
}

func (s *sender) dropReason(o *outgoing) (reason figures.MQTTDrop, drops bool) {
	if o.expires && !o.dup { // The client may have begun to receive a redelivered message.
		if _, alive := o.remaining(); !alive {
			return figures.MQTTExpired, true
		}
	}
	if !o.hasTopic {
		return figures.MQTTNoTopic, true
	}
	if most := int(s.conn.maxSize); outgoingSize+len(o.topic)+len(o.properties)+len(o.payload)+5*len(o.ids) <= most {
		return 0, false
	}
	p := s.packetOf(o)
	return figures.MQTTTooLarge, p.Size(s.conn.version) > int(s.conn.maxSize)
}

// packetOf returns a message's packet, without an alias.
func (s *sender) packetOf(o *outgoing) mqtt.Publish {
	p := mqtt.Publish{Topic: o.topic, QoS: o.qos, Retain: o.retain, Dup: o.dup && o.qos > 0, Payload: o.payload}
	if o.slashed {
		p.Topic = appendTopic(nil, p.Topic)
	}
	if o.flight != nil {
		p.ID = o.flight.id
	}
	if s.conn.version < mqtt.V5 {
		return p
	}
	p.Properties = slices.Clip(o.properties)
	if o.expires {
		seconds, _ := o.remaining()
		p.Properties = p.Properties.WithNumber(mqtt.MessageExpiry, seconds)
	}
	for _, id := range o.ids {
		p.Properties = p.Properties.WithNumber(mqtt.SubscriptionID, id)
	}
	return p
}

// appendPublish appends a message. The first topics get aliases. REQUIRES: mu held.
func (s *sender) appendPublish(dst []byte, o *outgoing) []byte {
	p := s.packetOf(o)
	const aliasSize = 3 + 2 // the property, and what it may add to two lengths
	if s.maxAliases > 0 && p.Size(mqtt.V5)+aliasSize <= int(s.conn.maxSize) {
		if alias := s.mu.aliases[string(p.Topic)]; alias > 0 {
			p.Topic, p.Properties = nil, p.Properties.WithNumber(mqtt.TopicAlias, alias)
		} else if alias := uint32(len(s.mu.aliases) + 1); int(alias) <= s.maxAliases {
			base.Put(&s.mu.aliases, string(p.Topic), alias)
			p.Properties = p.Properties.WithNumber(mqtt.TopicAlias, alias)
		}
	}
	if o.flight == nil {
		s.settleSoon(o.from, messaging.Acked)
	} else {
		o.flight.isWritten = true
	}
	return p.Append(dst, s.conn.version)
}
