package broker

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/replicate"
)

// loseData restarts the mirror without its data. The returned channel receives the result of Start.
func (c *catchupTest) loseData() <-chan error {
	c.t.Helper()
	config := c.configs[c.away]
	config.Data = c.t.TempDir()
	c.configs[c.away] = config
	started := make(chan error, 1)
	go func() {
		b, err := startAgain(c.t.Context(), config)
		if err == nil {
			c.t.Cleanup(func() { _ = b.Stop(c.t.Context()) }) // In case the test fails before it stops the broker.
			c.brokers[c.away] = b
		}
		started <- err
	}()
	for _, name := range []string{c.leader, c.third} {
		seen := c.brokers[name].cluster
		c.eventually("a replacement that waits", func() bool { return cluster.IsReplacement(seen.Incarnation(c.away)) && !seen.Trusted(c.away) })
	}
	return started
}

// approve admits the mirror as an operator would. It retries, because the request is refused during
// an election, which can happen on a busy machine.
func (c *catchupTest) approve(started <-chan error) {
	c.t.Helper()
	c.eventually("the replacement to be let in", func() bool {
		err := (sourceOf(c.brokers[c.third])).Replace(c.t.Context(), c.away)
		if err != nil && !strings.Contains(err.Error(), "has no leader") {
			c.t.Fatal(err)
		}
		return err == nil
	})
	if err := <-started; err != nil {
		c.t.Fatal(err)
	}
}

// replace admits the mirror, and waits until it votes in all groups.
func (c *catchupTest) replace(started <-chan error) {
	c.t.Helper()
	c.approve(started)
	for _, name := range c.names {
		err := c.brokers[name].cluster.AwaitMembers(c.t.Context(), c.away, func(m replicate.Members) bool {
			return len(m.Voters) == 3 && slices.Contains(m.Voters, c.brokers[c.away].layout.ID()) && len(m.Learners) == 0
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// votes checks that the mirror votes, by making a commit depend on it.
func (c *catchupTest) votes() {
	c.t.Helper()
	c.stop(c.third)
	c.wait(30, 100)
	c.start(c.third)
}

func TestABrokerThatLostItsDataIsReplacedAndGetsThemFromTheOthers(t *testing.T) {
	c := newCatchupTest(t)
	missed := c.last()
	c.stop(c.away)
	c.pass(missed)
	started := c.loseData()
	select {
	case err := <-started:
		t.Fatalf("Start returned %v before the replacement was approved, want it to wait", err)
	default:
	}
	c.wait(30, 100)
	c.replace(started)
	c.lead()
	c.votes()
	c.stop(c.away) // Its new identity survives a restart.
	c.start(c.away)
	c.votes()
	c.serve()
	if err := (sourceOf(c.brokers[c.leader])).Replace(t.Context(), c.third); !errors.Is(err, httpapi.ErrRefused) {
		t.Errorf("replacing a healthy broker returned %v, want ErrRefused", err)
	}
}

// A replacement learns about brokers that it has not met yet, because one of them may have lost its
// data by the time they meet.
func TestAReplacementIsToldOfTheOthers(t *testing.T) {
	c := &catchupTest{testCluster: startCluster(t, 3)}
	c.leader = c.testCluster.leader(1)
	others := c.others(c.leader)
	c.away, c.third = others[0], others[1]
	c.stop(c.away)
	c.replace(c.loseData())
	c.eventually("what it knows of the others", func() bool {
		var incarnations map[string]uint64
		content, _ := os.ReadFile(filepath.Join(c.configs[c.away].Data, "peers.json"))
		return json.Unmarshal(content, &incarnations) == nil && incarnations[c.leader] != 0 && incarnations[c.third] != 0
	})
}

func TestABrokerCanBeReplacedTwiceFromTheLogAlone(t *testing.T) {
	c := &catchupTest{testCluster: startCluster(t, 3)}
	c.leader = c.testCluster.leader(1)
	others := c.others(c.leader)
	c.away, c.third = others[0], others[1]
	c.wait(30, 100)
	for range 2 {
		c.stop(c.away)
		c.wait(30, 100)
		c.replace(c.loseData())
		c.lead()
		c.votes()
	}
	c.serve()
}

// An empty directory does not know how many copies and groups its cluster has.
func TestAReplacementTakesItsClustersCopiesAndGroups(t *testing.T) {
	c := &catchupTest{testCluster: startCluster(t, 5, func(c *Config) { c.Copies, c.Groups = 5, 2 })}
	c.leader = c.testCluster.leader(1)
	c.away = c.others(c.leader)[0]
	c.third = c.others(c.leader, c.away)[0]
	c.stop(c.away)
	config := c.configs[c.away]
	config.Copies, config.Groups = 3, 1
	c.configs[c.away] = config
	started := c.loseData()
	c.approve(started)
	if m := c.brokers[c.away].layout; m.Copies() != 5 || m.Groups() != 2 {
		t.Errorf("%d copies, %d groups; want 5 and 2", m.Copies(), m.Groups())
	}
	// It restarts with its original flags, which are now ignored.
	c.stop(c.away)
	c.start(c.away)
}
