package gateway

import "github.com/mirrormq/mirrormq/queue"

// A consumer that pulls (queue.Consumer.Pulls) gets messages only when its client asks for them. The leader delivers
// to any consumer only while its count of uncredited deliveries is below MaxUnwritten. A consumer that pulls starts
// with that count at the limit, and its connection grants credit by lowering the count with Client.Credit. This file
// has the call that takes unused credit back.

// NewReclaim asks the leader to take back all credit of a consumer. If the flag "drain" is set, the leader first
// delivers as many ready messages as the credit allows. The reply follows the last delivery.
func NewReclaim(id queue.ConsumerID, drain bool) *Message {
	return &Message{Kind: MsgReclaim, Consumer: queue.Consumer{ID: id}, n: flagBits(drain)}
}

// Drains returns the flag "drain" of a MsgReclaim.
func (m *Message) Drains() bool { return m.flag(0) }

// Reclaim takes back a consumer's credit, and calls the callback when the leader has answered. The caller must give
// the consumer no credit until the callback has run.
func (c *Client) Reclaim(id queue.ConsumerID, drain bool, done func()) {
	answered := func(at *Client, _ *Message) {
		at.mu.Lock()
		if f := at.mu.consumers.all[id]; f != nil {
			// The remaining credit is MaxUnwritten minus uncredited, so this leaves none.
			f.uncredited = int(f.MaxUnwritten)
		}
		at.mu.Unlock()
		done()
	}
	c.call(&call{message: *NewReclaim(id, drain), answer: answered}, nil)
}
