package mqttstate

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Content returns the message's topic and payload. The topic is in the envelope, the header that precedes the
// payload. The MQTT server's doc.go has the envelope's layout.
func (m *Retained) Content() (topic, payload []byte) {
	r := varint.NewReader(m.Message)
	for range 3 { // Skip a zero byte, the QoS and the flags.
		r.Byte()
	}
	for range 4 { // Skip the numbers uid, origin, lifetime and born.
		r.Uvarint()
	}
	topic = r.Bytes()
	r.Bytes() // Skip the properties.
	return topic, r.Rest()
}

// Topic returns the message's topic.
func (m *Retained) Topic() string {
	topic, _ := m.Content()
	return string(topic)
}

// Version returns a digest of the message. An op that deletes a retained message names this digest, and every replica
// compares it, also when it replays an old log. So the formula must never change. O(bytes).
func (m *Retained) Version() uint64 {
	sum := sha256.Sum256(m.Message)
	return binary.BigEndian.Uint64(sum[:])
}

// IsFilter reports whether a filter has its wildcards only where MQTT allows them.
func IsFilter(filter string) bool {
	for level := range strings.SplitSeq(strings.TrimSuffix("/"+filter, "/#"), "/") {
		if level != "+" && strings.ContainsAny(level, "+#") {
			return false
		}
	}
	return filter != ""
}

// Matching returns the retained messages that match an MQTT topic filter, so that an operator can list or delete
// them. A message is stored under its topic's routing key, such as a.b for a/b, so the filter is converted too. In
// MQTT, a level "*" is ordinary text, but State.Retained treats it as a wildcard. Deleting the topic a/* would then
// delete a/b too. So Matching drops the keys that don't have a literal "*" there. REQUIRES: IsFilter(filter).
func (s *State) Matching(form KeyForm, filter string) iter.Seq[*Retained] {
	all := s.Retained(form.Key(filter))
	if !strings.Contains(filter, "*") {
		return all
	}
	// form.Key turns "+" into "*". Remove each "+" first, so that only the literal stars remain in the words.
	words := strings.Split(form.Key(strings.ReplaceAll(filter, "+", "")), ".")
	return func(yield func(*Retained) bool) {
		for m := range all {
			if hasStarsOf(words, m.Key) && !yield(m) {
				return
			}
		}
	}
}

// hasStarsOf reports whether a key has the word "*" wherever the given words have it.
func hasStarsOf(words []string, key string) bool {
	for _, wanted := range words {
		word, rest, _ := strings.Cut(key, ".")
		if wanted == "*" && word != "*" {
			return false
		}
		key = rest
	}
	return true
}

// Branch is a node in the tree of topics.
type Branch struct {
	Key   string
	Own   *Retained // the message with exactly this key, or nil
	Below int       // the number of messages further down
}

// Branches groups messages by the word that follows a prefix of their keys. The prefix is empty, or ends with a dot.
// REQUIRES: the messages have the order of State.Retained.
func Branches(messages iter.Seq[*Retained], prefix string) iter.Seq[Branch] {
	return func(yield func(Branch) bool) {
		var b Branch
		for m := range messages {
			rest, found := strings.CutPrefix(m.Key, prefix)
			if !found {
				continue
			}
			word, _, isBelow := strings.Cut(rest, ".")
			if key := m.Key[:len(prefix)+len(word)]; key != b.Key {
				if b != (Branch{}) && !yield(b) {
					return
				}
				b = Branch{Key: key}
			}
			if isBelow {
				b.Below++
			} else {
				b.Own = m
			}
		}
		if b != (Branch{}) {
			yield(b)
		}
	}
}

// Stem returns a client id without the end that libraries and programs usually generate: a UUID, or else the part
// after the last separator, or else the final digits. A program that makes up a new id for each connection leaves
// many sessions behind. They have the same stem, by which an operator can count and select them.
func Stem(client string) string {
	const uuid = len("123e4567-e89b-12d3-a456-426614174000")
	if at := len(client) - uuid; at >= 0 && client[at+8] == '-' && client[at+23] == '-' && strings.Count(client[at:], "-") == 4 {
		return strings.ToValidUTF8(client[:at], "")
	}
	if at := strings.LastIndexAny(client, "-_/:."); at >= 0 {
		return client[:at+1]
	}
	return strings.TrimRight(client, "0123456789")
}
