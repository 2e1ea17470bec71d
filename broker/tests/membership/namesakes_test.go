package membership

import (
	"maps"
	"os"
	"strings"
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const cantBeToldApart = "can't be told apart"

// expectService checks that each running broker confirms a message.
func expectService(c *bt.Cluster) {
	c.T.Helper()
	for _, name := range c.Running() {
		p := bt.Confirming(c.T, c.Address(name))
		p.Declare("q", bt.DurableQueue)
		p.PublishNumbers("q", 1)
		p.ExpectAck(1)
		p.Socket.Close() // Otherwise the broker's stop would wait seconds for this client.
		if failed := c.Brokers[name].Failed(); len(failed) > 0 {
			c.T.Errorf("%s has stopped with %v, want it to run", name, <-failed)
		}
	}
}

// expectUndisturbed checks that no broker has taken a namesake for its peer.
func (w *waiter) expectUndisturbed(t *testing.T) {
	t.Helper()
	for _, text := range []string{"without its data", "has lost its data", "a listed broker belongs to another cluster"} {
		if strings.Contains(w.logged(), text) {
			t.Errorf("the log says %q, want no such line:\n%s", text, w.logged())
		}
	}
}

// expectRefusal waits until a broker has ended because of a namesake.
func (w *waiter) expectRefusal(t *testing.T) {
	t.Helper()
	wait.For(t, "the start of a namesake to end", func() bool {
		select {
		case <-w.started:
			return true
		default:
			return false
		}
	})
	if w.err == nil || !strings.Contains(w.err.Error(), cantBeToldApart) {
		t.Fatalf("the start has returned %v, want an error that says %q", w.err, cantBeToldApart)
	}
}

func TestClustersWithTheSameNamesShareANATS(t *testing.T) {
	t.Parallel()
	for name, secret := range map[string]string{"no secret": "", "the same secret": "of both clusters alike"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log, nats := &waiter{}, externalNATS(t)
			first := bt.StartFormedCluster(t, 3, nats, withSecret(secret), loggingTo(log))
			first.JoinAt("b4", secret, first.Configs["b1"].Cluster["b1"])
			second := bt.StartFormedCluster(t, 3, nats, withSecret(secret), loggingTo(log))
			expectService(first)
			expectService(second)

			first.Stop("b3")
			first.Eventually("b3 to count as down", func() bool { return !first.Reaches("b1", "b3") })
			expectService(first)
			first.Start("b3")
			expectService(first)
			expectService(second)
			log.expectUndisturbed(t)

			// An empty broker finds its own cluster, which has it wait for an operator.
			second.Stop("b2")
			loseDisks(second, []string{"b2"})["b2"].awaitHint(second, "mirrormq replace b2")
			expectService(first)
		})
	}
}

func TestARemovalConcernsNoNamesakeOnNATS(t *testing.T) {
	t.Parallel()
	nats := externalNATS(t)
	first := bt.StartFormedCluster(t, 3, nats, withSecret(""))
	first.Remove("b3")
	first.AwaitRemoval("b3")
	// Each broker asks at its start whether it was removed, and only the first cluster has an answer.
	second := bt.StartFormedCluster(t, 3, nats, withSecret(""))
	second.Stop("b3")
	second.Start("b3")
	expectService(second)
}

func TestASecondClusterWithTheSameListRefusesToStartOnNATS(t *testing.T) {
	t.Parallel()
	log := &waiter{}
	c := bt.StartFormedCluster(t, 3, externalNATS(t), withSecret(""), loggingTo(log))
	for _, w := range loseDisks(c, c.Names) {
		w.expectRefusal(t)
	}
	expectService(c)
	log.expectUndisturbed(t)
}

func TestTwoNewClustersWithTheSameListDoNotMixOnNATS(t *testing.T) {
	t.Parallel()
	c := bt.NewCluster(t, 3, externalNATS(t), withSecret(""))
	first := loseDisks(c, []string{"b1"})["b1"]
	first.awaitHint(c, "founds no cluster without")
	loseDisks(c, []string{"b1"})
	first.expectRefusal(t)
}

func TestAnEmptyNamesakeMakesWayForTheRealBrokerOnNATS(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, externalNATS(t), withSecret(""))
	c.Stop("b3")
	empty := loseDisks(c, []string{"b3"})["b3"]
	empty.awaitHint(c, "mirrormq replace b3")
	c.Start("b3")
	empty.expectRefusal(t)
	expectService(c)
}

func TestACopyOfARunningBrokerRefusesToStartOnNATS(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, externalNATS(t), withSecret(""))
	c.Stop("b3")
	config := c.Configs["b3"]
	config.Data, config.Cluster = t.TempDir(), maps.Clone(config.Cluster)
	for name := range config.Cluster {
		config.Cluster[name] = bt.FreeAddress(t)
	}
	bt.Must(t, os.CopyFS(config.Data, os.DirFS(c.Configs["b3"].Data)))
	c.Start("b3")
	launch(c, config).expectRefusal(t)
	expectService(c)
}
