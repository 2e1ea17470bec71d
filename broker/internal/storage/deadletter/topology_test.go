package deadletter_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Regression: a restarted broker led its queues but could not reach the topology's leader. It
// dropped rejected messages, because it didn't know yet that the target queue's declaration was
// committed.
func TestNothingIsDeadLetteredBeforeTheTopologyIsReady(t *testing.T) {
	u := newWorkerTest(t, 1, nil)
	done := u.reject(u.declare(1, "q", deadTo("dead")))
	dead := u.declare(1, "dead", nil)
	u.worker.TopologyReady()
	<-done
	u.expect(1, dead, 1, 0)
}

// Regression: a group's leader lost contact with the topology's leader. The group's leader then
// dropped dead letters whose target queue was declared after the loss of contact. If the source
// queue was also declared after that loss, the rejected messages were stuck.
func TestStaleTopologyDropsNoDeadLetters(t *testing.T) {
	for name, knows := range map[string]bool{"no route": true, "no queue": false} {
		t.Run(name, func(t *testing.T) {
			var behind atomic.Pointer[topology.State]
			refreshes := make(chan error)
			u := newWorkerTest(t, 1, func(u *workerTest, c *deadletter.Config) {
				c.View = func(f func(*topology.State)) {
					if s := behind.Load(); s != nil {
						f(s)
					} else {
						u.View(f)
					}
				}
				c.Refresh = func(context.Context) error {
					err := <-refreshes
					if err == nil {
						behind.Store(nil)
					}
					return err
				}
			})
			u.worker.TopologyReady()
			q := entry.QueueID(0)
			if knows {
				q = u.declare(1, "q", deadTo("dead"))
			}
			var old bytes.Buffer
			u.View(func(s *topology.State) {
				if err := s.Checkpoint(&old); err != nil {
					t.Fatal(err)
				}
			})
			state, err := topology.Restore(&old)
			if err != nil {
				t.Fatal(err)
			}
			behind.Store(state)
			if !knows {
				q = u.declare(1, "q", deadTo("dead"))
			}
			dead := u.declare(1, "dead", nil)
			first, second := u.reject(q), u.reject(q)
			refreshes <- raftgroup.ErrPublishTimeout
			u.expect(1, q, 0, 2)
			refreshes <- nil // One refresh serves both rejected messages.
			<-first
			<-second
			u.expect(1, q, 0, 0)
			u.expect(1, dead, 2, 0)
		})
	}
}

// If several unroutable dead letters wait at the same time, one topology refresh serves them all.
func TestUnroutableDeadLettersAreDropped(t *testing.T) {
	refreshes := 0
	u := newWorkerTest(t, 1, func(_ *workerTest, c *deadletter.Config) {
		c.Refresh = func(context.Context) error {
			refreshes++
			return nil
		}
	})
	q := u.declare(1, "q", deadTo("dead"))
	done := make([]chan struct{}, 3)
	for i := range done {
		done[i] = u.reject(q)
	}
	u.worker.TopologyReady()
	for _, d := range done {
		<-d
	}
	u.expect(1, q, 0, 0)
	if refreshes != 1 {
		t.Errorf("the topology was refreshed %d times, want once", refreshes)
	}
}

// Regression: routable dead letters waited while the refresh for an unroutable one was stuck.
func TestRoutableDeadLettersDoNotWaitForRefresh(t *testing.T) {
	refreshes := make(chan error)
	u := newWorkerTest(t, 1, func(_ *workerTest, c *deadletter.Config) {
		c.Refresh = func(ctx context.Context) error {
			select {
			case err := <-refreshes:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	u.worker.TopologyReady()
	dead := u.declare(1, "dead", nil)
	lost, found := u.declare(1, "lost", deadTo("nowhere")), u.declare(1, "found", deadTo("dead"))
	first, second := u.reject(lost), u.reject(lost)
	<-u.reject(found)
	u.expect(1, dead, 1, 0)
	refreshes <- raftgroup.ErrPublishTimeout
	<-u.reject(found)
	u.expect(1, dead, 2, 0)
	u.expect(1, lost, 0, 2)
	refreshes <- nil
	<-first
	<-second
	u.expect(1, lost, 0, 0)
}

// Regression: one group without a leader blocked all of a broker's dead letters, even those for other
// groups.
func TestLeaderlessGroupDoesNotBlockOtherTargets(t *testing.T) {
	leaderless := gateway.NewClient(gateway.Config{Group: 2, Session: 7, Voters: 3})
	u := newWorkerTest(t, 3, func(u *workerTest, c *deadletter.Config) {
		c.Gateway = func(id entry.GroupID) *gateway.Client {
			if id == 2 {
				return leaderless
			}
			return u.gateways[id]
		}
	})
	u.worker.TopologyReady()
	u.declare(2, "away", nil)
	dead := u.declare(3, "there", nil)
	stuck, free := u.declare(1, "stuck", deadTo("away")), u.declare(1, "free", deadTo("there"))
	var waiting []chan struct{}
	for i := range gateway.MaxInFlightCount + 1 {
		u.worker.AwaitInFlight(2, i) // Without this wait, several jobs could share one submission.
		waiting = append(waiting, u.reject(stuck))
	}
	u.worker.AwaitBlocked(2)
	<-u.reject(free)
	u.expect(1, free, 0, 0)
	u.expect(1, stuck, 0, uint64(len(waiting)))
	u.expect(3, dead, 1, 0)

	// Once there is a leader, the dead letters arrive in order, each once.
	sent := make(chan byte, len(waiting))
	leaderless.Remote = deadletter.Link(func(m groupmsg.Message) bool {
		if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
			sent <- submit.Ops[len(submit.Ops)-1]
		}
		return true
	})
	leaderless.SetLeader("b2", 3)
	deadletter.FromLeader(leaderless, groupmsg.Accepted{Greeting: 1})
	for i, done := range waiting {
		if body := <-sent; body != byte(i) {
			t.Fatalf("dead letter %d has the body %d, want the dead letters in order", i, body)
		}
		deadletter.FromLeader(leaderless, groupmsg.Results{{Seq: uint64(i + 1), Outcome: raftgroup.Outcome{Index: 9}}})
		<-done
	}
}

// A paused broker loses its queues in memory as it catches up, so their dead letters must leave first.
func TestInAClusterOnlyADurableSourceWaitsForARefresh(t *testing.T) {
	var refreshes atomic.Int32
	u := newWorkerTest(t, 1, func(_ *workerTest, c *deadletter.Config) {
		c.MayLag = func() bool { return true }
		c.Refresh = func(context.Context) error {
			refreshes.Add(1)
			return nil
		}
	})
	u.open(entry.Volatile)
	u.worker.TopologyReady()
	dead := u.declare(1, "dead", nil)
	for want, g := range []entry.GroupID{entry.Volatile, 1} {
		<-u.rejectIn(g, u.declare(g, fmt.Sprint("source", g), deadTo("dead")))
		u.expect(1, dead, uint64(want+1), 0)
		if n := int(refreshes.Load()); n != want {
			t.Errorf("after a dead letter of group %d, the topology was refreshed %d times, want %d", g, n, want)
		}
	}
}

// heldBodies stops the worker while it reads a body, until the test lets it go on.
type heldBodies struct {
	groupBodies
	reading, goOn chan struct{}
}

func (b heldBodies) Content(g entry.GroupID, ref entry.Ref) (entry.Content, error) {
	close(b.reading)
	<-b.goOn
	return b.groupBodies.Content(g, ref)
}

// Regression: the worker looked up the source queue, read the body, and then routed by the vhost's name.
func TestADeadLetterOutlivesItsQueueButNotItsVhost(t *testing.T) {
	for replacesVhost, want := range map[bool]uint64{false: 1, true: 0} {
		bodies := heldBodies{reading: make(chan struct{}), goOn: make(chan struct{})}
		u := newWorkerTest(t, 1, func(u *workerTest, c *deadletter.Config) {
			bodies.u = u
			c.Bodies = bodies
		})
		u.worker.TopologyReady()
		q := u.declare(1, "q", deadTo("dead"))
		done := u.reject(q)
		<-bodies.reading

		// The topology can't tell the two cases apart: it lacks the queue, and has a vhost of that name.
		u.View(func(s *topology.State) { u.groups[1].Deletions.Discard(s.QueueByID(q)) })
		u.change(topology.AppendPutVhost(topology.AppendDeleteVhost(nil, "/"), topology.Vhost{Name: "/"}), nil)
		if replacesVhost {
			u.groups[1].Deaths.DiscardVhost("/")
		}
		dead := u.declare(1, "dead", nil)
		close(bodies.goOn)
		<-done
		if c, err := u.gateways[1].Requests.Count(t.Context(), dead); err != nil || c.Ready != want {
			t.Errorf("BROKEN PROMISE: the vhost is replaced: %t; got %d dead letters (error: %v), want %d", replacesVhost, c.Ready, err, want)
		}
	}
}
