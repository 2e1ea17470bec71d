package amqp091

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// block makes the connection stop reading as soon as the client publishes. An empty reason unblocks
// the client. A client that has published receives connection.blocked, but only if it supports that
// method (canBlock).
func (o *outbox) block(reason string, canBlock bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.blocked, o.mu.canBlock = reason, canBlock
	o.updateBlocked()
	o.room.Broadcast()
}

// setPublishing records that the client has published. From now on the client can be blocked.
func (o *outbox) setPublishing() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.publishing = true
	o.updateBlocked()
}

// updateBlocked stops the reader if the client is blocked. It sends connection.blocked or
// connection.unblocked if the client has become blocked or unblocked. REQUIRES: mu held.
func (o *outbox) updateBlocked() {
	blocked := o.mu.blocked != "" && o.mu.publishing
	if blocked {
		o.checkRead.Store(true)
	}
	if blocked == o.mu.sentBlocked || !o.mu.canBlock {
		return
	}
	o.mu.sentBlocked = blocked
	if blocked {
		o.putMethod(0, &amqp.ConnectionBlocked{Reason: o.mu.blocked})
	} else {
		o.putMethod(0, &amqp.ConnectionUnblocked{})
	}
}

// blockState returns "running", "blocking" or "blocked". "blocking" means that the client will be
// blocked as soon as it publishes.
func (o *outbox) blockState() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.mu.blocked == "":
		return "running"
	case o.mu.publishing:
		return "blocked"
	}
	return "blocking"
}
