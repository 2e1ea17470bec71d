package broker

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// orderByKey orders all queues by key. The check expects that only acks remove messages, and that only publishers add
// them.
func (p *simPlan) orderByKey() {
	p.keyed = true
	p.rejects, p.ttl, p.length, p.policies, p.purges, p.producers = 0, 0, 0, 0, 0, 0
}

// keyOf returns the key of the message with the given body, or 0 if the message has none.
func (s *simulation) keyOf(content string) int64 {
	if !s.plan.keyed {
		return 0
	}
	return int64(hashOf([]byte(content)) % 7)
}

// withKey adds a message's key to its properties.
func (s *simulation) withKey(properties amqp.RawProperties, body string) []byte {
	if key := s.keyOf(strings.TrimRight(body, " ")); key != 0 {
		return properties.AppendWithInteger(nil, "key", key)
	}
	return properties
}

// keyed checks a delivery from a queue that is ordered by key. No other channel may hold a message
// of the key, and the channel must have seen the key's earlier messages that are not acked.
func (m *simModel) keyed(ch *simChannel, message *simMessage, d simDelivery) {
	s, key := m.s, m.s.keyOf(message.content)
	if key == 0 {
		return
	}
	message.seenBy = append(message.seenBy, ch)
	if ch.disturbed(s.now - simExcuse) {
		return // The leader may have given this delivery's key to another channel.
	}
	for id, other := range m.queues[d.Queue].messages {
		if other.gone || other.acked || id == d.Message || s.keyOf(other.content) != key {
			continue
		}
		for _, h := range other.holds {
			if h.by != ch && !h.by.closed && !h.by.disturbed(h.at) && h.by.p.of.bumpy < h.at {
				s.fatalf("%s gets %s with key %d, although %s has held %s with that key since %v", ch, message.content, key, h.by, other.content, h.at)
			}
		}
		// The simulated client may write two answers to basic.get in any order.
		if d.Consumer != 0 && id < d.Message && id>>54 == d.Message>>54 && !slices.Contains(other.seenBy, ch) {
			s.fatalf("%s gets %s with key %d before %s, want the order of the key", ch, message.content, key, other.content)
		}
	}
}
