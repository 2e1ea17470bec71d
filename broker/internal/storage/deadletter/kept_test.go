package deadletter_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// keepDeadLetters sets a policy: the queue "source" dead-letters to the queue "dead", at least once.
func (u *workerTest) keepDeadLetters() {
	u.change(topology.AppendRaiseFormatLevel(nil, topology.LowestLevel), nil)
	u.change(topology.AppendPutPolicy(nil, &policies.Policy{
		Vhost: "/", Name: "p", Pattern: "^source$", ApplyTo: "queues",
		Definition: map[string]any{
			"dead-letter-exchange": "", "dead-letter-routing-key": "dead",
			"dead-letter-strategy": "at-least-once", "overflow": "reject-publish",
		},
	}))
}

func TestAMessageIsKeptIfItsTargetIsLostWithItsBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lost := gateway.NewClient(gateway.Config{Group: slowGroup, Session: 7, Voters: 1})
		u := newWorkerTest(t, 2, func(u *workerTest, c *deadletter.Config) {
			c.Gateway = func(id entry.GroupID) *gateway.Client {
				if id == slowGroup {
					return lost
				}
				return u.gateways[id]
			}
		})
		u.worker.TopologyReady()
		u.declare(slowGroup, "dead", nil)
		source := u.declare(1, "source", nil)
		u.keepDeadLetters()

		done := u.reject(source)
		synctest.Wait()
		lost.MarkGone()
		lost.EndGone()
		<-done
		u.expect(1, source, 0, 1)
	})
}

// A new leader can inherit kept messages before it has the policy that keeps them.
func TestALateBrokerDropsNoMessageThatAPolicyKeeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newWorkerTest(t, 1, func(u *workerTest, c *deadletter.Config) {
			c.MayLag = func() bool { return true }
			c.Refresh = func(context.Context) error {
				u.keepDeadLetters()
				return nil
			}
		})
		u.worker.TopologyReady()
		source := u.declare(1, "source", nil)

		<-u.reject(source)
		u.expect(1, source, 0, 1)
	})
}
