package links

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// putLocalShovel stores a shovel from the queue "in" to the queue "out".
func putLocalShovel(t *testing.T, b *broker.Broker) {
	t.Helper()
	bt.Request(t, b, bt.Guest, "PUT", "parameters/shovel/%2F/s", `{"value":{"src-uri":"amqp://","src-queue":"in","dest-uri":"amqp://","dest-queue":"out"}}`, 201)
}

// awaitOnlyLink waits until the only link has the given state and runs on none of the given brokers.
func awaitOnlyLink(t *testing.T, b *broker.Broker, state string, notOn ...string) (l apitypes.Link) {
	t.Helper()
	wait.For(t, "the link is "+state, func() bool {
		all := bt.Get[[]apitypes.Link](t, b, "links")
		if len(all) == 1 {
			l = all[0]
		}
		return l.State == state && (len(notOn) == 0 || l.Node != notOn[0])
	})
	return l
}

func expectShovelled(t *testing.T, b *broker.Broker, body string) {
	t.Helper()
	c := bt.NewClient(t, b)
	c.PublishConfirmed("in", bt.Texts(body)...)
	wait.For(t, "the message has arrived", func() bool { return c.Messages("out") == 1 })
	bt.AwaitEmpty(t, b, "in")
	c.ExpectQueue("out", body)
}

func TestALinkContinuesAfterARestartButNotAfterARestore(t *testing.T) {
	data := t.TempDir()
	b := bt.StartIn(t, data)
	putLocalShovel(t, b)
	awaitOnlyLink(t, b, apitypes.LinkRunning)
	saved := bt.BackupOf(t, b, "")
	bt.RestoreTo(t, b, "", saved, 200) // The shovel already exists and has an owner, but that causes no conflict.
	bt.StopBroker(t, b)
	b = bt.StartIn(t, data)
	awaitOnlyLink(t, b, apitypes.LinkRunning)
	expectShovelled(t, b, "restarted")

	restored, _ := bt.StartBroker(t)
	bt.RestoreTo(t, restored, "", saved, 200)
	if l := awaitOnlyLink(t, restored, apitypes.LinkStopped); !strings.Contains(l.Reason, "no owner") {
		t.Errorf("the reason is %q, want it to say that the link has no owner", l.Reason)
	}
	bt.Request(t, restored, bt.Guest, "POST", "links/%2F/shovel/s/restart", "", 204)
	awaitOnlyLink(t, restored, apitypes.LinkRunning)
	expectShovelled(t, restored, "restored")
}

func TestALinkLeavesABrokerThatStopsServing(t *testing.T) {
	c := bt.StartFormedCluster(t, 3)
	at := c.Brokers["b3"]
	putLocalShovel(t, at)
	first := awaitOnlyLink(t, at, apitypes.LinkRunning).Node
	bt.Request(t, c.Brokers[first], bt.Guest, "PUT", "broker/settings", `{"clients":"stopped"}`, 204)
	second := awaitOnlyLink(t, at, apitypes.LinkRunning, first).Node
	c.Stop(second)
	// TestSimulatedShovelsLeaveADrainedOrStoppedBrokerAtOnce checks how soon the link moves.
	wait.For(t, "the link to move to b3", func() bool { return bt.Get[[]apitypes.Link](t, at, "links")[0].Node == "b3" })
	awaitOnlyLink(t, at, apitypes.LinkRunning)
	expectShovelled(t, at, "moved")
}
