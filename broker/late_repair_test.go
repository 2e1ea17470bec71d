package broker_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// pauseWhen is like pause, but lets the request take its steps until the condition holds. The request goes on
// when the caller closes resume.
func (l lateStepTest) pauseWhen(holds func() bool, request func(context.Context) error) (resume chan<- struct{}, result <-chan error) {
	paused, returned := pausedContext{l.t.Context(), make(chan struct{})}, make(chan error, 1)
	go func() { returned <- request(paused) }()
	for synctest.Wait(); !holds(); synctest.Wait() {
		select {
		case paused.resume <- struct{}{}:
		case err := <-returned:
			l.t.Fatalf("the request has returned %v, want it paused", err)
		}
	}
	return paused.resume, returned
}

func (l lateStepTest) groupLacks(q *topology.Queue) bool {
	_, err := l.Gateways().Get(q.Group).Requests.Count(l.t.Context(), q.ID)
	return errors.Is(err, queue.ErrNoQueue)
}

// onLine is a log that calls a function before it returns from a line with the text.
type onLine struct {
	text string
	call func()
}

func (o onLine) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(o.text)) {
		o.call()
	}
	return len(line), nil
}

// A sweep logs its repair after it has raised the epoch, and before it recreates the queue.
func TestABrokerThatFindsAQueueMissingDuringItsRepairDoesNotUnregisterIt(t *testing.T) {
	runLateStepTest(t, func(l lateStepTest) {
		m := l.Metadata()
		bt.Must(l.t, l.declare(l.t.Context()))
		q := m.Queue("/", "q")
		_, err := l.Gateways().Get(q.Group).SubmitAndWait(l.t.Context(), queue.AppendDelete(raftgroup.TakeOps(), q.ID, false))
		bt.Must(l.t, err)

		synctest.Wait() // No goroutine of the broker uses its logger now.
		var finish func() error
		m.Reconciler.Logger = slog.New(slog.NewTextHandler(onLine{"recreating", func() {
			finish = l.pause(func(ctx context.Context) error { return m.Removals.UnregisterMissing(ctx, q) })
		}}, nil))
		l.sweepTwice()
		if finish == nil {
			l.t.Fatal("the sweep has logged no repair, want one")
		}
		l.publish(q)
		bt.Must(l.t, finish())
		l.expectOneMessage()
	})
}

// A queue that outlives its vhost in its group would confirm messages that are meant for a new vhost's queue.
func TestAVhostOutlastsAQueueThatAppearsDuringItsDeletion(t *testing.T) {
	for name, addQueue := range map[string]func(lateStepTest){
		"recreated": lateStepTest.sweepTwice,
		"declared": func(l lateStepTest) {
			_, _, err := l.Metadata().Declarer.DeclareQueue(l.t.Context(), topology.Queue{Vhost: "/", Name: "new", Durable: true})
			bt.Must(l.t, err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runLateStepTest(t, func(l lateStepTest) {
				bt.Must(l.t, l.declare(l.t.Context()))
				q := l.Metadata().Queue("/", "q")
				resumeDeletion, deleted := l.pauseWhen(func() bool { return l.groupLacks(q) }, func(ctx context.Context) error {
					_, err := l.Metadata().Deleter.DeleteVhost(ctx, "/")
					return err
				})
				addQueue(l)
				resumeGroup := stallLoop(l.t, l.Groups().Get(q.Group).Loop())
				close(resumeDeletion)
				synctest.Wait()
				if len(deleted) > 0 {
					l.t.Error(bt.BrokenPromise + "the vhost's deletion has ended while a group has one of its queues")
				}
				resumeGroup()
				bt.Must(l.t, <-deleted)
			})
		})
	}
}

func TestOnlyTheMemoryQueuesOfOtherRunsAreDeleted(t *testing.T) {
	runLateStepTest(t, func(l lateStepTest) {
		m := l.Metadata()
		_, _, err := m.Declarer.DeclareQueue(l.t.Context(), topology.Queue{Vhost: "/", Name: "q"})
		bt.Must(l.t, err)
		for _, run := range []uint64{m.Boot, m.Boot + 1} {
			bt.Must(l.t, m.MemoryQueues.DeleteMemoryQueues(l.t.Context(), l.Config().Name, run))
			if kept := m.Queue("/", "q") != nil; kept != (run == m.Boot) {
				l.t.Errorf("the queue of run %d is kept by run %d: %t, want it kept only by its own run", m.Boot, run, kept)
			}
		}
	})
}
