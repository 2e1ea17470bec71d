package mqttserver

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// maxInbound is the broker's Receive Maximum: the messages of QoS 2 that a client may leave unreleased.
	// A client of an older version can't know it, and may have maxOldInbound. That is the window in which a
	// group recognizes a producer's repeated message.
	maxInbound, maxOldInbound = 1024, 8192
	// maxRetained bounds one retained message, in bytes, because every broker keeps it in memory.
	maxRetained = 4 << 20
)

// inbound holds the client's messages of QoS 2, from PUBLISH to PUBREL.
type inbound struct {
	producer, last uint64            // the name and the latest number under which they are published
	settled        uint64            // no message up to this number is in doubt
	sequences      map[uint16]uint64 // by packet id; 0 for a message that must not be published again
}

// publish handles PUBLISH.
func (c *connection) publish(packet mqtt.Packet) error {
	p, err := packet.Publish(c.version)
	if err == nil {
		err = c.resolveAlias(&p)
	}
	if err != nil || (p.QoS > 0 && c.State() != messaging.Running) { // The client misses the answer, and so knows.
		return err
	}
	if c.dropsAsReplaced(&p) {
		c.server.dropped[figures.MQTTReplaced].Add(1)
		return nil
	}
	m := new(c.messageFrom(&p))
	routed, err := c.check(m)
	if err != nil {
		return err
	}
	a := answer{kind: mqtt.KindPubAck, id: p.ID}
	if !routed {
		a.reason = mqtt.NoSubscribers
	}
	sequence, isRepeated := c.inbound.sequences[p.ID]
	if p.QoS >= 2 {
		a.kind = mqtt.KindPubRec
	}
	if p.QoS < 2 {
		sequence, isRepeated = 0, false
	} else if !isRepeated {
		if sequence, err = c.receive(p.ID); err != nil {
			return err
		}
	} else if sequence == 0 {
		repeated := a
		return c.inOrder(func() error { c.answerRepeated(repeated); return nil })
	}
	a.sequence = sequence
	properties, err := c.propertiesFor(m, c.inbound.producer, sequence)
	// The message is retained before it is routed. So a new subscriber gets it in at least one of the two ways.
	if err == nil && m.retain && !isRepeated {
		err = c.retain(m, &a)
	}
	if err != nil {
		if p.QoS == 2 && !isRepeated {
			delete(c.inbound.sequences, p.ID)
		}
		return err
	}
	if c.batch.isEmpty() { // This saves the closure's memory.
		return c.route(m.topic, properties, m.payload, m.retain, a)
	}
	c.batch.messages++
	topic, payload, retained, later := m.topic, m.payload, m.retain, a
	return c.inOrder(func() error { return c.route(topic, properties, payload, retained, later) })
}

func (c *connection) resolveAlias(p *mqtt.Publish) error {
	v, found := p.Properties.Get(mqtt.TopicAlias)
	switch alias := v.Number; {
	case !found:
	case alias == 0 || alias > c.server.MaxAliases:
		return mqtt.Errorf(mqtt.BadAlias, "the topic alias %d is not from 1 to %d", alias, c.server.MaxAliases)
	case len(p.Topic) > 0:
		base.Put(&c.aliases, alias, bytes.Clone(p.Topic))
	case c.aliases[alias] == nil:
		return mqtt.Errorf(mqtt.ProtocolError, "the topic alias %d stands for no topic yet", alias)
	default:
		p.Topic = c.aliases[alias]
	}
	return nil
}

// messageFrom returns the message of a packet. It points into the packet.
func (c *connection) messageFrom(p *mqtt.Publish) message {
	m := message{topic: p.Topic, payload: p.Payload, properties: p.Properties.Content(), qos: p.QoS, retain: p.Retain}
	if c.sendsOrigin || p.Retain { // A later subscription can get a retained message.
		m.origin = c.origin
	}
	if v, found := p.Properties.Get(mqtt.MessageExpiry); found {
		m.expires, m.lifetime, m.born = true, v.Number, time.Now().UnixMilli()
	}
	if m.qos == 2 {
		m.uid = base.RandomID()
	}
	return m
}

// check returns an error unless the client may publish the message. It reports whether anybody subscribes.
func (c *connection) check(m *message) (routed bool, err error) {
	key := c.keyOf(m.topic)
	switch {
	case len(key) > maxKey:
		return false, mqtt.Errorf(mqtt.BadTopic, "the topic %.40q… has %d bytes, and the limit is %d", m.topic, len(key), maxKey)
	case len(m.payload) > c.server.MaxMessage:
		return false, mqtt.Errorf(mqtt.TooLarge, "a payload has %d bytes, and the limit is %d", len(m.payload), c.server.MaxMessage)
	}
	return c.Plain.Publisher.IsRouted(c.server.exchange, key)
}

// keyOf returns a topic's routing key, which is valid until the next call.
func (c *connection) keyOf(topic []byte) []byte {
	c.key = c.form.AppendKey(c.key[:0], topic)
	return c.key
}

func (c *connection) propertiesFor(m *message, producer, sequence uint64) (amqp.RawProperties, error) {
	p := m.encodeProperties(c.form, producer, sequence)
	if len(p) > c.server.MaxProperties {
		return nil, mqtt.Errorf(mqtt.TooLarge, "a message's properties take %d bytes, but an AMQP frame holds only %d", len(p), c.server.MaxProperties)
	}
	return p, nil
}

// receive notes a new message of QoS 2. It returns its sequence number, or 0 if the session does not last.
func (c *connection) receive(id uint16) (sequence uint64, err error) {
	in, most := &c.inbound, maxOldInbound
	if c.version == mqtt.V5 {
		most = maxInbound
	}
	if len(in.sequences) >= most {
		return 0, mqtt.Errorf(mqtt.TooManyInFlight, "more than %d messages of QoS 2 await their PUBREL", most)
	}
	if c.persistent {
		in.last++
		if in.producer == 0 {
			in.producer = base.RandomID()
		}
		c.batch.parts |= mqttstate.FlightsPart
	}
	base.Put(&in.sequences, id, in.last)
	return in.last, nil
}

// noteStored marks the messages that their queues have confirmed, so that a repeated PUBLISH is only answered. It must not
// be published again, because the queues may have forgotten its number by then. noteStored returns the sequence number
// before the first message that is still in doubt.
func (c *connection) noteStored() (settled uint64) {
	stored := c.answers.takeStored()
	slices.Sort(stored)
	settled = c.inbound.last
	for id, sequence := range c.inbound.sequences {
		if _, is := slices.BinarySearch(stored, sequence); is {
			c.inbound.sequences[id] = 0
		} else if sequence > 0 {
			settled = min(settled, sequence-1)
		}
	}
	return settled
}

// release handles PUBREL. A persistent session repeats it if its connection has ended before PUBCOMP. That gets no
// error, because mqtt.js would report the stored message as failed.
func (c *connection) release(id uint16) {
	_, found := c.inbound.sequences[id]
	delete(c.inbound.sequences, id)
	if found && c.persistent {
		c.batch.parts |= mqttstate.FlightsPart
	}
	reason := mqtt.Success
	if !found && !c.persistent {
		reason = mqtt.UnknownID
	}
	_ = c.inOrder(func() error { c.sendAck(mqtt.KindPubComp, id, reason); return nil }) // It can't fail.
}

// retain adds a retained message to the batch, and notes that in its answer.
func (c *connection) retain(m *message, a *answer) error {
	stamped := *m
	stamped.uid = cmp.Or(m.uid, c.tickets.stamp)
	r := stamped.retained(c.form)
	if len(r.Message) > maxRetained {
		return mqtt.Errorf(mqtt.QuotaExceeded, "a retained message has %d bytes, and the limit is %d", len(r.Message), maxRetained)
	}
	growth, err := c.server.growthBy(c.vhost, r, c.batch.retained)
	if err != nil {
		return err
	}
	if len(c.batch.ops) == 0 {
		c.openTicket()
	}
	if c.batch.ticket != nil {
		a.retained = c.tickets.nextNumber()
		replaced := r.Size() - growth
		c.batch.ticketBytes += r.Size() + replaced
	}
	pending := pendingRetain{Retained: r, then: len(c.batch.then), number: a.retained}
	if m.qos == 2 {
		pending.id = a.id
	}
	c.batch.retained += growth
	c.batch.retains = append(c.batch.retains, pending)
	c.batch.ops = retainAs(c.batch.ops, c.vhost, c.client, c.holder, r)
	return nil
}

// route publishes a message to the exchange. Its confirm is the answer, if the packet has an id.
func (c *connection) route(topic []byte, properties amqp.RawProperties, payload []byte, retained bool, a answer) (err error) {
	ch := c.Plain
	if a.id != 0 {
		if c.State() != messaging.Running {
			return nil
		}
		if c.confirmed == nil {
			if c.confirmed, err = c.openChannel(); err != nil {
				return err
			}
			_ = c.confirmed.EnableConfirms() // A new channel has no transaction.
		}
		ch = c.confirmed.Channel
		c.answers.due.Add(a)
	}
	return c.publishOn(ch, topic, properties, payload, retained)
}

func (c *connection) publishOn(ch *messaging.Channel, topic []byte, properties amqp.RawProperties, payload []byte, retained bool) error {
	if !ch.IsOpen() && !ch.TakesLatePublishes() {
		return nil
	}
	err := ch.Publisher.BeginPublish(c.server.exchange, c.keyOf(topic), false)
	if err == nil && hasDot(topic) && c.checkForm() != nil { // The key may have missed the converted bindings.
		c.server.dropped[figures.MQTTReplaced].Add(1)
		return errFormChanged
	}
	if err == nil {
		ch.Publisher.SetRetained(retained)
		err = ch.Publisher.SetProperties(properties, uint64(len(payload)))
	}
	if err == nil && len(payload) > 0 {
		err = ch.Publisher.AddBody(payload)
	}
	return err
}
