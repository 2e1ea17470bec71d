package messaging

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// openCall is a call that the test has yet to answer.
type openCall struct {
	name   string
	answer func()
}

// slowGroup answers no Attach and no Leave by itself.
type slowGroup struct {
	*servingGroup
	id    entry.GroupID
	calls *[]openCall
}

func (g slowGroup) Attach(_ queue.Consumer, _ *gateway.Receiver, done func(error)) {
	*g.calls = append(*g.calls, openCall{fmt.Sprint("attach to ", g.id), func() { done(nil) }})
}

func (g slowGroup) Leave(id queue.ConsumerID, done func()) {
	name := fmt.Sprint("leave ", g.id)
	if id == noConsumer {
		name = fmt.Sprint("await the deliveries of ", g.id)
	}
	*g.calls = append(*g.calls, openCall{name, done})
}

// Regression: the consumer left first, so its queue looked unused for a round trip.
func TestAConsumerLeavesItsFormerGroupLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newMovingQueue(t)
		c := u.ch.conn
		defer c.supervisor.stop()
		testsupport.Must(t, u.ch.Consume(t.Context(), ConsumerSpec{Queue: "q"}, func(string) {}))
		u.ch.Await()
		var calls []openCall
		for id := entry.GroupID(1); id <= 2; id++ {
			c.submitter.buffer(id).group = slowGroup{&u.groups[id], id, &calls}
		}
		u.move()
		c.supervisor.followRelocatedQueues()
		var steps []string
		for len(calls) == 1 { // Each step waits for the answer to the one before.
			call := calls[0]
			calls, steps = nil, append(steps, call.name)
			call.answer()
		}
		if want := []string{"await the deliveries of 1", "attach to 2", "leave 1"}; !slices.Equal(steps, want) {
			t.Errorf("the consumer has taken the steps %q one by one, want %q", steps, want)
		}
	})
}
