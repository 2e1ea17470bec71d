package mqttserver

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// outgoing is a message on its way to one client. With QoS 1 or 2, it gets a flight, which tracks it until the client
// has acknowledged it. The window is the number of flights that the client may have at once.
type outgoing struct {
	*message                // nil once the sender has decided not to send it
	ids            []uint32 // the identifiers of the subscriptions
	from           source
	retained       *retainedList // if set, the entry stands for a long list of retained messages, and has no message
	flight         *flight       // nil for QoS 0, and until the window has room for the message
	size           int           // the bytes that the entry counts for while it waits
	place          uint64        // the message's number in its queue, from which its packet id is computed; else 0
	qos            byte          // of this copy; message.qos is the publisher's
	retain         bool          // of this copy; message.retain is the publisher's
	dup            bool          // the flag DUP: the client may have got the message before
	isFromRetained bool          // the entry belongs to the retained messages with which a subscription begins
	// slashed says that the client gets the topic with slashes for dots. The topics a.b and a/b can have the same
	// routing key, so without Server.isExact the filter a/b gets a message for a.b. The client must see a topic that matches its filter.
	slashed bool
}

// source names a delivery from one of the connection's queues. It is zero for other messages.
type source struct {
	ch      *channel
	tag     uint64
	handout messaging.Handout
}

// outgoingFor returns the one copy of a message that a client gets for all its subscriptions whose patterns match.
// It returns false if all of them refuse the message, for example because of the option No Local.
func outgoingFor(m *message, matched []*subscription) (o outgoing, wanted bool) {
	o.message = m
	o.size = outgoingSize + len(m.properties) + len(m.payload)
	o.slashed = hasDot(m.topic) // until a filter matches the topic as it is
	for _, s := range matched {
		if !s.refuses(m) {
			wanted = true
			o.addSubscription(s)
		}
	}
	return o, wanted
}

// addSubscription makes the copy satisfy one more subscription.
func (o *outgoing) addSubscription(s *subscription) {
	granted := min(o.message.qos, s.Options.QoS())
	o.qos = max(o.qos, granted)
	if o.message.retain && s.keepsRetain() {
		o.retain = true
	}
	if o.slashed && s.matches(string(o.topic)) {
		o.slashed = false
	}
	if s.ID != 0 && !slices.Contains(o.ids, s.ID) {
		o.ids = append(o.ids, s.ID)
	}
}

// dropReason reports whether the client must not get a message, and why.
func (s *sender) dropReason(o *outgoing) (reason figures.MQTTDrop, drops bool) {
	if o.expires && !o.dup { // A redelivery doesn't expire, because its first delivery may have begun.
		if _, alive := o.remaining(s.conn.server.Clock.Now()); !alive {
			return figures.MQTTExpired, true
		}
	}
	if !o.hasValidTopic {
		return figures.MQTTNoTopic, true
	}
	// outgoingSize exceeds all fixed parts of a packet, and a subscription's identifier takes at most 5 bytes.
	upperBound := outgoingSize + len(o.topic) + len(o.properties) + o.payloadSize() + 5*len(o.ids)
	if upperBound <= int(s.conn.maxSize) { // Most messages need no exact size.
		return 0, false
	}
	p := s.packetOf(o)
	return figures.MQTTTooLarge, p.Size(s.conn.version) > int(s.conn.maxSize)
}

// packetOf returns a message's packet, without an alias.
func (s *sender) packetOf(o *outgoing) mqtt.Publish {
	p := mqtt.Publish{Topic: o.topic, QoS: o.qos, Retain: o.retain, Dup: o.dup && o.qos > 0, Payload: o.payload}
	if s.isLarge(o) { // The packet only announces the size, and writeLarge sends the payload after it.
		p.Payload, p.Following = nil, o.payloadSize()
	}
	if o.slashed { // The way to the routing key and back turns the dots into slashes.
		p.Topic = s.conn.form.AppendTopic(nil, s.conn.form.AppendKey(nil, p.Topic))
	}
	if o.flight != nil {
		p.ID = o.flight.id
	}
	if s.conn.version < mqtt.V5 {
		return p
	}
	p.Properties = slices.Clip(o.properties) // Clients share these bytes. After Clip, an append copies them.
	if o.expires {
		seconds, _ := o.remaining(s.conn.server.Clock.Now())
		p.Properties = p.Properties.WithNumber(mqtt.MessageExpiry, seconds)
	}
	for _, id := range o.ids {
		p.Properties = p.Properties.WithNumber(mqtt.SubscriptionID, id)
	}
	return p
}

// appendPublish appends a message, without a large payload. Each new topic gets an alias, until the client's aliases
// are used up. The client doesn't acknowledge a message of QoS 0, so the broker acks it in its queue as soon as the
// payload is in memory. If o.kept is set, the payload is still in the queue. REQUIRES: mu held.
func (s *sender) appendPublish(dst []byte, o *outgoing) []byte {
	p := s.packetOf(o)
	// An alias must not make the packet too large for the client. Its property takes 3 bytes, and the encoded lengths
	// of the properties and of the packet may each grow by 1.
	const aliasSize = 3 + 2
	if s.maxAliases > 0 && p.Size(mqtt.V5)+aliasSize <= int(s.conn.maxSize) {
		if alias := s.mu.aliases[string(p.Topic)]; alias > 0 {
			p.Topic = nil
			p.Properties = p.Properties.WithNumber(mqtt.TopicAlias, alias)
		} else if alias := uint32(len(s.mu.aliases) + 1); int(alias) <= s.maxAliases {
			base.Put(&s.mu.aliases, string(p.Topic), alias)
			p.Properties = p.Properties.WithNumber(mqtt.TopicAlias, alias)
		}
	}
	// Note the size of the largest properties, which holdOutput charges to the broker's memory budget for output.
	s.mu.maxProperties = max(s.mu.maxProperties, len(p.Properties))
	if o.flight != nil {
		o.flight.isWritten = true
	} else if o.kept == nil { // The payload is loaded already. Otherwise writeLarge settles the message.
		s.settleSoon(o.from, sentAtMostOnce)
	}
	return p.Append(dst, s.conn.version)
}

// writeLarge sends a message with a large payload. REQUIRES: mu held. If o.kept is set, the payload is still in its
// queue, and the connection loads it later.
func (s *sender) writeLarge(o *outgoing) {
	head, body := s.appendPublish(nil, o), o.kept
	if body == nil {
		body = messaging.SharedBody(o.payload)
	}
	if s.conn.IsWeb() {
		head = websocket.Wrap(head, 0, body.Size(), false)
	}
	var loaded func() // settles a message of QoS 0, once the connection has loaded its payload
	if o.flight == nil && o.kept != nil {
		loaded = s.settler(o.from)
	}
	s.conn.SendBody(head, body, loaded)
	s.mu.unwritten += len(head) + body.Size()
	s.uncount(o)
}

// settler returns a function that acks a delivery. That function takes the sender's mutex.
func (s *sender) settler(from source) func() {
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.settleSoon(from, sentAtMostOnce)
	}
}
