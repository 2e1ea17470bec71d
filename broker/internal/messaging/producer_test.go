package messaging

import (
	"io"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Only a closing connection gets a route whose queue is about to be relocated.
func TestAProducersPublishIsRefusedWhileItsQueueIsHeld(t *testing.T) {
	for _, isHeld := range []bool{false, true} {
		g := &recordingGroup{}
		c := newClient(newTestService(nil, g), io.Discard)
		ch := testChannel(c)
		ch.Publisher.incoming.Options = queueargs.PublishOptions{Producer: []byte("p"), Sequence: 1}
		ch.Publisher.incoming.Route = &routing.Route{Relocating: isHeld, Targets: []routing.Target{{Buffer: c.submitter.buffer(1), Queues: []entry.QueueID{1}}}}
		if err := ch.Publisher.enqueue(amqp.RawProperties{0, 0}, nil); err != nil {
			t.Fatal(err)
		}
		c.submitter.flush()
		if isHeld != (len(g.taken) == 0) || (isHeld && c.inFlight.awaitStored()) {
			t.Errorf("held: %v; %d submissions, want none and a failure only if the queue is held", isHeld, len(g.taken))
		}
	}
}
