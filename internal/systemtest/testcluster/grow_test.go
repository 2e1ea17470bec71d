package testcluster

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// growRate is the publish rate, per second, of each publisher on the first broker.
const growRate = 200

var grows = flag.Int("grows", 0, "how often to grow one broker to five and replace brokers; 0 skips the test")

// A standalone broker grows into a cluster of three, spreads its queues, and grows to five brokers.
// New brokers replace the first two. The number of replicas of each queue rises to five and returns to
// three. Finally all brokers restart in turn. In each phase the test also kills one broker. Clients
// run throughout.
func TestOneBrokerGrowsUnderLoad(t *testing.T) {
	if *grows == 0 {
		t.Skip("skipped: runs with -grows N (make suite NAME=members)")
	}
	for round := range *grows {
		t.Run(fmt.Sprint("round ", round+1), func(t *testing.T) {
			g := startGrowing(t)
			g.phase("one broker", func() { g.wait(time.Second) })
			g.phase("three brokers", func() {
				g.order(g.cluster.Brokers[0], "open", apitypes.Opening{Backbone: g.cluster.Brokers[0].Backbone, Secret: growSecret})
				g.grow(3, 2)
				g.spreads(3)
			})
			g.phase("five brokers", func() {
				g.grow(3, 2)
				g.spreads(4) // That needs a group that a joining broker has added.
			})
			g.phase("the first two brokers leave", func() {
				for _, b := range g.cluster.Brokers[:2] {
					ctx, cancel := context.WithTimeout(g.ctx, recoverTime)
					g.must(g.cluster.Remove(ctx, b, g.asked(b)))
					cancel()
					g.load.Leave(b)
				}
				g.settles(3)
			})
			g.phase("two new brokers join", func() { g.grow(3, 2) })
			for _, replicas := range []int{5, 3} {
				g.phase(fmt.Sprint(replicas, " copies"), func() {
					g.order(g.asked(), "settings", apitypes.ClusterSettings{Replicas: replicas})
					g.settles(replicas)
				})
			}
			today := systemtest.Binary(t)
			for _, b := range g.running() {
				g.upgrade(b, today)
			}
			g.judge()
		})
	}
}

const growSecret = "of one broker and its others"

// growing is a test run that begins with one broker and its clients.
type growing struct {
	*run
	before StandStill // baseline, measured without changes to the cluster
}

func startGrowing(t *testing.T) *growing {
	t.Helper()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(growSecret), 0o600); err != nil {
		t.Fatal(err)
	}
	g := &growing{run: startConfig(t, Config{Dir: directory(t), Brokers: 1, Alone: true, Args: []string{"--cluster-secret-file", secret}})}
	g.cluster.Ledger.LeadersHandOver()
	var err error
	g.load, err = g.cluster.StartLoad(g.ctx, LoadConfig{
		Queue: "grown", Also: []string{"grown-2", "grown-3", "grown-4"}, Arguments: joinArguments, Rate: growRate, Window: 100, Size: 1024, Seed: g.seed,
	})
	if err != nil {
		g.fail(err)
	}
	t.Cleanup(g.load.Close)
	return g
}

// phase makes a change to the cluster and then kills a queue's leader. The kill may stall clients for
// a long time, but the change must not.
func (g *growing) phase(what string, happens func()) {
	g.t.Helper()
	g.load.Begin()
	happens()
	s := g.load.End(g.running()...)
	g.t.Logf("%s: %v", what, s)
	if g.before == (StandStill{}) {
		g.before = s
	}
	if s.Publish.Length > longestPublish+g.before.Publish.Length {
		g.fail(fmt.Errorf("%s: a publish took %v, too far above the baseline of %v", what, s.Publish.Length, g.before.Publish.Length))
	}
	g.play(Killed, g.leader(), time.Second)
}

// running returns the brokers that have not left.
func (g *growing) running() (all []*Broker) {
	for _, b := range g.cluster.Brokers {
		if b.answers() {
			all = append(all, b)
		}
	}
	return all
}

// asked returns a broker to send a request to: one that runs and is not among the given brokers.
func (g *growing) asked(but ...*Broker) *Broker {
	g.t.Helper()
	for _, b := range g.running() {
		if !slices.Contains(but, b) {
			return b
		}
	}
	g.fail(fmt.Errorf("no broker is running"))
	return nil
}

// order sends a cluster change to a broker's HTTP API.
func (g *growing) order(b *Broker, what string, body any) {
	g.t.Helper()
	g.must(b.post(g.ctx, "/api/cluster/"+what, body))
}

// grow adds brokers, each with its own clients.
func (g *growing) grow(replicas, brokers int) {
	g.t.Helper()
	for range brokers {
		b, err := g.cluster.Join()
		g.must(err)
		ctx, cancel := context.WithTimeout(g.ctx, recoverTime)
		g.must(b.AwaitReady(ctx))
		g.must(g.load.Join(ctx, b, joinedRate))
		cancel()
	}
	g.settles(replicas)
}

// spreads moves the first broker's queues to the given number of groups, and waits until they have as many leaders.
func (g *growing) spreads(want int) {
	g.t.Helper()
	for i, q := range g.load.config.Also {
		move := apitypes.Relocation{Vhost: "/", Queue: q, Group: uint32((i+1)%want + 1)}
		g.until("the move of "+q, func() bool {
			g.wait(lookPause)
			return g.asked().post(g.ctx, "/api/cluster/move", move) == nil
		})
	}
	g.until(fmt.Sprint("the queues have ", want, " leaders"), func() bool {
		g.wait(lookPause)
		leaders := make(map[*Broker]bool)
		for _, q := range append([]string{g.load.config.Queue}, g.load.config.Also...) {
			leader, err := g.cluster.Leader(g.ctx, q)
			g.must(err)
			leaders[leader] = true
		}
		return len(leaders) == want
	})
}

// settles waits until each queue group has the given number of replicas, and no replica is moving.
func (g *growing) settles(replicas int) {
	g.t.Helper()
	var left string
	g.until("the copies are balanced", func() bool {
		g.wait(lookPause)
		view, err := g.asked().view(g.ctx)
		if err != nil || view.RebalancesLeft > 0 {
			left = fmt.Sprint(view.RebalancesLeft, " moves left, ", err)
			return false
		}
		for _, group := range view.Groups {
			if group.Kind == "queues" && len(group.Members) != replicas {
				left = fmt.Sprintf("group %d is on %s", group.ID, strings.Join(group.Members, ", "))
				return false
			}
		}
		return true
	})
	g.cluster.Timeline.Note("the copies are balanced (previous status: %s)", left)
}
