package mqttserver

import (
	"cmp"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// This file uses three terms from other files:
//
//   - The batch collects the connection's changes for the topology, and the work that waits for their commit.
//   - A ticket is a writer's place in the line for a retained topic: see ticket.go.
//   - The form is the cluster's rule for turning a topic into a routing key: see topology.TopicKeys.

// maxRetained bounds one retained message, in bytes, because every broker keeps it in memory.
const maxRetained = 4 << 20

// publication is a client's message on its way from the PUBLISH to the exchange.
type publication struct {
	conn       *connection
	message    message
	properties amqp.RawProperties
	answer     answer // at QoS 0, it has the id 0, and is never sent
}

// publish handles PUBLISH.
func (c *connection) publish(packet mqtt.Packet) error {
	p, err := packet.Publish(c.version)
	if err == nil {
		err = c.aliases.resolve(&p, c.server.MaxAliases)
	}
	if err != nil {
		return err
	}
	// A closing connection drops a message of QoS 1 or 2. The client gets no answer, so it knows of the failure.
	if p.QoS > 0 && c.State() != messaging.Running {
		return nil
	}
	// If a newer connection has taken the session, this one drops a message with RETAIN. During an alarm it drops
	// others too, once a budget for such late messages is used up.
	if c.dropsAsReplaced(&p) {
		c.server.dropped[figures.MQTTReplaced].Add(1)
		return nil
	}
	pub := publication{conn: c, message: c.messageFrom(&p), answer: answer{kind: mqtt.KindPubAck, id: p.ID}}
	routed, err := c.check(&pub.message)
	if err != nil {
		return err
	}
	if !routed {
		pub.answer.reason = mqtt.NoSubscribers
	}
	if p.QoS == 2 {
		return pub.publishExactlyOnce()
	}
	if err := pub.prepare(); err != nil {
		return err
	}
	return pub.routeInTurn()
}

// publishExactlyOnce handles a message of QoS 2. c.inbound keeps its packet id until PUBREL, so a known id marks a
// repeat. A persistent session also gives the message a sequence number, and saves both before it routes the message.
func (p *publication) publishExactlyOnce() error {
	c, id := p.conn, p.answer.id
	p.answer.kind = mqtt.KindPubRec
	if sequence, isRepeat := c.inbound.sequences[id]; isRepeat {
		return p.repeat(sequence)
	}
	sequence, err := c.inbound.receive(id, c.version, c.persistent)
	if err != nil {
		return err
	}
	p.answer.sequence = sequence
	if c.persistent {
		c.batch.parts |= mqttstate.FlightsPart
	}
	if err := p.prepare(); err != nil {
		c.inbound.forget(id) // The client's next attempt must not count as a repeat.
		return err
	}
	return p.routeInTurn()
}

// repeat handles a message of QoS 2 that the client has sent before. It never retains the message again.
func (p *publication) repeat(sequence uint64) error {
	if sequence == 0 { // The message is known to be stored, or the session is clean.
		c, a := p.conn, p.answer // The closure takes copies, so that p need not move to the heap.
		return c.batch.inOrder(func() error { c.answerRepeated(a); return nil })
	}
	// The first attempt may have failed. So route again under the same number, by which the queues drop a duplicate.
	p.answer.sequence = sequence
	if err := p.encodeProperties(); err != nil {
		return err
	}
	return p.routeInTurn()
}

// prepare encodes a new message's properties, and retains the message if it has RETAIN. That precedes the routing, so
// a client that subscribes meanwhile gets the retained message, the routed one, or both.
func (p *publication) prepare() error {
	if err := p.encodeProperties(); err != nil {
		return err
	}
	if p.message.retain {
		return p.retain()
	}
	return nil
}

func (p *publication) encodeProperties() (err error) {
	p.properties, err = p.conn.propertiesFor(&p.message, p.conn.inbound.producer, p.answer.sequence)
	return err
}

// retain adds a retained message to the batch, and notes that in its answer. The message can still fail at two later
// points, and retain prepares for both:
//
//   - The batch's commit refuses it because of a limit. batch.dropRefused then drops the waiting work from this
//     message on, and the packet id of QoS 2 is freed. The pendingRetain records that position and that id.
//   - A queue refuses it after the commit. The message's number (answer.retained) matches that refusal with the
//     message, and ticket.withdraw then removes the retained message that has the same bytes.
//
// The withdrawal must not hit an equal, later message. A message of QoS 2 differs by its random uid. Any other gets
// the stamp as its uid: a number that differs for each of the connection's open tickets.
func (p *publication) retain() error {
	c, m, a := p.conn, &p.message, &p.answer
	stamped := *m
	stamped.uid = cmp.Or(m.uid, c.tickets.stamp)
	r := stamped.retained(c.server.retainedForm())
	if len(r.Message) > maxRetained {
		return mqtt.Errorf(mqtt.QuotaExceeded, "a retained message has %d bytes, and the limit is %d", len(r.Message), maxRetained)
	}
	growth, err := c.server.quota().growthBy(c.vhost, r, c.batch.retained)
	if err != nil {
		return err
	}
	if len(c.batch.ops) == 0 { // The batch's first retained message begins the ticket for all of them.
		t, beginOp := c.server.beginTicket(c.vhost, c.client, c.holder)
		c.batch.ops = c.tickets.begin(c.Connection, t, beginOp)
		c.batch.ticket = t
	}
	a.retained = c.tickets.nextNumber()
	replaced := r.Size() - growth // the size of the topic's former retained message
	c.batch.ticketBytes += r.Size() + replaced
	pending := pendingRetain{Retained: r, then: len(c.batch.then), number: a.retained}
	if m.qos == 2 {
		pending.id = a.id
	}
	c.batch.retained += growth
	c.batch.retains = append(c.batch.retains, pending)
	c.batch.ops = retainAs(c.batch.ops, c.vhost, c.client, c.holder, r)
	return nil
}

// routeInTurn routes the message: at once if the batch is empty, and otherwise after the batch's commit.
func (p *publication) routeInTurn() error {
	c, m := p.conn, &p.message
	if c.batch.isEmpty() { // inOrder would route at once too, but would allocate a closure.
		return c.route(m.topic, p.properties, m.payload, m.retain, p.answer)
	}
	c.batch.messages++
	// The closure takes copies, so that p need not move to the heap.
	topic, properties, payload, retained, a := m.topic, p.properties, m.payload, m.retain, p.answer
	return c.batch.inOrder(func() error { return c.route(topic, properties, payload, retained, a) })
}

// messageFrom returns the message of a packet. It points into the packet.
func (c *connection) messageFrom(p *mqtt.Publish) message {
	m := message{topic: p.Topic, payload: p.Payload, properties: p.Properties.Content(), qos: p.QoS, retain: p.Retain}
	// The origin is a hash of the client id. By it, a subscription with No Local skips its client's own messages. A
	// retained message always has it, because the publisher may subscribe later.
	if c.sendsOrigin || p.Retain {
		m.origin = c.origin
	}
	if v, found := p.Properties.Get(mqtt.MessageExpiry); found {
		m.expires, m.lifetime, m.born = true, v.Number, c.server.Clock.Now().UnixMilli()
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
	routed, err = c.Plain.Publisher.IsRouted(c.server.exchange, key)
	if err != nil {
		return false, err
	}
	return routed || c.server.reachesAWildcard(c.vhost, c.form, m.topic), c.spelling.checkPublished(m.topic)
}

// reachesAWildcard reports whether a topic reaches a queue although its key matches no binding.
func (s *Server) reachesAWildcard(vhost string, form mqttstate.KeyForm, topic []byte) bool {
	find := s.finderFor(form, topic)
	if find == nil {
		return false
	}
	var queues []*topology.Queue
	s.Store.View(func(t *topology.State) {
		queues, _, _ = find(t, vhost, s.exchange, topology.Message{Key: form.AppendKey(nil, topic)}, nil)
	})
	return len(queues) > 0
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

// release handles PUBREL. The client of a persistent session repeats PUBREL if its connection has ended before
// PUBCOMP. The packet id is then unknown, but the repeat gets no error, because the library mqtt.js would report the
// stored message as failed.
func (c *connection) release(id uint16) {
	found := c.inbound.forget(id)
	if found && c.persistent {
		c.batch.parts |= mqttstate.FlightsPart
	}
	reason := mqtt.Success
	if !found && !c.persistent {
		reason = mqtt.UnknownID
	}
	_ = c.batch.inOrder(func() error { c.sendAck(mqtt.KindPubComp, id, reason); return nil }) // It can't fail.
}

// route publishes a message to the exchange. At QoS 1 and 2, where the packet has an id, the client gets the answer
// once the queues have confirmed the message.
func (c *connection) route(topic []byte, properties amqp.RawProperties, payload []byte, retained bool, a answer) (err error) {
	ch := c.Plain // the channel without confirms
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

// publishOn passes a whole message to the channel's Publisher: first its routing key, then its properties, and then
// its body.
func (c *connection) publishOn(ch *messaging.Channel, topic []byte, properties amqp.RawProperties, payload []byte, retained bool) error {
	// While the connection closes, only the channel without confirms may still take publishes.
	if !ch.IsOpen() && !ch.TakesLatePublishes() {
		return nil
	}
	if err := ch.Publisher.BeginPublish(c.server.exchange, c.keyOf(topic), false); err != nil {
		return err
	}
	// The key of a topic with a dot depends on the form. If the cluster's form has just changed, the bindings have
	// their new keys already, and this outdated key may match none of them. So drop the message, and end the
	// connection. The metrics have no separate reason for this case, and count it as MQTTReplaced.
	if hasDot(topic) && c.checkForm() != nil {
		c.server.dropped[figures.MQTTReplaced].Add(1)
		return errFormChanged
	}
	ch.Publisher.SetRetained(retained)
	ch.Publisher.SetFinder(c.server.finderFor(c.form, topic))
	if err := ch.Publisher.SetProperties(properties, uint64(len(payload))); err != nil {
		return err
	}
	if len(payload) == 0 {
		return nil
	}
	return ch.Publisher.AddBody(payload)
}
