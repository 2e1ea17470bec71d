package broker_test

import (
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// A full disk on one broker blocks publishers on all brokers, because any publish would be
// replicated to that disk.
func TestAlarmBlocksPublishersOnAllBrokers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	c.Leader(1)
	publisher := func(name string) chan amqp091.Blocking {
		t.Helper()
		conn := bt.Dial(t, c.Address(name))
		told := conn.NotifyBlocked(make(chan amqp091.Blocking, 10))
		ch := bt.OpenChannel(t, conn)
		go func() { // Only a publish during an alarm blocks the connection.
			for base.Sleep(t.Context(), 10*time.Millisecond) == nil {
				_ = ch.Publish("", "nowhere", false, false, amqp091.Publishing{}) // It fails once the broker has stopped.
			}
		}()
		return told
	}
	expectOf := func(told chan amqp091.Blocking, active bool, reason string) {
		t.Helper()
		select {
		case b := <-told:
			if b.Active != active || b.Reason != reason {
				t.Fatalf("the blocked notification is %+v, want active=%v and reason %q", b, active, reason)
			}
		case <-time.After(bt.Timeout):
			t.Fatalf("no blocked notification arrived, want one with active=%v and reason %q", active, reason)
		}
	}
	told := publisher("b2")
	expect := func(active bool, reason string) { t.Helper(); expectOf(told, active, reason) }
	shown := func() apitypes.Alarm { return c.Member("b3", "b1").Alarm }
	c.Brokers["b1"].Alarmed("low on disk")
	expect(true, "low on disk")
	c.Eventually("the alarm in b3's status", func() bool { return shown() == "low on disk" })
	if kinds := c.Member("b3", "b1").AlarmKinds; !slices.Equal(kinds, []apitypes.AlarmKind{"disk"}) {
		t.Errorf("b3 shows the kinds %q for b1's alarm, want disk", kinds)
	}
	c.Brokers["b1"].Alarmed("")
	expect(false, "")
	c.Eventually("the alarm to clear in b3's status", func() bool { return shown() == "" })

	// A stopped broker's alarm blocks no publisher. A broker that starts learns of active alarms.
	c.Brokers["b3"].Alarmed("low on memory")
	expect(true, "low on memory")
	c.Stop("b1")
	c.Start("b1")
	expectOf(publisher("b1"), true, "low on memory")
	c.Stop("b3")
	expect(false, "")
	c.Start("b3")
}
