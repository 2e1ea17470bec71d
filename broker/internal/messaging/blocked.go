package messaging

// BlockState says how an alarm affects a client. The HTTP API shows these values.
type BlockState string

// A client is Blocking during an alarm until it publishes, and Blocked from then on.
const (
	NoAlarm  BlockState = "running"
	Blocking BlockState = "blocking"
	Blocked  BlockState = "blocked"
)

// Block makes the connections stop reading from publishers, for the given reason. An empty reason
// unblocks the publishers.
func (s *Service) Block(reason string) {
	r := s.connections
	r.mu.Lock()
	defer r.mu.Unlock() // Keep the lock, so that consecutive alarms reach each connection in order.
	r.mu.blocked = reason
	for _, c := range r.mu.open {
		c.block(reason)
	}
}

// block makes the connection stop reading as soon as the client publishes. An empty reason unblocks
// the client.
func (c *Connection) block(reason string) {
	o := &c.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.blocked = reason
	c.updateBlocked()
	o.room.Broadcast()
}

// setPublishing records that the client has published. From now on the client can be blocked.
func (c *Connection) setPublishing() {
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	c.outbox.mu.publishing = true
	c.updateBlocked()
}

// updateBlocked stops the reader if the client is blocked. It tells the client if the client has become
// blocked or unblocked. REQUIRES: the outbox's mutex is held.
func (c *Connection) updateBlocked() {
	o := &c.outbox
	blocked := o.mu.blocked != "" && o.mu.publishing
	if blocked {
		o.checkRead.Store(true)
	}
	if blocked != o.mu.sentBlocked {
		o.mu.sentBlocked = blocked
		o.put(func(dst []byte) []byte { return c.peer.AppendBlocked(dst, o.mu.blocked) })
	}
}

// BlockState returns how an alarm affects the client now. Safe from any goroutine.
func (c *Connection) BlockState() BlockState {
	o := &c.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.mu.blocked == "":
		return NoAlarm
	case o.mu.publishing:
		return Blocked
	}
	return Blocking
}
