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

// The queues of sessions have these names. Their ends differ, so no two kinds can collide.
//
//	mqtt-subscription-CLIENTqos0, …qos1             RabbitMQ's names
//	mqtt-subscription-CLIENTqos0-HASH, …qos1-HASH   for an id with CR or LF, which no queue's name can have
//	mqtt-subscription-GROUP-HASH-shared             for a shared subscription
const (
	QueuePrefix = "mqtt-subscription-"
	SharePrefix = "$share/" // begins the filter of a shared subscription
	// MaxClientID is the length of the longest id, in bytes, whose queues have valid names.
	MaxClientID = 255 - len(QueuePrefix+"qos1")

	sharedSuffix = "-shared"
)

// lineBreaks removes the characters that AMQP removes from a queue's name.
var lineBreaks = strings.NewReplacer("\r", "", "\n", "")

func hasLineBreak(text string) bool { return strings.ContainsAny(text, "\r\n") }

// shortened returns the part of a text that can stand in a name, within the given number of bytes.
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

// Filters returns the filters of the session's subscriptions, with their QoS. The MQTT server's doc.go has their format.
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

// queueIndex finds the sessions of those queues whose names don't spell a client id.
type queueIndex struct {
	sessions   map[string]int      // how many sessions have each queue
	lookalikes map[string][]string // see State.Lookalikes
}

// replace follows a change of a session. Either session may be nil. O(subscriptions) if those have changed.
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
	names := s.SharedQueues()
	if hasLineBreak(s.Client) {
		own := SessionQueues(s.Client)
		names = append(names, own[:]...)
		x.countLookalike(s.Client, step)
	}
	for _, name := range names {
		base.Put(&x.sessions, name, x.sessions[name]+step)
		if x.sessions[name] == 0 {
			delete(x.sessions, name)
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

// Lookalikes returns the sorted ids of the sessions that differ from the given id only by further CRs and LFs.
// Release 0.4.0 gave them the queues of that id. The caller must not change the result.
func (s *State) Lookalikes(client string) []string { return s.queues.lookalikes[client] }

// Members returns the number of sessions that have a shared subscription's queue.
func (s *State) Members(sharedQueue string) int { return s.queues.sessions[sharedQueue] }

// HasQueue reports whether a queue of that name may belong to a session.
func (s *State) HasQueue(name string) bool {
	rest, found := strings.CutPrefix(name, QueuePrefix)
	if found && (strings.HasSuffix(rest, "qos0") || strings.HasSuffix(rest, "qos1")) {
		client := rest[:len(rest)-len("qos0")]
		return s.sessions[client] != nil || len(s.Lookalikes(client)) > 0
	}
	return s.queues.sessions[name] > 0
}
