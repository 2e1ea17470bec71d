package gateway

import "github.com/mirrormq/mirrormq/queue"

// NewReclaim takes back all credit of a consumer that pulls: see queue.Consumer.Pulls. With drain, the
// consumer first gets the messages that it can have now. The reply follows the last delivery.
func NewReclaim(id queue.ConsumerID, drain bool) *Message {
	return &Message{Kind: MsgReclaim, Consumer: queue.Consumer{ID: id}, n: flagBits(drain)}
}

// Drains reads a MsgReclaim.
func (m *Message) Drains() bool { return m.flag(0) }

// Reclaim sends NewReclaim. The caller must give the consumer no credit until the callback has run.
func (c *Client) Reclaim(id queue.ConsumerID, drain bool, done func()) {
	c.Call(NewReclaim(id, drain), func(*Message) {
		c.mu.Lock()
		if f := c.mu.consumers.all[id]; f != nil {
			f.uncredited = int(f.MaxUnwritten)
		}
		c.mu.Unlock()
		done()
	})
}
