package broker_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

// loseData restarts the mirror without its data. The returned channel receives the result of Start.
func (c *catchupTest) loseData() <-chan error {
	c.T.Helper()
	config := c.Configs[c.away]
	config.Data = c.T.TempDir()
	c.Configs[c.away] = config
	started := make(chan error, 1)
	go func() {
		b, err := c.StartRetrying(c.T.Context(), config)
		if err == nil {
			c.T.Cleanup(func() { _ = b.Stop(c.T.Context()) }) // In case the test fails before it stops the broker.
			c.Brokers[c.away] = b
		}
		started <- err
	}()
	for _, name := range []string{c.leader, c.third} {
		seen := c.Brokers[name].Cluster()
		c.Eventually("the replacement to await approval", func() bool {
			return placement.IsReplacement(seen.Peers.Incarnation(c.away)) && !seen.Peers.Trusted(c.away)
		})
	}
	return started
}

// approve admits the mirror as an operator would. It retries, because the request is refused during
// an election, and a busy machine can cause an election at any time.
func (c *catchupTest) approve(started <-chan error) {
	c.T.Helper()
	c.Eventually("the replacement to be admitted", func() bool {
		err := c.Brokers[c.third].Source().Admin.Replace(c.T.Context(), c.away)
		if err != nil && !strings.Contains(err.Error(), "has no leader") {
			c.T.Fatal(err)
		}
		return err == nil
	})
	bt.Must(c.T, <-started)
}

// replace admits the mirror, and waits until it votes in all groups.
func (c *catchupTest) replace(started <-chan error) {
	c.T.Helper()
	c.approve(started)
	for _, name := range c.Names {
		err := c.Brokers[name].Cluster().Elections.AwaitMembers(c.T.Context(), c.away, func(m replicate.Members) bool {
			return len(m.Voters) == 3 && slices.Contains(m.Voters, c.Brokers[c.away].Layout().ID()) && len(m.Learners) == 0
		})
		bt.Must(c.T, err)
	}
}

// votes checks that the mirror is a voter: it stops the third broker, so that a commit needs the mirror.
func (c *catchupTest) votes() {
	c.T.Helper()
	c.Stop(c.third)
	c.wait(30, 100)
	c.Start(c.third)
}

func TestReplacementGetsLostDataFromPeers(t *testing.T) {
	t.Parallel()
	c := newCatchupTest(t, true)
	missed := c.last()
	c.Stop(c.away)
	c.pass(missed)
	started := c.loseData()
	select {
	case err := <-started:
		t.Fatalf("Start returned %v before the replacement was approved, want it to wait", err)
	default:
	}
	c.wait(30, 100)
	c.replace(started)
	c.Transfer(bt.FirstGroup, c.away)
	c.votes()
	c.Stop(c.away) // The mirror's new identity must survive a restart.
	c.Start(c.away)
	c.votes()
	c.serve()
	testsupport.ExpectError(t, "replacing a healthy broker", c.Brokers[c.leader].Source().Admin.Replace(t.Context(), c.third), apitypes.ErrRefused)
}

func TestABrokerCanBeReplacedTwiceFromTheLogAlone(t *testing.T) {
	t.Parallel()
	c := &catchupTest{testCluster: startCluster(t, 3)}
	c.leader = c.PreferredLeader(bt.FirstGroup)
	others := c.Others(c.leader)
	c.away, c.third = others[0], others[1]
	c.wait(30, 100)
	for range 2 {
		c.Stop(c.away)
		c.wait(30, 100)
		c.replace(c.loseData())
		// The replacement must record its peers now, because a peer may lose its data before the two
		// brokers connect again.
		c.Eventually("the replacement to record the other brokers' incarnations", func() bool {
			var incarnations map[string]uint64
			content, _ := os.ReadFile(filepath.Join(c.Configs[c.away].Data, "peers.json"))
			return json.Unmarshal(content, &incarnations) == nil && incarnations[c.leader] != 0 && incarnations[c.third] != 0
		})
		c.Transfer(bt.FirstGroup, c.away)
		c.votes()
	}
	c.serve()
}

// A broker with an empty directory does not know how many replicas and groups its cluster has.
func TestReplacementAdoptsCopyAndGroupCounts(t *testing.T) {
	t.Parallel()
	c := &catchupTest{testCluster: startCluster(t, 5, func(c *broker.Config) { c.Copies, c.Groups = 5, 2 })}
	c.leader = c.PreferredLeader(bt.FirstGroup)
	c.away = c.Others(c.leader)[0]
	c.third = c.Others(c.leader, c.away)[0]
	c.Stop(c.away)
	config := c.Configs[c.away]
	config.Copies, config.Groups = 3, 1
	c.Configs[c.away] = config
	started := c.loseData()
	c.approve(started)
	if m := c.Brokers[c.away].Layout(); m.Replicas() != 5 || m.Groups() != 2 {
		t.Errorf("the replacement's layout has %d copies and %d groups, want 5 and 2", m.Replicas(), m.Groups())
	}
	// The replacement restarts with its original flags, which are now ignored.
	c.Stop(c.away)
	c.Start(c.away)
}
