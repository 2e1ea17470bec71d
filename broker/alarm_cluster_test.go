package broker

import (
	"context"
	"math"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
)

// A publish to any broker would be replicated to the broker whose disk is full.
func TestAnAlarmOfOneBrokerBlocksThePublishersOfAll(t *testing.T) {
	c := startCluster(t, 3)
	c.leader(1)
	publisher := func(broker string) chan amqp091.Blocking {
		t.Helper()
		conn := dial(t, c.address(broker))
		told := conn.NotifyBlocked(make(chan amqp091.Blocking, 10))
		err := openChannel(t, conn).PublishWithContext(t.Context(), "", "nowhere", false, false, amqp091.Publishing{})
		if err != nil {
			t.Fatal(err)
		}
		return told
	}
	expectOf := func(told chan amqp091.Blocking, active bool, reason string) {
		t.Helper()
		select {
		case b := <-told:
			if b.Active != active || b.Reason != reason {
				t.Fatalf("the blocked notification is %+v, want %v %q", b, active, reason)
			}
		case <-time.After(patience):
			t.Fatalf("no blocked notification, want %v %q", active, reason)
		}
	}
	told := publisher("b2")
	expect := func(active bool, reason string) { t.Helper(); expectOf(told, active, reason) }
	shown := func() string {
		for _, b := range (sourceOf(c.brokers["b3"])).Cluster().Brokers {
			if b.Name == "b1" {
				return b.Alarm
			}
		}
		return "no b1"
	}
	c.brokers["b1"].alarmed("low on disk")
	expect(true, "low on disk")
	c.eventually("the alarm in b3's status", func() bool { return shown() == "low on disk" })
	c.brokers["b1"].alarmed("")
	expect(false, "")
	c.eventually("its end in b3's status", func() bool { return shown() == "" })

	// A stopped broker's alarm blocks no publisher. A broker that starts learns of active alarms.
	c.brokers["b3"].alarmed("low on memory")
	expect(true, "low on memory")
	c.stop("b1")
	c.start("b1")
	expectOf(publisher("b1"), true, "low on memory")
	c.stop("b3")
	expect(false, "")
	c.start("b3")
}

// A starting broker receives replicated entries before it serves clients.
func TestAnAlarmIsToldOfBeforeABrokerIsReady(t *testing.T) {
	c := startCluster(t, 5)
	c.leader(0)
	c.stop("b2", "b3", "b4", "b5")
	c.alone["b1"] = true
	config := c.configs["b2"]
	config.DiskFreeLimit = math.MaxInt64
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		b, err := Start(ctx, config)
		if err == nil {
			_ = b.Stop(ctx)
		}
		ended <- err
	}()
	c.eventually("b2's alarm", func() bool {
		return slices.ContainsFunc(c.brokers["b1"].cluster.Peers(), func(p cluster.PeerInfo) bool { return p.Name == "b2" && p.Alarm == "low on disk" })
	})
	cancel()
	if <-ended == nil {
		t.Error("the start succeeded with two of five brokers, want an error")
	}
}
