package damage

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// stoppedCluster returns a cluster whose replicas all have the messages of fill.
func stoppedCluster(t *testing.T, brokers, copies int) *bt.Cluster {
	t.Parallel()
	c := bt.StartFormedCluster(t, brokers, func(c *broker.Config) { c.Groups, c.Copies = 1, copies })
	fill(t, c.Brokers["b1"], map[string]any{"x-ack-quorum": "all"})
	c.Stop(c.Names...)
	return c
}

func TestReplicasThatAreDamagedInDifferentPlacesLoseNothing(t *testing.T) {
	c := stoppedCluster(t, 3, 3)
	for i, name := range c.Names {
		spoil(t, c.Configs[name].Data, inLog, 60+300*i, zeroSector)
	}
	c.Start(c.Names...)
	for i, name := range c.Names {
		expect(t, c.Brokers[name], "q", nil, allBut()[300*i:][:300])
	}
	expectQueue(t, c.Brokers["b1"], allBut()[900:])
	c.Stop("b1")
	c.Start("b1")
}

func TestAReplayFetchesItsDamagedEntries(t *testing.T) {
	c := stoppedCluster(t, 3, 3)
	for i, name := range c.Names {
		dropCheckpoints(t, c.Configs[name].Data)
		spoil(t, c.Configs[name].Data, inLog, 60+300*i, zeroSector)
	}
	c.Start(c.Names...)
	expectQueue(t, c.Brokers["b1"], allBut())
}

func TestReplicasThatAreDamagedInOnePlaceLoseOnlyThatEntry(t *testing.T) {
	c := stoppedCluster(t, 3, 3)
	for _, name := range c.Names {
		spoil(t, c.Configs[name].Data, inLog, 60, zeroSector)
		spoil(t, c.Configs[name].Data, inLog, 560, flipBit)
	}
	c.Start(c.Names...)
	leader := c.Leader(1)
	expectQueue(t, c.Brokers[c.Others(leader)[0]], allBut(60))
	awaitSetAside(t, c.Brokers[leader], batch)
}

func TestNothingIsSetAsideWhileAStoppedBrokerMayHaveACopy(t *testing.T) {
	c := stoppedCluster(t, 3, 3)
	spoil(t, c.Configs["b1"].Data, inLog, 10, zeroSector)
	spoil(t, c.Configs["b2"].Data, inLog, 10, zeroSector)
	c.Start("b1", "b2")
	leader := c.Brokers[c.Leader(1)]
	if _, _, err := bt.NewClient(t, leader).Get("q", false); err == nil {
		t.Fatal("got an answer, want an error while the only good copy is out of reach")
	}
	c.Start("b3")
	expectQueue(t, leader, allBut())
}

func TestAGroupOfOneCopyGoesOnAndRefillsANewMirror(t *testing.T) {
	c := stoppedCluster(t, 2, 1)
	c.Start(c.Names...)
	leader, outsider := c.Leader(1), c.Outsider(1)
	spoil(t, c.Configs[leader].Data, inLog, 60, zeroSector)
	spoil(t, c.Configs[leader].Data, inLog, 560, zeroSector)
	expect(t, c.Brokers[outsider], "q", nil, allBut(60)[:100])
	c.Post(leader, "settings", map[string]int{"copies": 2}, 200)
	c.AwaitReplicas(2)
	wait.For(t, "the refill to meet the damage", func() bool {
		return strings.Contains(metricsOf(t, c.Brokers[leader]), "\nmirrormq_log_damaged_entries_total 2\n")
	})
	expectQueue(t, c.Brokers[outsider], allBut(60, 560)[100:])
}

func TestANewQueueAvoidsAGroupWithoutAMajority(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 3, 1 })
	c.Stop("b3")
	wait.For(t, "b1 to miss b3", func() bool {
		return strings.Contains(bt.Request(t, c.Brokers["b1"], bt.Guest, "GET", "cluster", "", 200), `"lost"`)
	})
	client := bt.NewClient(t, c.Brokers["b1"])
	for _, name := range []string{"1", "2", "3"} {
		client.Declare("queue"+name, map[string]any{"x-queue-leader-locator": "balanced"})
		client.Declare("stream"+name, map[string]any{"x-queue-type": "stream"})
	}
}
