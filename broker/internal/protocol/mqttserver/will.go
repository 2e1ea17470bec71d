package mqttserver

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/inprocess"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A will is a message that the broker publishes for a client whose connection ends without a clean DISCONNECT.
// CONNECT stores the will in the session, so it survives the loss of the client's broker. When the will is due, the
// steward or the client's next CONNECT calls PublishWill.
//
// A session's holder is its current owner: a connection, or the steward. Each new holder has a new id. A ticket is a
// writer's place in the line for a retained topic. It makes the topic's messages reach their queues in the order in
// which they were retained.

// encodeWill checks a will as if it were published now, and returns the bytes that the session stores:
//
//	[ 0 (1 byte) | user ] | exchange | envelope | payload
//
// The user and the exchange each follow their length. The part in brackets is absent if the user's rights come from
// another login backend, because checkWill can check only the rights that the topology holds.
func (c *connection) encodeWill(p *mqtt.Publish) ([]byte, error) {
	m := new(c.messageFrom(p))
	if _, err := c.check(m); err != nil {
		return nil, err
	}
	if _, err := c.propertiesFor(m, 0, 0); err != nil {
		return nil, err
	}
	var head []byte
	if c.willUser != "" {
		head = varint.AppendBytes([]byte{0}, c.willUser)
	}
	return append(m.appendEnvelope(varint.AppendBytes(head, c.server.Exchange)), m.payload...), nil
}

// will is a session's will that is due.
type will struct {
	*message
	vhost, exchange string
	user            string            // whose rights checkWill checks; "" if they are checked only at CONNECT
	form            mqttstate.KeyForm // the cluster's rule for turning a topic into a routing key
	key             []byte

	isRetained bool // retainWill has stored it
}

// decodeWill returns the stored parts of a will. Its message is nil if there is none.
func decodeWill(stored []byte) *will {
	r := varint.NewReader(stored)
	w := &will{exchange: r.Text()}
	if w.exchange == "" { // A leading 0 byte reads as an empty text. It announces a user before the exchange.
		w.user, w.exchange = r.Text(), r.Text()
	}
	w.message = parseMessage(r.Rest())
	return w
}

// parseWill returns nil if the session has no will.
func (s *Server) parseWill(vhost string, held *mqttstate.Session) *will {
	w := decodeWill(held.Will)
	if w.message == nil {
		return nil
	}
	w.vhost = vhost
	w.form = s.topicKeys().Form
	w.born = s.Clock.Now().UnixMilli() // The message's expiry counts from now, and not from CONNECT.
	w.key = w.form.AppendKey(nil, w.topic)
	return w
}

// cancelWillEarly deletes the will if the client's unread input, "rest", holds a clean DISCONNECT. During an alarm,
// that packet waits behind the client's blocked publishes. If the client reconnected before the reader got to it,
// the new CONNECT would publish the will by mistake.
func (c *connection) cancelWillEarly(ctx context.Context, rest []byte) {
	session := c.server.Sessions.Session(c.vhost, c.client)
	if session == nil || len(session.Will) == 0 || !c.disconnectsCleanly(rest) {
		return
	}
	c.WaitFor(func() {
		// The change carries no will, so saving its WillPart deletes the stored one. After a failure, the reader tries
		// again when it handles the DISCONNECT.
		_ = c.server.Sessions.Change(ctx, c.vhost, c.changeOf(mqttstate.WillPart))
	})
}

// disconnectsCleanly reports whether the packets lead to a DISCONNECT that asks for no will.
func (c *connection) disconnectsCleanly(input []byte) bool {
	for {
		p, size, err := mqtt.Cut(input, c.server.maxPacket())
		if err != nil || size == 0 {
			return false
		}
		if p.Kind == mqtt.KindDisconnect {
			reason, _, err := p.Disconnect(c.version)
			return err == nil && reason == mqtt.Success
		}
		input = input[size:]
	}
}

// PublishWill returns once the queues have stored a session's will, or the will is refused for good. After an error
// the caller must keep the will, so that it is published again. The argument "held" is the session as it was when the
// caller became its holder.
func (s *Server) PublishWill(ctx context.Context, vhost string, held *mqttstate.Session) error {
	w := s.parseWill(vhost, held)
	if w == nil {
		return nil
	}
	if err := s.checkWill(w, held.Client); err != nil {
		s.refuseWill(w, err)
		return nil
	}
	t, err := s.retainWill(ctx, held, w)
	if err != nil {
		return err
	}
	if !s.Sessions.Holds(vhost, held.Client, held.ID) {
		return nil // The will is left to the session's new holder.
	}
	if err := s.routeWill(ctx, w); err != nil {
		return err
	}
	// The steward (held.Tidying) spares a commit, because its tickets end anyway when it gives the session up.
	if t == nil || held.Tidying {
		return nil
	}
	return t.end(ctx)
}

// QueuesOfWill returns the queues that would get a session's will now. It ignores the will's properties. The steward
// uses the result to check that the brokers have room for the will.
func (s *Server) QueuesOfWill(vhost string, session *mqttstate.Session) (queues []*topology.Queue) {
	w := s.parseWill(vhost, session)
	if w == nil {
		return nil
	}
	find := s.finderFor(w.form, w.topic)
	if find == nil {
		find = (*topology.State).RouteMessage
	}
	s.Store.View(func(t *topology.State) {
		m := topology.Message{Key: w.key, Headers: func() amqp.Table { return nil }}
		// The only errors are a missing vhost or exchange, and then no queue gets the will.
		queues, _, _ = find(t, vhost, []byte(w.exchange), m, nil)
	})
	return queues
}

// checkWill returns an error if the will's user is deleted, or has lost the right to publish it.
func (s *Server) checkWill(w *will, client string) (err error) {
	if len(w.key) > maxKey { // The key fitted at CONNECT, but the form may have changed since.
		return errors.New("its routing key is too long with mqtt.sparkplug")
	}
	if w.user == "" {
		return nil
	}
	s.Store.View(func(t *topology.State) {
		check := func(key string) *amqp.Error {
			return t.CheckClientTopics(w.user, client, users.Write, t.Exchange(w.vhost, w.exchange), key)
		}
		refusal := cmp.Or(
			t.CheckAccess(w.user, w.vhost, users.Write, topology.ExchangeKind, w.exchange),
			check(string(w.key)),
		)
		allows := func(key string) bool { return check(key) == nil }
		if refusal == nil && s.isExact() && w.form.Misleads(string(w.topic), allows, w.user, client) {
			refusal = refusedSpelling(string(w.topic), w.user)
		}
		// A nil pointer must not be assigned to err, which would then differ from nil.
		if refusal != nil {
			err = refusal
		}
	})
	return err
}

// refuseWill reports a will that is dropped for good.
func (s *Server) refuseWill(w *will, why error) {
	s.dropped[figures.MQTTWillRefused].Add(1)
	s.Transport.Log.Warn("a will is refused", "vhost", w.vhost, "topic", string(w.topic), "err", why)
}

// retainWill stores a will with the flag RETAIN as its topic's retained message. It takes a ticket, and waits for
// the topic's earlier writers. It returns no ticket if the will lacks the flag, or exceeds the limit on retained
// messages.
func (s *Server) retainWill(ctx context.Context, held *mqttstate.Session, w *will) (*ticket, error) {
	if !w.retain {
		return nil, nil
	}
	retained := w.retained(s.retainedForm())
	t, ops := s.beginTicket(w.vhost, held.Client, held.ID)
	// This call only checks the limit, so that a hopeless change stays out of the log.
	_, err := s.quota().growthBy(w.vhost, retained, 0)
	if err == nil {
		_, err = s.Sessions.RecordWithin(ctx, s.Store.MQTTLimits(), retainAs(ops, w.vhost, held.Client, held.ID, retained))
	}
	if mqttsessions.IsRefusal(err) {
		s.Transport.Log.Warn("a will is not retained, because the retained messages have reached their limit",
			"vhost", w.vhost, "topic", string(w.topic))
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	w.isRetained = true
	t.await()
	return t, nil
}

// routeWill publishes a will to its exchange, and waits until the queues have stored it.
func (s *Server) routeWill(ctx context.Context, w *will) error {
	client, err := inprocess.Open(ctx, s.Transport.Service, inprocess.Work{Vhost: w.vhost, Protocol: "MQTT", CountsAs: sharedLabel, Purpose: "MQTT will"})
	if err != nil {
		return err
	}
	defer client.Close()
	// Only a will of QoS 2 has a uid. The uid then names an idempotent producer, and the will is that producer's
	// message 1. So a second attempt adds no copy.
	var producer, sequence uint64
	if w.uid != 0 {
		producer, sequence = w.uid, 1
	}
	err = client.Store([]byte(w.exchange), w.key, w.encodeProperties(w.form, producer, sequence), w.payload, w.isRetained, s.finderFor(w.form, w.topic))
	switch {
	case errors.Is(err, inprocess.ErrRefused):
		s.refuseWill(w, err)
	case err != nil:
		return errNotStored
	}
	return nil
}
