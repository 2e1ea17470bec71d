package mqttserver

import (
	"encoding/binary"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file holds a client's subscriptions. Each has a filter in MQTT's syntax, such as a/+/c, and a pattern for the
// topic exchange, such as a.*.c. The connection's field "form" is the rule that converts between the two.

const maxKey = mqttstate.MaxKey

// filterOf returns the filter of a binding's pattern.
func (c *connection) filterOf(pattern string) string {
	return strings.ReplaceAll(string(c.form.AppendTopic(nil, []byte(pattern))), "*", "+")
}

// subscription is one filter of a connection. It is immutable, except for owesRetained, which the reader owns.
type subscription struct {
	mqtt.Subscription
	conn     *connection
	topics   string // the filter, without the prefix of a shared subscription
	key      string // the pattern for its binding
	isShared bool
	// hasKeySyntax says that the filter has a dot or a star, so its pattern may match the keys of other topics.
	hasKeySyntax bool
	owesRetained bool // the client has not acknowledged all its retained messages: see retained_owed.go
}

// newSubscription returns nil for a filter that MQTT forbids, or that is too long.
func newSubscription(c *connection, given mqtt.Subscription) *subscription {
	s := &subscription{Subscription: given, conn: c, topics: given.Filter}
	if rest, is := strings.CutPrefix(s.Filter, mqttstate.SharePrefix); is {
		group, topics, _ := strings.Cut(rest, "/")
		s.topics, s.isShared = topics, true
		if !mqtt.IsTopic([]byte(group)) || len(group) > maxKey || s.Options.NoLocal() {
			return nil
		}
		// Grant at most QoS 1. A member's unacknowledged message goes to another member, so it may arrive twice.
		s.Options = s.Options.WithQoS(min(s.Options.QoS(), 1))
	}
	if !mqttstate.IsFilter(s.topics) {
		return nil
	}
	s.hasKeySyntax = strings.ContainsAny(s.topics, ".*")
	if s.key = c.form.Key(s.topics); s.key == "" || len(s.key) > maxKey {
		return nil
	}
	return s
}

// queue returns the name of the subscription's queue. A clean session has no queue of its own, but its user's rights
// are still checked for this name.
func (s *subscription) queue() string {
	if !s.isShared {
		return s.conn.queues[min(s.Options.QoS(), 1)]
	}
	return mqttstate.SharedQueue(s.Filter)
}

// sharedQueues returns the names of the queues of those subscriptions that are shared.
func sharedQueues(list []*subscription) (names []string) {
	for _, s := range list {
		if s.isShared {
			names = append(names, s.queue())
		}
	}
	return names
}

// refusal says why MQTT keeps a message from a subscription whose pattern matches its key, or returns nil.
func (s *subscription) refusal(m *message) *traces.Step {
	switch {
	case len(m.topic) > 0 && m.topic[0] == '$' && (s.topics[0] == '#' || s.topics[0] == '+'):
		return withheldSystem
	case m.origin != 0 && m.origin == s.conn.origin && s.isNoLocal(): // The origin identifies the publishing client.
		return withheldOwn
	case s.isLookalike(m):
		return withheldLookalike
	}
	return nil
}

func (s *subscription) refuses(m *message) bool { return s.refusal(m) != nil }

// isNoLocal reports whether the client must not get its own messages back. A bridge, which is another broker that
// connects as a client, gets them back only through a shared subscription.
func (s *subscription) isNoLocal() bool {
	return s.Options.NoLocal() || (s.conn.isBridge && !s.isShared)
}

// keepsRetain reports whether deliveries keep the publisher's flag RETAIN. They always do for a bridge.
func (s *subscription) keepsRetain() bool { return s.Options.KeepsRetain() || s.conn.isBridge }

// matches reports whether the filter matches a topic by the rules of MQTT, in which a dot separates nothing.
func (s *subscription) matches(topic string) bool { return mqttstate.Matches(s.topics, topic) }

// isLookalike reports whether the filter matches only the key of an MQTT client's message, and not its topic. An AMQP
// client's message has no topic but its key.
func (s *subscription) isLookalike(m *message) bool {
	if !m.isFromMQTT || !(s.hasKeySyntax || hasDot(m.topic)) {
		return false
	}
	return s.conn.server.isExact() && !s.matches(string(m.topic))
}

// owesRetainedBit is stored in a subscription's identifier, which needs only 28 bits.
const owesRetainedBit = 1 << 32

func appendSubscription(dst []byte, s *subscription) []byte {
	id := uint64(s.ID)
	if s.owesRetained {
		id |= owesRetainedBit
	}
	return binary.AppendUvarint(append(varint.AppendBytes(dst, s.Filter), byte(s.Options)), id)
}

// parseSubscriptions decodes a session's subscriptions.
func parseSubscriptions(c *connection, b []byte) (list []*subscription) {
	for r := varint.NewReader(b); r.Len() > 0 && !r.Failed(); {
		filter, options, id := r.Text(), mqtt.Options(r.Byte()), r.Uvarint()
		if s := newSubscription(c, mqtt.Subscription{Filter: filter, Options: options, ID: uint32(id)}); s != nil {
			s.owesRetained = id&owesRetainedBit != 0
			list = append(list, s)
		}
	}
	return list
}

// index finds the subscriptions whose patterns match a key.
type index struct {
	mqttstate.Tree[map[*subscription]struct{}]
}

func (x *index) add(s *subscription) {
	set, found := x.Get(s.key)
	if !found {
		set = map[*subscription]struct{}{}
		x.Put(s.key, set)
	}
	set[s] = struct{}{}
}

func (x *index) remove(s *subscription) {
	set, _ := x.Get(s.key)
	delete(set, s)
	if len(set) == 0 {
		x.Delete(s.key)
	}
}

// visit calls f with each subscription that matches a delivery, once for each matching key. A delivery's keys are
// its routing key, and those that an AMQP publisher has given in CC and BCC. A topic with a dot has further
// spellings, which only its publisher's broker has used for routing.
func (x *index) visit(d *messaging.Delivery, form mqttstate.KeyForm, f func(*subscription)) {
	x.visitKey(d.RoutingKey, f)
	for _, key := range d.BCC.Strings() {
		x.visitKey([]byte(key), f)
	}
	headers, _ := d.Properties.Headers()
	if topic := dottedTopicOf(headers, d.RoutingKey, form); topic != nil {
		for _, key := range form.Spellings(string(topic))[1:] {
			x.visitKey([]byte(key), f)
		}
	}
	if cc, _ := headers.Lookup("CC"); cc.Type == 'A' { // an array
		for key, rest, ok := amqp.CutField(cc.Bytes); ok; key, rest, ok = amqp.CutField(rest) {
			x.visitKey(key.Bytes, f)
		}
	}
}

func (x *index) visitKey(key []byte, f func(*subscription)) {
	x.VisitPatterns(string(key), func(set map[*subscription]struct{}) {
		for s := range set {
			f(s)
		}
	})
}
