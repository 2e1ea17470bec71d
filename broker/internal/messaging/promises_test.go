package messaging

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// twoGroups is a channel whose messages go to two groups, which answer only when the test says so.
type twoGroups struct {
	textPeer
	t      *testing.T
	groups recordingGroup
	ch     *Channel
	failed error // the channel's error
}

func newTwoGroups(t *testing.T) *twoGroups {
	u := &twoGroups{t: t}
	s := newTestService(topology.New(), &u.groups)
	s.held.SetLimits(1 << 30)
	var err error
	u.ch, err = newClient(s, nil).OpenChannel(1, u)
	testsupport.Must(t, err)
	return u
}

func (u *twoGroups) Failed(err error) { u.failed = err }

func (u *twoGroups) publish() {
	s := &u.ch.conn.submitter
	u.ch.Publisher.incoming.Route = &routing.Route{Targets: []routing.Target{
		{Buffer: s.buffer(1), Queues: []entry.QueueID{1}, Early: true},
		{Buffer: s.buffer(2), Queues: []entry.QueueID{2}, Early: true},
	}}
	testsupport.Must(u.t, u.ch.Publisher.enqueue(amqp.RawProperties{0, 0}, nil))
}

// answer completes a submission, and waits for all that follows from it.
func (u *twoGroups) answer(submission int, err error) {
	synctest.Wait()
	u.groups.taken[submission].Done(raftgroup.Outcome{Index: 1, Err: err})
	synctest.Wait()
}

// groupResults lists the results of the first and of the second group.
var groupResults = [][2]error{{nil, nil}, {raftgroup.ErrPublishTimeout, nil}, {nil, raftgroup.ErrPublishTimeout}}

func TestAConfirmNeedsAllItsGroups(t *testing.T) {
	for _, results := range groupResults {
		synctest.Test(t, func(t *testing.T) {
			u := newTwoGroups(t)
			testsupport.Must(t, u.ch.EnableConfirms())
			u.publish()
			u.ch.conn.Flush()
			u.answer(0, results[0])
			if counts, _, _ := u.ch.conn.counters.figuresOf(u.ch); counts.Confirm > 0 {
				t.Fatal("BROKEN PROMISE: the publish is confirmed before its second group has answered")
			}
			u.answer(1, results[1])
			counts, _, answered := u.ch.conn.counters.figuresOf(u.ch)
			if stored := results == [2]error{}; answered != 1 || stored != (counts.Confirm == 1) {
				t.Errorf("after the results %v, got %d acks in %d answers; want one answer, and an ack only without an error",
					results, counts.Confirm, answered)
			}
		})
	}
}

func TestACommitNeedsAllItsGroups(t *testing.T) {
	for _, results := range groupResults {
		synctest.Test(t, func(t *testing.T) {
			u := newTwoGroups(t)
			testsupport.Must(t, u.ch.EnableTransactions())
			u.publish()
			committed := false
			testsupport.Must(t, u.ch.Commit(t.Context(), func() { committed = true }))
			u.answer(0, results[0])
			if committed {
				t.Fatal("BROKEN PROMISE: the commit is answered before its second group has answered")
			}
			u.answer(1, results[1])
			stored := results == [2]error{}
			if committed && !stored {
				t.Fatalf("BROKEN PROMISE: the commit has succeeded although its groups have answered %v", results)
			}
			if committed != stored || stored != (u.failed == nil) {
				t.Errorf("after the results %v, committed is %v and the error is %v; want one of them", results, committed, u.failed)
			}
		})
	}
}

// A publish that is submitted later would reach the queue's former group, behind the publisher's later messages.
func TestARelocationWaitsForBufferedPublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newTwoGroups(t)
		c := u.ch.conn
		if refusal := c.service.connections.add(c); refusal != nil {
			t.Fatal(refusal)
		}
		c.CPUSlot().Begin()
		u.publish()
		settled := make(chan struct{})
		go func() {
			defer close(settled)
			c.service.AwaitFlushed(t.Context(), 1)
		}()
		select {
		case <-settled:
			t.Fatalf("the relocation goes on after %d submissions, want it to wait for the buffered publish", len(u.groups.taken))
		case <-time.After(time.Second):
		}
		c.Flush()
		c.CPUSlot().End()
		<-settled
	})
}

// A standalone broker answers an early submission before its fsync.
func TestOnlyAPublishWithoutAConfirmIsEarly(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		u := newTwoGroups(t)
		if confirmed {
			testsupport.Must(t, u.ch.EnableConfirms())
		}
		u.publish()
		u.ch.conn.Flush()
		if early := u.groups.taken[0].Early; early == confirmed {
			t.Errorf("confirmed: %v, early: %v; want only a publish without a confirm to be early", confirmed, early)
		}
	}
}

func TestAwaitStoredWaitsForTheFsyncOfAnEarlyEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newTwoGroups(t)
		u.publish()
		u.ch.conn.Flush()
		u.groups.taken[0].Done(raftgroup.Outcome{Index: 1, Early: true})
		u.answer(1, nil)
		stored := false
		go func() { stored = u.ch.conn.AwaitStored() }()
		synctest.Wait()
		if stored {
			t.Fatal("BROKEN PROMISE: a message counts as stored before its fsync")
		}
		u.answer(2, nil) // The empty submission that follows the early one.
		if !stored {
			t.Error("the message does not count as stored after the fsync")
		}
	})
}
