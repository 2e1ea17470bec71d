package mqttstate

import (
	"bytes"
	"iter"
	"slices"
	"strings"
)

// MaxKey is the length of the longest routing key, in bytes.
const MaxKey = 255

// KeyForm says how a topic becomes a routing key. The forms differ only for topics with dots:
//
//	              spBv1.0/host/10.0.0.1
//	0             spBv1.0.host.10.0.0.1     RabbitMQ's default
//	LiteralDots   spBv1/0.host.10/0/0/1     dots and slashes swap, so each topic has a key of its own
//	Sparkplug     spBv1___0.host.10.0.0.1   RabbitMQ's mqtt.sparkplug
type KeyForm uint8

// The flags of a KeyForm. They can be combined.
const (
	LiteralDots KeyForm = 1 << iota
	Sparkplug
	KeyForms // the number of forms
)

const sparkplugDot = "___"

// AppendKey appends the routing key of a topic. For a topic filter, it appends the binding's pattern, in which MQTT's
// wildcard "+" becomes AMQP's "*".
func (f KeyForm) AppendKey(dst, topic []byte) []byte {
	if f&Sparkplug != 0 {
		dst, topic = convertNamespace(dst, topic, ".", sparkplugDot, '/')
	}
	for _, c := range topic {
		switch {
		case c > '/': // A shortcut for most bytes: all that change sort at or below the slash.
		case c == '/':
			c = '.'
		case c == '+':
			c = '*'
		case c == '.' && f&LiteralDots != 0:
			c = '/'
		}
		dst = append(dst, c)
	}
	return dst
}

// Key is like AppendKey, for a string.
func (f KeyForm) Key(topic string) string { return string(f.AppendKey(nil, []byte(topic))) }

// AppendTopic appends the topic of a routing key. dst may be key[:0], which converts the key in place.
func (f KeyForm) AppendTopic(dst, key []byte) []byte {
	if f&Sparkplug != 0 {
		dst, key = convertNamespace(dst, key, sparkplugDot, ".", '.')
	}
	for _, c := range key {
		switch {
		case c == '.':
			c = '/'
		case c == '/' && f&LiteralDots != 0:
			c = '.'
		}
		dst = append(dst, c)
	}
	return dst
}

// convertNamespace replaces the dot in a Sparkplug namespace, a first level such as spBv1.0. The text is a topic or a
// key, whose levels end at the separator, and in which the namespace's dot is spelled as the parameter "dot". The
// function appends "spBv1" and newDot to dst, and returns the text after the dot for the caller to convert. If the
// text doesn't begin with a namespace, it returns dst and the text unchanged.
func convertNamespace(dst, text []byte, dot, newDot string, separator byte) (_, rest []byte) {
	if !bytes.HasPrefix(text, []byte("spAv")) && !bytes.HasPrefix(text, []byte("spBv")) {
		return dst, text
	}
	level, _, hasMore := bytes.Cut(text, []byte{separator})
	name, minor, _ := bytes.Cut(level, []byte(dot))
	if !hasMore || !isNumber(name[len("spBv"):]) || !isNumber(minor) {
		return dst, text
	}
	return append(append(dst, name...), newDot...), text[len(name)+len(dot):]
}

func isNumber(b []byte) bool { return len(b) > 0 && len(bytes.TrimLeft(b, "0123456789")) == 0 }

// Rekey returns a vhost's retained messages in the same order, with their keys converted to this form. A message whose
// key stays is returned as the same pointer. Rekey fails if a new key is too long, or if two topics would share a key.
// It then returns no messages, and obstacle is a topic that caused the failure.
func (f KeyForm) Rekey(all []*Retained) (rekeyed []*Retained, obstacle string) {
	rekeyed = slices.Clone(all)
	moved := map[string]*Retained{} // the messages whose keys change, by new key
	for i, m := range all {
		topic := m.Topic()
		if strings.Contains(topic, ".") && f.Key(topic) != m.Key {
			rekeyed[i] = &Retained{Key: f.Key(topic), Expires: m.Expires, Message: m.Message}
			moved[rekeyed[i].Key] = rekeyed[i]
		}
	}
	// The map holds one message for each new key. If another message has that key too, two topics would share it.
	for _, m := range rekeyed {
		if owner := moved[m.Key]; owner != nil && (owner != m || len(m.Key) > MaxKey) {
			return nil, owner.Topic()
		}
	}
	return rekeyed, ""
}

// BoundFilters yields, for each subscription, the queue that gets its messages and the filter with which that queue
// is bound. For the shared subscription $share/GROUP/FILTER, that filter is FILTER. The parameter "own" names the
// session's two queues for its other subscriptions: one for QoS 0, and one for QoS 1 and 2.
func (s *Session) BoundFilters(own [2]string) iter.Seq2[string, string] {
	return func(yield func(queue, filter string) bool) {
		for filter, qos := range s.Filters() {
			queue := own[min(qos, 1)]
			if rest, isShared := strings.CutPrefix(filter, SharePrefix); isShared {
				queue = SharedQueue(filter)
				_, filter, _ = strings.Cut(rest, "/")
			}
			if !yield(queue, filter) {
				return
			}
		}
	}
}
