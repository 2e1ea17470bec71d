package broker

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/log"
)

func startAlone(t *testing.T) *testCluster {
	t.Helper()
	c := startCluster(t, 1, func(c *Config) { c.Cluster, c.ClusterSecret = nil, "" })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	return c
}

// A single broker has messages and clients when others join it. The clients keep their connections,
// and the broker restarts with its old flags.
func TestABrokerAloneBecomesACluster(t *testing.T) {
	const secret, each = "of what was one broker", 300
	c := startAlone(t)
	p, reader := confirming(t, c.address("b1")), confirming(t, c.address("b1"))
	p.declare("kept", durableQueue)
	p.declare("passed", durableQueue)
	sent := 0
	publish := func() {
		for range each {
			p.publish("", "kept", fmt.Sprint(sent))
			p.publish("", "passed", fmt.Sprint(sent))
			sent++
		}
		p.acks(uint64(2*(sent-each))+1, uint64(2*sent))
		if got := reader.drain("passed"); len(got) != each || got[0] != fmt.Sprint(sent-each) {
			t.Fatalf("%d messages of %d passed", len(got), each)
		}
	}
	publish()
	at := freeAddress(t, nil)
	if err := admin.Source(sourceOf(c.brokers["b1"])).OpenCluster(t.Context(), httpapi.Opening{Backbone: at, Secret: secret}); err != nil {
		t.Fatal(err)
	}
	publish()
	c.joinAt("b2", secret, at)
	publish()
	c.joinAt("b3", secret, at)
	c.settles(3)
	publish()
	if groups := c.brokers["b3"].layout.Groups(); groups != 3 {
		t.Errorf("there are %d groups, want 3", groups)
	}

	c.stop("b1")
	other := confirming(t, c.address("b2"))
	other.publish("", "kept", fmt.Sprint(sent))
	other.acks(1, 1)
	c.start("b1")
	c.stop("b2")
	want := make([]string, sent+1)
	for n := range want {
		want[n] = fmt.Sprint(n)
	}
	if got := confirming(t, c.address("b1")).drain("kept"); !slices.Equal(got, want) {
		t.Errorf("%d messages of %d, or in another order", len(got), len(want))
	}
	c.leader(entry.Topology)
}

func TestABrokerIsOpenedOnceAndWhereOthersReachIt(t *testing.T) {
	c := startAlone(t)
	const secret = "of what was one broker"
	source, at := admin.Source(sourceOf(c.brokers["b1"])), freeAddress(t, nil)
	taken := listenLoopback(t)
	defer taken.Close()
	for _, r := range []struct {
		o    httpapi.Opening
		says string
	}{
		{httpapi.Opening{Backbone: "b1", Secret: secret}, "write HOST:PORT"},
		{httpapi.Opening{Backbone: "0.0.0.0:6222", Secret: secret}, "at which other brokers reach this one"},
		{httpapi.Opening{Backbone: at, Secret: "short"}, "needs 16"},
		{httpapi.Opening{Backbone: at, Secret: secret, Copies: 99}, "99 copies"},
		{httpapi.Opening{Backbone: at, Secret: secret, Groups: 999}, "999 queue groups"},
		{httpapi.Opening{Backbone: taken.Addr().String(), Secret: secret}, "in use"},
		{httpapi.Opening{Backbone: at, Secret: secret, Groups: 2, Copies: 1}, ""},
		{httpapi.Opening{Backbone: at, Secret: secret}, "already in a cluster"},
	} {
		err := source.OpenCluster(t.Context(), r.o)
		if r.says == "" && err != nil || r.says != "" && (!errors.Is(err, httpapi.ErrRefused) || !strings.Contains(err.Error(), r.says)) {
			t.Errorf("opening with %+v returned %v, want the refusal %q (empty for none)", r.o, err, r.says)
		}
	}
	if m := c.brokers["b1"].metadata.Members(); m.Copies != 1 || len(m.Groups) != 3 || m.Brokers[0].Backbone != at {
		t.Errorf("the members are %+v, want 1 copy, 3 groups and the new backbone address", m)
	}
	c.stop("b1")
	c.start("b1") // With its old flags.
	if c.brokers["b1"].cluster.Alone() {
		t.Error("the broker is alone again after a restart, want it open")
	}
	c.stop("b1")
	config := c.configs["b1"]
	config.Name = "of-another-host"
	if b, err := Start(t.Context(), config); err == nil || !strings.Contains(err.Error(), "--name") {
		t.Errorf("starting with another name returned %v, %v; want an error about --name", b, err)
	}
}

// Until others have joined there is only one copy, so no other broker could replace a damaged log.
func TestABrokerThatWasOpenedGoesOnAsTheOnlyOne(t *testing.T) {
	c := startAlone(t)
	b := c.brokers["b1"]
	at := freeAddress(t, nil)
	if err := admin.Source(sourceOf(b)).OpenCluster(t.Context(), httpapi.Opening{Backbone: at, Secret: "of what was one broker"}); err != nil {
		t.Fatal(err)
	}
	b.readFailed(fmt.Errorf("one message: %w", log.ErrDamaged))
	if err := b.whyFailed(); err != nil {
		t.Errorf("the broker failed with %v, want it to keep running", err)
	}
	if copies := b.layout.PresentCopies(); copies != 1 {
		t.Errorf("ack quorums assume %d copies, want 1", copies)
	}
}

// After a removal, a queue's ack quorum may exceed the number of brokers.
func TestWhoWantsAllBrokersIsConfirmedWhenOneIsRemoved(t *testing.T) {
	c := startMembers(t, 3)
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue, func(m *amqp.QueueDeclare) { m.Arguments = amqp.Table{"x-ack-quorum": int32(3)} })
	p.publish("", "q", "1")
	p.acks(1, 1)
	c.remove("b3")
	p.publish("", "q", "2")
	p.acks(2, 2)
}
