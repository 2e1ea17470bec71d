package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/freeport"
)

// testCluster is brokers b1…bN in this process, each with a directory and ports
// of its own, over a real backbone.
type testCluster struct {
	t       testing.TB
	names   []string
	configs map[string]Config
	brokers map[string]*Broker // the running brokers
	alone   map[string]bool    // the brokers that were cut off
}

// startCluster starts n brokers, which are stopped when the test ends.
func startCluster(t testing.TB, n int, change ...func(*Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, configs: make(map[string]Config), brokers: make(map[string]*Broker), alone: make(map[string]bool)}
	addresses := make(map[string]string)
	for i := range n {
		name := fmt.Sprintf("b%d", i+1)
		c.names = append(c.names, name)
		addresses[name] = freeAddress(t, addresses)
	}
	for _, name := range c.names {
		config := Config{
			Name: name, Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Fsync: "never", Groups: 1,
			Cluster: addresses, ClusterSecret: "of this test",
			PublishTimeout: 20 * patience, // A busy machine is no reason to nack.
		}
		if os.Getenv("MIRRORMQ_TEST_LOG") != "" {
			options := &slog.HandlerOptions{Level: slog.LevelDebug}
			config.Logger = slog.New(slog.NewTextHandler(os.Stderr, options)).With("broker", name)
		}
		for _, f := range change {
			f(&config)
		}
		c.configs[name] = config
	}
	c.start(c.names...)
	t.Cleanup(func() { c.stop(c.running()...) })
	return c
}

// freeAddress returns an unused address that is not in taken.
func freeAddress(t testing.TB, taken map[string]string) string {
	t.Helper()
	for {
		addresses, err := freeport.Addresses(1)
		if err != nil {
			t.Fatal(err)
		}
		if !slices.Contains(slices.Collect(maps.Values(taken)), addresses[0]) {
			return addresses[0]
		}
	}
}

// start starts brokers concurrently, because each waits for the others.
func (c *testCluster) start(names ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*patience)
	defer cancel()
	var mu sync.Mutex
	c.all(names, func(name string) error {
		b, err := startAgain(ctx, c.configs[name])
		if err == nil {
			mu.Lock()
			c.brokers[name], c.alone[name] = b, false
			mu.Unlock()
		}
		return err
	})
}

// startAgain starts a broker, and restarts it if it discovers that it is a replacement.
func startAgain(ctx context.Context, config Config) (*Broker, error) {
	b, err := Start(ctx, config)
	if errors.Is(err, ErrNewcomer) {
		b, err = Start(ctx, config)
	}
	return b, err
}

// stop stops brokers as SIGTERM does, and waits. A cut-off broker gets a short timeout, since it
// can't finish its pending work.
func (c *testCluster) stop(names ...string) {
	c.t.Helper()
	stopping := make(map[string]*Broker)
	for _, name := range names {
		stopping[name] = c.brokers[name]
		delete(c.brokers, name)
	}
	c.all(names, func(name string) error {
		grace := patience
		if c.alone[name] {
			grace = 100 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		defer cancel()
		return stopping[name].Stop(ctx)
	})
}

// all calls f for each name at the same time, and waits.
func (c *testCluster) all(names []string, f func(name string) error) {
	c.t.Helper()
	var wait sync.WaitGroup
	for _, name := range names {
		wait.Go(func() {
			if err := f(name); err != nil {
				c.t.Errorf("broker %s: %v", name, err)
			}
		})
	}
	wait.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

func (c *testCluster) running() (names []string) {
	for _, name := range c.names {
		if c.brokers[name] != nil {
			names = append(names, name)
		}
	}
	return names
}

// others returns the running brokers except the given ones.
func (c *testCluster) others(but ...string) []string {
	return slices.DeleteFunc(c.running(), func(name string) bool { return slices.Contains(but, name) })
}

func (c *testCluster) address(name string) string { return c.brokers[name].AMQPAddr().String() }

// cut disconnects a broker from the backbone for good. To the others it looks killed, but it keeps
// running and serving its clients.
func (c *testCluster) cut(name string) {
	c.t.Helper()
	c.alone[name] = true
	if err := c.brokers[name].cluster.Disconnect(); err != nil {
		c.t.Fatal(err)
	}
}

// dropRaftFrom makes the named brokers drop all raft messages from one broker. They still see that
// it is alive.
func (c *testCluster) dropRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.brokers[name].cluster.SetTrusted(from, false)
	}
}

// acceptRaftFrom ends dropRaftFrom.
func (c *testCluster) acceptRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.brokers[name].cluster.SetTrusted(from, true)
	}
}

// leader waits until all running brokers agree on a group's leader, and returns it. The brokers in
// but are neither asked nor accepted as the leader.
func (c *testCluster) leader(g entry.GroupID, but ...string) string {
	c.t.Helper()
	names := c.others(but...)
	var leader string
	c.eventually(fmt.Sprintf("a leader of group %d", g), func() bool {
		leaders := make(map[string]bool)
		for _, name := range names {
			if leader, _ = c.brokers[name].gateways.Get(g).Known(); leader == "" {
				return false
			}
			leaders[leader] = true
		}
		return len(leaders) == 1 && slices.Contains(names, leader)
	})
	return leader
}

// lasting waits until the group's preferred broker leads it. On a slow machine another broker may
// lead first.
func (c *testCluster) lasting(g entry.GroupID) string {
	c.t.Helper()
	preferred := c.brokers[c.names[0]].layout.BrokersOf(g)[0]
	c.eventually("the preferred leader", func() bool { return c.leader(g) == preferred })
	return preferred
}

// applied waits until the named brokers have applied as much of a group as the broker "from".
func (c *testCluster) applied(g entry.GroupID, from string, names ...string) {
	c.t.Helper()
	index := c.brokers[from].groups.Get(g).Applied()
	c.eventually("the mirrors", func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return c.brokers[name].groups.Get(g).Applied() < index })
	})
}

// term returns a group's term as the named broker knows it.
func (c *testCluster) term(name string, g entry.GroupID) uint64 {
	_, term := c.brokers[name].gateways.Get(g).Known()
	return term
}

// promotion waits until a broker knows the successor of a term's leader, and returns the record of
// that promotion.
func (c *testCluster) promotion(name string, g entry.GroupID, term uint64) (next elect.Promotion) {
	c.t.Helper()
	cluster := c.brokers[name].cluster
	c.eventually("the account of a promotion", func() bool {
		promotions, _, _ := cluster.Promotions()
		for _, p := range promotions {
			if p.Group == g && p.Term > term && (next.Term == 0 || p.Term < next.Term) {
				next = p
			}
		}
		return next.Term != 0
	})
	return next
}

// eventually waits until a condition holds.
func (c *testCluster) eventually(what string, holds func() bool) {
	c.t.Helper()
	ticker := time.NewTicker(5 * time.Millisecond)
	defer ticker.Stop()
	for deadline := time.Now().Add(5 * patience); !holds(); <-ticker.C {
		if time.Now().After(deadline) {
			c.t.Fatalf("timed out waiting for %s", what)
		}
	}
}
