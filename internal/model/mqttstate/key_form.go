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

// AppendKey appends the routing key of a topic, or the pattern of a filter.
func (f KeyForm) AppendKey(dst, topic []byte) []byte {
	if f&Sparkplug != 0 {
		dst, topic = convertNamespace(dst, topic, ".", sparkplugDot, '/')
	}
	for _, c := range topic {
		switch {
		case c > '/':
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

// AppendTopic appends the topic of a routing key. It can work in place.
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

// convertNamespace moves the beginning of a first level such as spBv1.0 from a text to dst, and replaces its dot.
// It leaves other texts alone.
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

// Rekey returns a vhost's retained messages in the same order, with their keys in this form. If a topic's key is too
// long, or belongs to another topic too, Rekey returns only that topic.
func (f KeyForm) Rekey(all []*Retained) (rekeyed []*Retained, obstacle string) {
	rekeyed = slices.Clone(all)
	moved := map[string]*Retained{}
	for i, m := range all {
		topic := m.Topic()
		if strings.Contains(topic, ".") && f.Key(topic) != m.Key {
			rekeyed[i] = &Retained{Key: f.Key(topic), Expires: m.Expires, Message: m.Message}
			moved[rekeyed[i].Key] = rekeyed[i]
		}
	}
	for _, m := range rekeyed {
		if owner := moved[m.Key]; owner != nil && (owner != m || len(m.Key) > MaxKey) {
			return nil, owner.Topic()
		}
	}
	return rekeyed, ""
}

// BoundFilters yields the queue of each subscription, and its filter without the prefix of a shared subscription.
// own has the names of the session's own queues.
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
