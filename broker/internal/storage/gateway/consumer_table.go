package gateway

import (
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// consumer is a consumer of one of this broker's connections.
type consumer struct {
	queue.Consumer
	to *Receiver
	// uncredited counts the deliveries for which Client.Credit has not been called yet.
	uncredited int
	// unwritten holds a no-ack consumer's messages that are not written to the socket yet.
	unwritten idset.Set
	// detached is set if the consumer was detached while the set "unwritten" still had messages.
	detached bool
	// resuming is set when a resuming session sends the consumer's MsgAttach again, and until the leader answers.
	resuming bool
	turn     *turn // nil unless it competes to be a stream's single active consumer: see turn.go
}

func (f *consumer) channelID() queue.ChannelID { return f.Channel }

// consumerTable owns this broker's consumers in one group. Client.mu guards it.
type consumerTable struct {
	table[queue.ConsumerID, *consumer]
}

// forget removes a detached consumer, or marks it for removal once its deliveries are written.
func (t *consumerTable) forget(id queue.ConsumerID) {
	if f := t.all[id]; f != nil && !f.unwritten.Empty() {
		f.detached = true
	} else {
		t.remove(id)
	}
}
