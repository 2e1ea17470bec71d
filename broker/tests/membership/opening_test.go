package membership

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A single broker already has messages and clients when other brokers join it. The clients keep their
// connections, and the broker can later restart with its old flags.
func TestStandaloneBrokerBecomesACluster(t *testing.T) {
	t.Parallel()
	const secret, each = "of what was one broker", 300
	c := bt.StartFormedCluster(t, 1, bt.Standalone)
	p, reader := bt.Confirming(t, c.Address("b1")), bt.Confirming(t, c.Address("b1"))
	p.Declare("kept", bt.DurableQueue)
	p.Declare("passed", bt.DurableQueue)
	sent := 0
	publish := func() {
		for range each {
			p.Publish("", "kept", fmt.Sprint(sent))
			p.Publish("", "passed", fmt.Sprint(sent))
			sent++
		}
		p.ExpectAcks(uint64(2*(sent-each))+1, uint64(2*sent))
		reader.ExpectQueue("passed", bt.Numbers(sent)[sent-each:]...)
	}
	publish()
	at := bt.FreeAddress(t)
	c.Post("b1", "open", apitypes.Opening{Backbone: at, Secret: secret}, 200)
	publish()
	c.JoinAt("b2", secret, at)
	publish()
	c.JoinAt("b3", secret, at)
	c.AwaitReplicas(3)
	publish()
	if groups := len(c.Status("b3").Groups) - 1; groups != 3 {
		t.Errorf("there are %d groups, want 3", groups)
	}

	c.Stop("b1")
	other := bt.Confirming(t, c.Address("b2"))
	other.Publish("", "kept", fmt.Sprint(sent))
	other.ExpectAcks(1, 1)
	c.Start("b1")
	c.Stop("b2")
	bt.Confirming(t, c.Address("b1")).ExpectQueue("kept", bt.Numbers(sent+1)...)
	c.Leader(entry.Topology)
}

func TestOpenRefusesInvalidOrRepeatedRequests(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 1, bt.Standalone)
	const secret = "of what was one broker"
	at := bt.FreeAddress(t)
	taken := bt.ListenLoopback(t)
	defer taken.Close()
	for _, r := range []struct {
		o    apitypes.Opening
		says string
	}{
		{apitypes.Opening{Backbone: "b1", Secret: secret}, "write HOST:PORT"},
		{apitypes.Opening{Backbone: "0.0.0.0:6222", Secret: secret}, "at which other brokers reach this one"},
		{apitypes.Opening{Backbone: at, Secret: "short"}, "needs 16"},
		{apitypes.Opening{Backbone: at, Secret: secret, Replicas: 99}, "99 replicas"},
		{apitypes.Opening{Backbone: at, Secret: secret, Groups: 999}, "999 queue groups"},
		{apitypes.Opening{Backbone: taken.Addr().String(), Secret: secret}, "in use"},
		{apitypes.Opening{Backbone: at, Secret: secret, Groups: 2, Replicas: 1}, ""},
		{apitypes.Opening{Backbone: at, Secret: secret}, "already in a cluster"},
	} {
		if r.says == "" {
			c.Post("b1", "open", r.o, 200)
		} else if reason := c.Post("b1", "open", r.o, 409); !strings.Contains(reason, r.says) {
			t.Errorf("the open request %+v was refused with the reason %q, want the reason to contain %q", r.o, reason, r.says)
		}
	}
	if m := c.Status("b1"); m.Replicas != 1 || len(m.Groups) != 3 || m.Brokers[0].Address != at {
		t.Errorf("the cluster's status is %+v, want 1 replica, 3 groups and the new backbone address", m)
	}
	c.Stop("b1")
	c.Start("b1") // b1 starts with its old flags.
	if reason := c.Post("b1", "open", apitypes.Opening{Backbone: at, Secret: secret}, 409); !strings.Contains(reason, "already in a cluster") {
		t.Error("the broker is standalone again after a restart, want it still in a cluster")
	}
	c.Stop("b1")
	config := c.Configs["b1"]
	config.Name = "of-another-host"
	if b, err := broker.Start(t.Context(), config); err == nil || !strings.Contains(err.Error(), "--name") {
		t.Errorf("starting with another name returned %v, %v; want an error about --name", b, err)
	}
}

// After a removal, a queue's ack quorum may exceed the number of brokers.
func TestAckQuorumIsCappedAfterBrokerRemoval(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-ack-quorum": int32(3)} })
	p.Publish("", "q", "1")
	p.ExpectAcks(1, 1)
	c.Remove("b3")
	p.Publish("", "q", "2")
	p.ExpectAcks(2, 2)
}

// A container often gets a new host name. The cluster's queues at its upstreams are named after the old one.
func TestARenamedBrokerThatFederatesKeepsTheClustersName(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 1, bt.Standalone)
	bt.Request(t, c.Brokers["b1"], bt.Guest, "PUT", "parameters/federation-upstream/%2F/far", `{"value":{"uri":"amqp://"}}`, 201)
	clusterName := func() string { return bt.Get[struct{ Name string }](t, c.Brokers["b1"], "cluster-name").Name }
	before := clusterName()
	c.Stop("b1")
	config := c.Configs["b1"]
	config.Name = "renamed"
	c.Configs["b1"] = config
	c.Start("b1")
	c.Eventually("the member's new name", func() bool { return c.Member("b1", "renamed").Name != "" })
	if got := clusterName(); got != before {
		t.Errorf("the cluster has the name %q, want %q", got, before)
	}
}
