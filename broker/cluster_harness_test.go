package broker_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// testCluster adds fault injection and checks that need access to a broker's internals.
type testCluster struct {
	*bt.Cluster
	tuning  broker.Tuning // for the brokers that start from now on
	dropped sync.Map      // the set of raftLinks that lose their messages
}

// raftLink is the one-way path of raft messages from one broker to another.
type raftLink struct{ from, to string }

// newCluster prepares n brokers, but starts none.
func newCluster(t testing.TB, n int, change ...func(*broker.Config)) *testCluster {
	t.Helper()
	c := &testCluster{Cluster: bt.NewCluster(t, n, change...)}
	c.tuning.Connect = c.connectBackbone
	c.Launch = func(ctx context.Context, config broker.Config) (*broker.Broker, error) {
		return c.tuning.Start(ctx, config)
	}
	return c
}

func startCluster(t testing.TB, n int, change ...func(*broker.Config)) *testCluster {
	t.Helper()
	c := newCluster(t, n, change...)
	c.SetUp()
	return c
}

func startFormedCluster(t testing.TB, n int, change ...func(*broker.Config)) *testCluster {
	t.Helper()
	c := newCluster(t, n, change...)
	c.SetUpFormed()
	return c
}

// startLeaderAndMirrors starts three brokers, and waits until the preferred one leads the first group.
func startLeaderAndMirrors(t testing.TB) (c *testCluster, leader string, mirrors []string) {
	t.Helper()
	c = startCluster(t, 3)
	leader = c.PreferredLeader(bt.FirstGroup)
	return c, leader, c.Others(leader)
}

// connectBackbone starts a real backbone, with a raftFilter in front of the broker.
func (c *testCluster) connectBackbone(ctx context.Context, config backbone.Config) (lanes.Backbone, error) {
	filter := &raftFilter{Handler: config.Handler, to: config.Name, dropped: &c.dropped}
	config.Handler = filter
	started, err := backbone.Start(ctx, config)
	filter.backbone.Store(started)
	return started, err
}

// raftFilter discards the raft messages that arrive on dropped links.
type raftFilter struct {
	backbone.Handler
	to       string
	dropped  *sync.Map
	backbone atomic.Pointer[backbone.Backbone] // nil until the backbone has started
}

func (f *raftFilter) Message(class backbone.Class, from string, payload []byte) {
	_, dropped := f.dropped.Load(raftLink{from, f.to})
	if b := f.backbone.Load(); b != nil && dropped && class == backbone.Replication {
		b.Consumed(class, from, len(payload))
		return
	}
	f.Handler.Message(class, from, payload)
}

// cut disconnects a broker from the backbone permanently. To the other brokers it looks killed, but
// it keeps running and serving its clients.
func (c *testCluster) cut(name string) {
	c.T.Helper()
	c.Isolated[name] = true
	bt.Must(c.T, c.Brokers[name].Cluster().Disconnect())
}

// dropRaftFrom makes the brokers in names drop all raft messages from one sender.
// They still see that the sender is alive.
func (c *testCluster) dropRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.dropped.Store(raftLink{from, name}, true)
	}
}

// acceptRaftFrom undoes dropRaftFrom.
func (c *testCluster) acceptRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.dropped.Delete(raftLink{from, name})
	}
}

// applied waits until the brokers in names have applied as many entries of group g as the reference
// broker (from).
func (c *testCluster) applied(g entry.GroupID, from string, names ...string) {
	c.T.Helper()
	index := c.Brokers[from].Groups().Get(g).Applied()
	c.Eventually("the mirrors to catch up", func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return c.Brokers[name].Groups().Get(g).Applied() < index })
	})
}

// promotion waits until a broker knows of a leader of group g with a term later than the given one.
// It returns the promotion record of the first such leader.
func (c *testCluster) promotion(name string, g entry.GroupID, term uint64) (first elect.Promotion) {
	c.T.Helper()
	cluster := c.Brokers[name].Cluster()
	c.Eventually("the record of the promotion", func() bool {
		promotions, _, _ := cluster.Promotions.Recent()
		for _, p := range promotions {
			if p.Group == g && p.Term > term && (first.Term == 0 || p.Term < first.Term) {
				first = p
			}
		}
		return first.Term != 0
	})
	return first
}

// enter adds a member to the cluster without starting its broker.
func (c *testCluster) enter(name string) {
	c.T.Helper()
	err := c.Brokers["b1"].Metadata().ChangeMembers(c.T.Context(), func(m *memberlist.Members) (*memberlist.Members, error) {
		return placement.Join(m, name, bt.FreeAddress(c.T), 12345)
	})
	bt.Must(c.T, err)
}

// changeMembers asks the named broker to change the cluster's members.
func (c *testCluster) changeMembers(by string, change func(*memberlist.Members)) {
	c.T.Helper()
	err := c.Brokers[by].Metadata().ChangeMembers(c.T.Context(), func(m *memberlist.Members) (*memberlist.Members, error) {
		next := m.NextVersion()
		change(next)
		return next, nil
	})
	bt.Must(c.T, err)
}

// moveQueue asks the given broker to move a queue, and waits until the move has ended. A busy machine can make a move
// give up, so moveQueue then asks again.
func (c *testCluster) moveQueue(by, name string, to entry.GroupID) {
	c.T.Helper()
	b := c.Brokers[by]
	q := b.Metadata().Queue("/", name)
	wait.Until(c.T, fmt.Sprint("the queue to move to group ", to), func() error {
		_, err := b.Metadata().Relocator.RelocateQueues(c.T.Context(), []entry.QueueID{q.ID}, to)
		if err != nil && !errors.Is(err, grouping.ErrNotNow) && !errors.Is(err, context.DeadlineExceeded) {
			c.T.Fatalf("moving queue %s from group %d to group %d failed: %v", name, q.Group, to, err)
		}
		if now := b.Metadata().Queue("/", name); now.Group != to {
			return fmt.Errorf("it is in group %d (%v)", now.Group, err)
		}
		return nil
	})
}
