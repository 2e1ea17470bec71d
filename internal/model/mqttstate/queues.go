package mqttstate

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The queues of sessions have the following names. Each kind has a different ending, so names of two kinds can't
// collide.
//
//	mqtt-subscription-CLIENTqos0, …qos1             RabbitMQ's names
//	mqtt-subscription-CLIENTqos0-HASH, …qos1-HASH   for an id with CR or LF, which no queue's name can have
//	mqtt-subscription-GROUP-HASH-shared             for a shared subscription
const (
	QueuePrefix = "mqtt-subscription-"
	SharePrefix = "$share/" // begins the filter of a shared subscription
	// ProducerPrefix begins the producer's name under which a persistent session publishes at QoS 2.
	ProducerPrefix = "mqtt-"
	// MaxClientID is the length of the longest id, in bytes, whose queues have valid names.
	MaxClientID = 255 - len(QueuePrefix+"qos1")

	sharedSuffix = "-shared"
)

// lineBreaks removes the characters that AMQP removes from a queue's name.
var lineBreaks = strings.NewReplacer("\r", "", "\n", "")

func hasLineBreak(text string) bool { return strings.ContainsAny(text, "\r\n") }

// shortened makes a text fit for a queue's name. It cuts the text to at most the given number of bytes, and removes
// CR, LF and invalid UTF-8.
func shortened(text string, most int) string {
	return lineBreaks.Replace(strings.ToValidUTF8(text[:min(len(text), most)], ""))
}

// SessionQueues returns the names of a session's queues: for QoS 0, and for QoS 1 and 2.
func SessionQueues(client string) [2]string {
	suffix := ""
	if hasLineBreak(client) {
		sum := sha256.Sum256([]byte(client))
		suffix = "-" + hex.EncodeToString(sum[:16])
		client = shortened(client, MaxClientID-len(suffix))
	}
	return [2]string{QueuePrefix + client + "qos0" + suffix, QueuePrefix + client + "qos1" + suffix}
}

// SharedQueue returns the name of a shared subscription's queue. REQUIRES: the filter begins with SharePrefix.
func SharedQueue(filter string) string {
	sum := sha256.Sum256([]byte(filter))
	group, _, _ := strings.Cut(filter[len(SharePrefix):], "/")
	return QueuePrefix + shortened(group, 64) + "-" + hex.EncodeToString(sum[:8]) + sharedSuffix
}

// IsSharedQueue reports whether a name has the form of SharedQueue's results.
func IsSharedQueue(name string) bool {
	return strings.HasPrefix(name, QueuePrefix) && strings.HasSuffix(name, sharedSuffix)
}

// Filters returns the filters of the session's subscriptions, with their QoS. Each subscription is stored as filter |
// options | identifier, and the low two bits of the options are the QoS.
func (s *Session) Filters() iter.Seq2[string, byte] {
	return func(yield func(string, byte) bool) {
		for r := varint.NewReader(s.Subscriptions); r.Len() > 0; {
			filter, options, _ := r.Text(), r.Byte(), r.Uvarint()
			if r.Failed() || !yield(filter, options&3) {
				return
			}
		}
	}
}

// CountSubscriptions returns the number of the session's subscriptions.
func (s *Session) CountSubscriptions() (n int) {
	for range s.Filters() {
		n++
	}
	return n
}

// HasOwnSubscription reports whether the session has a subscription that is not shared.
func (s *Session) HasOwnSubscription() bool {
	for filter := range s.Filters() {
		if !strings.HasPrefix(filter, SharePrefix) {
			return true
		}
	}
	return false
}

// SharedQueues returns the names of the queues of the session's shared subscriptions.
func (s *Session) SharedQueues() (names []string) {
	for filter := range s.Filters() {
		if strings.HasPrefix(filter, SharePrefix) {
			names = append(names, SharedQueue(filter))
		}
	}
	return names
}

// queueIndex tells whether a queue belongs to a session. Most queues need no index, because their names contain the
// client id, by which the session can be looked up. The index covers the others: the queues of shared subscriptions,
// and the queues of client ids with CR or LF.
type queueIndex struct {
	sessions   map[string]int      // how many sessions have each queue
	lookalikes map[string][]string // see State.Lookalikes
	filters    map[string]string   // the filter of each shared queue, without its group
}

// replace updates the index after a session has changed from old to next. Either session may be nil. O(subscriptions)
// if those have changed.
func (x *queueIndex) replace(old, next *Session) {
	if old != nil && next != nil && bytes.Equal(old.Subscriptions, next.Subscriptions) {
		return
	}
	if old != nil {
		x.count(old, -1)
	}
	if next != nil {
		x.count(next, 1)
	}
}

// count adds a session if the step is 1, and removes it if the step is -1.
func (x *queueIndex) count(s *Session, step int) {
	var names []string
	for filter := range s.Filters() {
		if rest, isShared := strings.CutPrefix(filter, SharePrefix); isShared {
			name := SharedQueue(filter)
			_, topics, _ := strings.Cut(rest, "/")
			base.Put(&x.filters, name, topics)
			names = append(names, name)
		}
	}
	if hasLineBreak(s.Client) {
		own := SessionQueues(s.Client)
		names = append(names, own[:]...)
		x.countLookalike(s.Client, step)
	}
	for _, name := range names {
		base.Put(&x.sessions, name, x.sessions[name]+step)
		if x.sessions[name] == 0 {
			delete(x.sessions, name)
			delete(x.filters, name)
		}
	}
}

func (x *queueIndex) countLookalike(client string, step int) {
	plain := lineBreaks.Replace(client)
	list := x.lookalikes[plain]
	at, _ := slices.BinarySearch(list, client)
	switch {
	case step > 0:
		base.Put(&x.lookalikes, plain, slices.Insert(list, at, client))
	case len(list) > 1:
		x.lookalikes[plain] = slices.Delete(list, at, at+1)
	default:
		delete(x.lookalikes, plain)
	}
}

// Lookalikes returns the sorted client ids of the sessions whose ids contain CR or LF, and equal the given id once
// those characters are removed. For example, "a\nb" is a lookalike of "ab". Release 0.4.0 removed CR and LF from the
// names of queues, so a lookalike from that release may still use the queues of the given id. The caller must not
// change the result.
func (s *State) Lookalikes(client string) []string { return s.queues.lookalikes[client] }

// Members returns the number of sessions that have a shared subscription's queue.
func (s *State) Members(sharedQueue string) int { return s.queues.sessions[sharedQueue] }

// Declines reports whether a queue's binding matches a topic only by mistake: one of the session's filters has a key that
// fits, but none matches by the rules of MQTT. A queue declines nothing while its filter is not saved yet.
// O(the session's subscriptions).
func (s *State) Declines(queue, topic string) (declines bool) {
	if filter, isShared := s.queues.filters[queue]; isShared {
		return !Matches(filter, topic)
	}
	rest := strings.TrimPrefix(queue, QueuePrefix)
	session := s.sessions[strings.TrimSuffix(rest[:max(len(rest)-1, 0)], "qos")]
	if session == nil {
		return false
	}
	for filter := range session.Filters() {
		if Matches(filter, topic) {
			return false
		}
		declines = declines || Matches(asLevels.Replace(filter), asLevels.Replace(topic))
	}
	return declines
}

// asLevels makes a filter or a topic match as its routing key does.
var asLevels = strings.NewReplacer(".", "/", "*", "+")

// HasQueue reports whether a queue of that name may belong to a session.
func (s *State) HasQueue(name string) bool {
	rest, found := strings.CutPrefix(name, QueuePrefix)
	if found && (strings.HasSuffix(rest, "qos0") || strings.HasSuffix(rest, "qos1")) {
		client := rest[:len(rest)-len("qos0")]
		return s.sessions[client] != nil || len(s.Lookalikes(client)) > 0
	}
	return s.queues.sessions[name] > 0
}
