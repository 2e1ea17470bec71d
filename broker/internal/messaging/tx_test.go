package messaging

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// recordingGroup records the submissions that it receives.
type recordingGroup struct {
	Group
	taken []*gateway.Submission
	// hasLostQueues is set if the queues are held, or have moved.
	hasLostQueues bool
}

func (g *recordingGroup) IsElsewhere(entry.QueueID) bool { return g.hasLostQueues }

func (g *recordingGroup) Submit(s *gateway.Submission) { g.taken = append(g.taken, s) }

// Every transaction asks for a confirm. A transaction with acks is retried until a leader accepts
// it. It has no timeout, because after a timeout the acked messages would be delivered again.
func TestTransactionWithAcksHasNoTimeout(t *testing.T) {
	g := &recordingGroup{}
	c := newClient(newTestService(nil, g), nil)
	b := c.submitter.buffer(1)
	acks := []groupmsg.Settlement{{Channel: 1, Queue: 1, Ranges: []entry.Range{{First: 5, Last: 5}}}}
	for _, p := range []txPart{{ops: []byte("publishes")}, {ops: []byte("acks"), settlements: acks}} {
		p.buffer = b
		p.submit(routing.UnprovedRoutes{}, func(txResult) {})
	}
	if len(g.taken) != 2 || g.taken[0].NoTimeout || !g.taken[1].NoTimeout || !g.taken[0].WantsConfirm || !g.taken[1].WantsConfirm {
		t.Errorf("submitted %+v, want two with WantsConfirm and only the second with NoTimeout", g.taken)
	}
}

// Regression test: only bodies were counted, so 60,000 empty messages for 3,000 queues exhausted a
// broker's memory.
func TestTransactionSizeIncludesPerQueueOverhead(t *testing.T) {
	s := newTestService(nil, nil)
	s.held.SetLimits(1 << 40)
	c := newClient(s, nil)
	ch, tx := testChannel(c), &transaction{}
	r := &routing.Route{Targets: []routing.Target{{Buffer: &groupBuffer{submitter: &c.submitter}, Queues: make([]entry.QueueID, 3000)}}}
	for n := range 60_000 {
		if err := tx.publish(&ch.Publisher, r, []byte{0, 0}, nil); err != nil {
			if e, ok := err.(*amqp.Error); !ok || e.Code != 406 || n < 1000 {
				t.Errorf("after %d messages got %v, want error 406 after at least 1000", n, err)
			}
			return
		}
	}
	t.Error("the transaction never reached its size limit")
}

// The gateway renews the delays of a marked submission, so a late commit makes no message late.
func TestATransactionMarksItsDelayedPublishes(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Hour} {
		g := &recordingGroup{}
		c := newClient(newTestService(nil, g), nil)
		c.service.held.SetLimits(1 << 30)
		tx, r := &transaction{}, &routing.Route{Targets: []routing.Target{{Buffer: c.submitter.buffer(1), Queues: []entry.QueueID{1}}}}
		for _, o := range []queueargs.PublishOptions{{Delay: queue.Delay{For: delay}}, {}} {
			ch := testChannel(c)
			ch.Publisher.incoming = incoming{Publish: routing.Publish{Options: o}}
			if err := tx.publish(&ch.Publisher, r, []byte{0, 0}, nil); err != nil {
				t.Fatal(err)
			}
		}
		tx.parts[0].submit(routing.UnprovedRoutes{}, func(txResult) {})
		if g.taken[0].Delays != (delay > 0) {
			t.Errorf("with a delay of %v, Delays is %v", delay, g.taken[0].Delays)
		}
	}
}

// A subscriber's queue may end at any time. That must not fail a commit whose mandatory message is stored.
func TestOnlyTheGroupOfAMandatoryPublishNeedsItsQueue(t *testing.T) {
	c := newClient(newTestService(nil, &recordingGroup{}), nil)
	c.service.held.SetLimits(1 << 30)
	tx := &transaction{}
	for i, mandatory := range []bool{true, false} {
		r := &routing.Route{Targets: []routing.Target{{Buffer: c.submitter.buffer(entry.GroupID(1 + i)), Queues: []entry.QueueID{1}}}}
		ch := testChannel(c)
		ch.Publisher.incoming = incoming{mandatory: mandatory}
		if err := tx.publish(&ch.Publisher, r, []byte{0, 0}, nil); err != nil {
			t.Fatal(err)
		}
	}
	if !tx.parts[0].needsQueue || tx.parts[1].needsQueue {
		t.Errorf("the parts are %+v, want only the first to need its queue", tx.parts)
	}
}
