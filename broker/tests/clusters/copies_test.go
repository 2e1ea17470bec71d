package clusters

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Quorums count only the group's members. A quorum above the number of members is refused, and a
// majority of the members is enough.
func TestQuorumsAndTransfersUseOnlyGroupMembers(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartCluster(t, 5, func(c *broker.Config) { c.Copies = 3 })
	leader := c.PreferredLeader(bt.FirstGroup)
	outsider := c.Outsider(bt.FirstGroup)
	p := bt.Confirming(t, c.Address(outsider))
	four := &amqp.QueueDeclare{Queue: "four"}
	bt.AckQuorum(4)(four)
	p.Send(1, four)
	p.ExpectChannelError(406, "PRECONDITION_FAILED - ack quorum 4 of queue 'four' in vhost '/' is above the cluster's limit of 3 replicas")
	p = bt.Confirming(t, c.Address(outsider))
	p.Declare("all", bt.AckQuorum("all"))
	p.Publish("", "all", "0")
	p.ExpectAck(1)

	if reason := c.Post(outsider, "transfer", map[string]any{"group": bt.FirstGroup, "to": outsider}, 409); !strings.Contains(reason, "has no replica") {
		t.Errorf("a transfer to %s is refused with %q, want 'has no replica'", outsider, reason)
	}
	members := c.Group(leader, bt.FirstGroup).Members
	heir := members[len(members)-1]
	c.Post(outsider, "transfer", map[string]any{"group": bt.FirstGroup, "to": heir}, 200)
	if g := c.Group(outsider, bt.FirstGroup); g.Role != "none" || len(g.Members) != 3 || g.Leader != heir {
		t.Errorf("the group is %+v, want no role, 3 members and the leader %s", g, heir)
	}
	// The group still works when the other brokers that have no replica are stopped.
	c.Stop(c.Others(append(members, outsider)...)...)
	p.Publish("", "all", "1")
	p.ExpectAck(2)
	if got := p.Drain("all"); len(got) != 2 {
		t.Errorf(bt.BrokenPromise+"the queue has %q, want 2 messages", got)
	}
}

func TestStartReportsMismatchedCopiesFlag(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	bt.Admit(t)
	addresses := make(map[string]string)
	for _, name := range []string{"b1", "b2", "b3"} {
		addresses[name] = bt.FreeAddress(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*bt.Timeout)
	defer cancel()
	var wait sync.WaitGroup
	for name := range addresses {
		config := broker.Config{
			Name: name, Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Fsync: "never", Cluster: addresses, Copies: 3,
		}
		if name == "b3" {
			config.Copies = 2
		}
		wait.Go(func() {
			b, err := broker.Start(ctx, config)
			if err == nil {
				t.Cleanup(func() { _ = b.Stop(context.Background()) })
			}
			if name == "b3" { // The others may start, wait, or report the same error.
				if err == nil || !strings.Contains(err.Error(), "give all brokers the same --copies") {
					t.Errorf("Start returned %v, want an error about --copies", err)
				}
				cancel()
			}
		})
	}
	wait.Wait()
}

// Two of a group's three brokers are gone. The remaining brokers serve the other groups, even after
// a restart.
func TestLeaderlessGroupDoesNotBlockOtherGroups(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 5, func(c *broker.Config) { c.Copies = 3 })
	c.Leader(bt.FirstGroup)
	outsider, has := c.Outsider(bt.FirstGroup), c.Group("b1", bt.FirstGroup).Members
	c.Stop(has[0], has[1])
	for _, name := range []string{outsider, has[2]} {
		c.Stop(name)
		c.Start(name)
		if code, text := bt.Fetch(t, bt.Guest, "GET", "http://"+c.Brokers[name].HTTPAddr().String()+"/readyz", ""); code != 200 {
			t.Errorf("/readyz of %s answers %d %s, want 200", name, code, text)
		}
		p := bt.Confirming(t, c.Address(name))
		p.Declare("in memory of "+name, func(m *amqp.QueueDeclare) { m.Exclusive = true })
	}
	c.Start(has[0], has[1])
	c.Leader(bt.FirstGroup)
}
