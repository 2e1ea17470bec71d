package deadletter_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// A refresh from before a message's death may lack a binding that was confirmed in between.
func TestEachDeadLetterWaitsForARefreshThatBeginsAfterItsDeath(t *testing.T) {
	for name, c := range map[string]struct {
		mayLag bool
		target string
	}{
		"in a cluster":    {true, "dead"},
		"without a route": {false, "missing"},
	} {
		t.Run(name, func(t *testing.T) {
			var refreshes atomic.Int32
			u := newWorkerTest(t, 1, func(_ *workerTest, config *deadletter.Config) {
				config.MayLag = func() bool { return c.mayLag }
				config.Refresh = func(context.Context) error {
					refreshes.Add(1)
					return nil
				}
			})
			u.worker.TopologyReady()
			u.declare(1, "dead", nil)
			source := u.declare(1, "source", deadTo(c.target))
			for range 2 {
				before := refreshes.Load()
				<-u.reject(source)
				if refreshes.Load() == before {
					t.Fatal("BROKEN PROMISE: a dead letter was routed without a refresh of its own")
				}
			}
		})
	}
}

// The source's next leader submits the same dead letter in another session.
func TestATargetRecognizesADeadLetterThatIsSubmittedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		submitted := make(chan []byte, 1)
		slow := gateway.NewClient(gateway.Config{Group: slowGroup, Session: 7, Voters: 3})
		defer slow.Stop(raftgroup.ErrStopping)
		slow.Remote = deadletter.Link(func(m groupmsg.Message) bool {
			if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
				submitted <- bytes.Clone(submit.Ops)
			}
			return true
		})
		slow.SetLeader("b2", 3)
		deadletter.FromLeader(slow, groupmsg.Accepted{Greeting: 1})
		u := newWorkerTest(t, 2, func(u *workerTest, c *deadletter.Config) {
			c.Gateway = func(id entry.GroupID) *gateway.Client {
				if id == slowGroup {
					return slow
				}
				return u.gateways[id]
			}
		})
		u.change(topology.AppendRaiseFormatLevel(nil, topology.FormatLevel), nil)
		u.worker.TopologyReady()
		dead := u.declare(slowGroup, "dead", nil)
		u.reject(u.declare(1, "source", deadTo("dead")))

		ops := <-submitted
		for range 2 {
			_, err := u.gateways[slowGroup].SubmitAndWait(t.Context(), append(raftgroup.TakeOps(), ops...))
			testsupport.Must(t, err)
		}
		u.expect(slowGroup, dead, 1, 0)
	})
}
