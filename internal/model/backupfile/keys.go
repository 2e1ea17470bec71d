package backupfile

import "github.com/mirrormq/mirrormq/internal/model/entry"

// A deduplicating queue remembers the keys of the messages that it has seen, and a backup must keep those keys.
// They are wrapped in pseudo-messages that no queue holds. So the keys need no transport of their own between
// brokers, and older releases skip them.

// keysExchange is the exchange in the content of such a message.
const keysExchange = "keys"

// AppendKeys appends a message that carries some deduplication keys: an encoded queue.SeenKeys.
func AppendKeys(dst, keys []byte) []byte {
	// The keys take the place of the routing key, because a restore limits the size of a body.
	return AppendMessage(dst, &Message{Content: entry.AppendContentHead(nil, []byte(keysExchange), keys, nil)})
}

// Keys returns the keys of a message that AppendKeys wrote, and nil for any other message.
func (m *Message) Keys() []byte {
	if len(m.Copies) > 0 {
		return nil
	}
	if c, err := entry.ParseContent(m.Content); err == nil && string(c.Exchange) == keysExchange {
		return c.RoutingKey
	}
	return nil
}
