package membership

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func withSecret(secret string) func(*broker.Config) {
	return func(c *broker.Config) { c.ClusterSecret = secret }
}

// loggingTo copies a broker's log. A failed test still shows each broker's last lines.
func loggingTo(w *waiter) func(*broker.Config) {
	return func(c *broker.Config) {
		c.Logger = slog.New(slog.NewMultiHandler(c.Logger.Handler(), slog.NewTextHandler(w, nil)))
	}
}

// restartWith restarts one broker with another secret, and waits until it reaches all others.
func restartWith(c *bt.Cluster, name, secret string) {
	c.T.Helper()
	c.Stop(name)
	config := c.Configs[name]
	config.ClusterSecret = secret
	c.Configs[name] = config
	c.Start(name)
	for _, other := range c.Others(name) {
		c.Eventually(name+" and "+other+" to meet", func() bool { return c.Reaches(name, other) && c.Reaches(other, name) })
	}
}

func TestClustersWithTheSameNamesShareOneNATS(t *testing.T) {
	t.Parallel()
	nats, log := externalNATS(t), &waiter{}
	// Each cluster publishes from its start until both have had their load.
	var publishers sync.WaitGroup
	var clients [2]*bt.Raw
	var sent [2]int
	ctx, stop := context.WithCancel(t.Context())
	defer publishers.Wait()
	defer stop()
	var staging *bt.Cluster
	for i, secret := range []string{"that of production", "that of staging"} {
		staging = bt.StartFormedCluster(t, 3, nats, withSecret(secret), loggingTo(log))
		p := bt.Confirming(t, staging.Address("b1"))
		p.Declare("q", bt.DurableQueue)
		clients[i] = p
		publishers.Go(func() {
			for ; sent[i] < 200 || ctx.Err() == nil; sent[i]++ {
				p.Publish("", "q", strconv.Itoa(i))
				p.ExpectAck(uint64(sent[i] + 1))
			}
		})
	}
	staging.Join("b4")
	restartWith(staging, "b3", "that of staging")
	stop()
	publishers.Wait()
	for i, p := range clients {
		if got, want := strings.Join(p.Drain("q"), ""), strings.Repeat(strconv.Itoa(i), sent[i]); got != want {
			t.Errorf("cluster %d has %d messages, want its own %d", i, len(got), len(want))
		}
	}
	if strings.Contains(log.logged(), "level=ERROR") {
		t.Errorf("a broker has logged an error:\n%s", log.logged())
	}
}

func TestABrokerWithAnotherSecretCannotJoinThroughNATS(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2, externalNATS(t))
	config := c.Configs["b1"]
	config.Name, config.Data, config.Cluster, config.Groups = "b3", t.TempDir(), nil, 0
	config.Join, config.Backbone, config.ClusterSecret = []string{c.Configs["b1"].Cluster["b1"]}, bt.FreeAddress(t), "a mistyped secret"
	joiner := launch(c, config)
	<-joiner.started
	if joiner.err == nil || !strings.Contains(joiner.err.Error(), "another secret") {
		t.Errorf("got %v, want an error about the secret", joiner.err)
	}
	if n := len(c.Status("b1").Brokers); n != 2 {
		t.Errorf("the cluster has %d brokers, want 2", n)
	}
}

func TestTheSecretCanBeSetAndChangedOnNATS(t *testing.T) {
	t.Parallel()
	log := &waiter{}
	c := bt.StartFormedCluster(t, 3, externalNATS(t), withSecret(""), loggingTo(log))
	// These members have never proved a secret, like those of an older release. They stay together while their secrets differ.
	const first, second = "the first secret", "the second secret"
	for _, name := range c.Names {
		restartWith(c, name, first)
	}
	if !strings.Contains(log.logged(), "a member has another cluster secret") {
		t.Errorf("no broker has warned of the other secret:\n%s", log.logged())
	}

	for _, b := range c.Brokers {
		bt.Must(t, b.Reload(broker.Config{ClusterSecret: second}))
	}
	for _, name := range c.Names {
		restartWith(c, name, second)
	}

	// From now on the secret counts, even for a broker with a member's data.
	c.Eventually("b1 to record b3's proof", func() bool {
		text, _ := os.ReadFile(filepath.Join(c.Configs["b1"].Data, "proved.json"))
		return strings.Contains(string(text), "b3")
	})
	c.Stop("b3")
	config := c.Configs["b3"]
	config.ClusterSecret = first
	launch(c, config).awaitHint(c, "a broker with its name is ignored")
	if c.Reaches("b1", "b3") {
		t.Error("b1 takes a broker with the old secret for b3")
	}
}
