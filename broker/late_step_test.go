package broker_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// pausedContext pauses its request as soon as that waits for a group's answer, until resume is closed.
// Like the clocks of a paused virtual machine, it never times out.
type pausedContext struct {
	context.Context
	resume chan struct{}
}

func (c pausedContext) Done() <-chan struct{} {
	<-c.resume
	return c.Context.Done()
}

// lateStepTest pauses a request between its step in the queue's group and its step in the registry.
type lateStepTest struct {
	*broker.Broker
	t *testing.T
}

func runLateStepTest(t *testing.T, test func(lateStepTest)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := broker.StartInMemory(t, 1)
		test(lateStepTest{b, t})
	})
}

// pause returns when the request is paused. The returned function lets the request finish.
func (l lateStepTest) pause(request func(context.Context) error) (finish func() error) {
	paused, result := pausedContext{l.t.Context(), make(chan struct{})}, make(chan error, 1)
	go func() { result <- request(paused) }()
	synctest.Wait()
	return func() error {
		close(paused.resume)
		return <-result
	}
}

// sweepTwice does what the group's leader does within two minutes.
func (l lateStepTest) sweepTwice() {
	left := map[entry.QueueID]bool{}
	for range 2 {
		var err error
		left, err = l.Metadata().Reconciler.Reconcile(l.t.Context(), l.Groups().Get(bt.FirstGroup), left)
		bt.Must(l.t, err)
	}
}

func (l lateStepTest) publish(q *topology.Queue) {
	ops := queueargs.AppendPublish(raftgroup.TakeOps(), []entry.QueueID{q.ID}, nil, []byte(q.Name), []byte{0, 0}, 0)
	_, err := l.Gateways().Get(q.Group).SubmitAndWait(l.t.Context(), ops)
	bt.Must(l.t, err)
}

func (l lateStepTest) expectOneMessage() {
	l.t.Helper()
	q := l.Metadata().Queue("/", "q")
	if q == nil {
		l.t.Fatal(bt.BrokenPromise + "the queue is gone, want it to have its message")
	}
	if n, err := l.Metadata().Contents.MessageCount(l.t.Context(), q); n != 1 || err != nil {
		l.t.Errorf(bt.BrokenPromise+"the queue has %d messages (error %v), want 1", n, err)
	}
}

func (l lateStepTest) declare(ctx context.Context) error {
	_, _, err := l.Metadata().Declarer.DeclareQueue(ctx, topology.Queue{Vhost: "/", Name: "q", Durable: true})
	return err
}

func (l lateStepTest) importQueue(ctx context.Context) error {
	q := &topology.Queue{Vhost: "/", Name: "q", Durable: true}
	_, err := l.Metadata().Declarer.Import(ctx, []*topology.Queue{q}, topology.Growth{}, func() ([]byte, error) { return topology.AppendDeclareQueue(nil, q) })
	return err
}

func TestALateDeclareRegistersNoQueueThatItsGroupHasRemoved(t *testing.T) {
	for name, declare := range map[string]func(lateStepTest, context.Context) error{"declare": lateStepTest.declare, "import": lateStepTest.importQueue} {
		t.Run(name, func(t *testing.T) {
			runLateStepTest(t, func(l lateStepTest) {
				finish := l.pause(func(ctx context.Context) error { return declare(l, ctx) })
				l.sweepTwice()
				bt.Must(l.t, finish())
				l.publish(l.Metadata().Queue("/", "q"))
				l.expectOneMessage()
			})
		})
	}
}

func TestALateDeletionKeepsTheMessagesOfTheRecreatedQueue(t *testing.T) {
	runLateStepTest(t, func(l lateStepTest) {
		bt.Must(l.t, l.declare(l.t.Context()))
		q := l.Metadata().Queue("/", "q")
		finish := l.pause(func(ctx context.Context) error {
			_, err := l.Metadata().Deleter.DeleteQueue(ctx, q, false, false)
			return err
		})
		l.sweepTwice()
		l.publish(q)
		if finish() == nil {
			l.t.Error("the deletion has succeeded, want an error because the queue is in use again")
		}
		l.expectOneMessage()
	})
}

func TestALateDeletionRemovesARecreatedQueueThatNobodyUses(t *testing.T) {
	runLateStepTest(t, func(l lateStepTest) {
		bt.Must(l.t, l.declare(l.t.Context()))
		finish := l.pause(func(ctx context.Context) error {
			_, err := l.Metadata().Deleter.DeleteQueue(ctx, l.Metadata().Queue("/", "q"), false, false)
			return err
		})
		l.sweepTwice()
		if err := finish(); err != nil || l.Metadata().Queue("/", "q") != nil {
			l.t.Errorf("the deletion returned %v, want the queue deleted", err)
		}
	})
}
