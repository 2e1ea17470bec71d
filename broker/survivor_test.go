package broker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

func openSurvivor(t *testing.T, data string) *Survivor {
	t.Helper()
	s, err := OpenSurvivor(data, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// Two of three brokers are lost. The third continues with its own data, and new brokers join it. A
// lost broker comes back and is refused.
func TestOneBrokerSurvivesItsCluster(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups, c.Copies = 3, 2 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	const queues, each = 9, 50
	p := confirming(t, c.address("b2"))
	group := make(map[string]entry.GroupID)
	for q := range queues {
		p.declare(fmt.Sprint("q", q), durableQueue)
	}
	for n := range queues * each {
		p.publish("", fmt.Sprint("q", n%queues), fmt.Sprint(n/queues))
	}
	p.acks(1, queues*each)
	c.brokers["b1"].metadata.View(func(s *topology.State) {
		for _, q := range s.AllQueues() {
			group[q.Name] = q.Group
		}
	})
	has := make(map[entry.GroupID]bool)
	for _, id := range slices.Collect(maps.Values(group)) {
		has[id] = c.brokers["b1"].layout.HasCopy("b1", id)
	}
	if len(has) != 3 || !has[1] && !has[2] && !has[3] || has[1] && has[2] && has[3] {
		t.Fatalf("b1 has copies of %v, want some but not all of the 3 groups", has)
	}
	c.stop("b1", "b2", "b3")

	b2 := openSurvivor(t, c.configs["b2"].Data)
	before := b2.Groups
	b1 := openSurvivor(t, c.configs["b1"].Data)
	if b1.Broker != "b1" || b1.Cluster != "b1,b2,b3" || b2.Broker != "b2" {
		t.Errorf("the survivor is %+v, want b1 of the cluster b1,b2,b3", b1)
	}
	lacks, err := b1.Lacks(b2)
	if missing := slices.IndexFunc(b1.Groups, func(g SurvivingGroup) bool { return !g.Has }); err != nil || !slices.Contains(lacks, uint32(missing)) || len(b1.Groups[missing].Queues) == 0 {
		t.Errorf("b1 lacks %v of %+v (error: %v), want the group that it has no copy of", lacks, b1.Groups, err)
	}
	if err := errors.Join(b1.Begin(""), b2.Close()); err != nil {
		t.Fatal(err)
	}
	c.start("b1") // With its old flags.
	p = confirming(t, c.address("b1"))
	confirmed := uint64(0)
	for name, id := range group {
		want := 0
		if has[id] {
			want = each
		}
		confirmed++
		p.publish("", name, "new")
		p.acks(confirmed, confirmed)
		if got := p.drain(name); len(got) != want+1 || got[want] != "new" {
			t.Errorf("%s of group %d has %d messages, want %d", name, id, len(got), want+1)
		}
	}
	at, secret := c.configs["b1"].Cluster["b1"], c.configs["b1"].ClusterSecret
	c.joinAt("b4", secret, at)
	c.joinAt("b5", secret, at)
	c.settles(2)
	c.stop("b1")
	s := openSurvivor(t, c.configs["b1"].Data) // It must know from its own data that b4 and b5 have joined.
	if err := s.Close(); err != nil || s.Broker != "b1" || s.Cluster != "b1,b4,b5" {
		t.Errorf("the survivor is %+v (error: %v), want b1 of the cluster b1,b4,b5", s, err)
	}
	c.start("b1")

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	late, err := Start(ctx, c.configs["b2"])
	if err == nil {
		_ = late.Stop(ctx)
	}
	if !errors.Is(err, ErrLost) {
		t.Errorf("the returning b2 ends with %v, want ErrLost", err)
	}
	if after := openSurvivor(t, c.configs["b2"].Data).Groups; !reflect.DeepEqual(before, after) {
		t.Errorf("b2's groups changed from %+v to %+v", before, after)
	}
}

func TestWhoIsNoSurvivorIsToldWhy(t *testing.T) {
	alone, cluster := startAlone(t), startCluster(t, 3)
	cluster.eventually("the members", func() bool { return cluster.brokers["b1"].metadata.Members() != nil })
	alone.stop("b1")
	for _, r := range []struct{ data, name, says string }{
		{t.TempDir(), "", "no broker has used this directory"},
		{alone.configs["b1"].Data, "", "a standalone broker"},
		{cluster.configs["b1"].Data, "b1", "in use"},
	} {
		if s, err := OpenSurvivor(r.data, r.name); err == nil || !strings.Contains(err.Error(), r.says) {
			t.Errorf("want an error with %q from OpenSurvivor, got %+v, %v", r.says, s, err)
		}
	}
	cluster.stop("b1", "b2", "b3")
	if _, err := OpenSurvivor(cluster.configs["b1"].Data, "b9"); err == nil || !strings.Contains(err.Error(), `no broker "b9": there are b1, b2, b3`) {
		t.Error(err)
	}
}

// The members in the data directory lag behind the topology, by seconds while a removed broker may
// still vote.
func TestASurvivorKnowsTheLatestMembers(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	c.stop("b1", "b2", "b3")
	file := filepath.Join(c.configs["b1"].Data, "members.json")
	before, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, config := range c.configs {
		config.Groups = 6
		c.configs[name] = config
	}
	c.start("b1", "b2", "b3")
	c.eventually("more groups", func() bool { return c.brokers["b1"].layout.Groups() == 6 })
	p := confirming(t, c.address("b1"))
	for q := range uint64(12) {
		p.declare(fmt.Sprint("q", q), durableQueue)
		p.publish("", fmt.Sprint("q", q), "kept")
		p.acks(q+1, q+1)
	}
	c.stop("b1", "b2", "b3")
	if err := os.WriteFile(file, before, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := openSurvivor(t, c.configs["b1"].Data).Begin(""); err != nil {
		t.Fatal(err)
	}
	again := c.configs["b1"]
	again.Groups = 0
	c.configs["b1"] = again
	c.start("b1")
	p = confirming(t, c.address("b1"))
	for q := range 12 {
		if got := p.drain(fmt.Sprint("q", q)); !slices.Equal(got, []string{"kept"}) {
			t.Errorf("q%d has %q, want only kept", q, got)
		}
	}
}

// This broker dropped its copy of a group and then got it back. The others were lost before the
// copy had caught up.
func TestASurvivorLeadsWhatItHadGivenUp(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue)
	p.publish("", "q", "1")
	p.acks(1, 1)
	c.stop("b1", "b2", "b3")
	promises, err := cluster.OpenPromises(c.configs["b1"].Data)
	if err == nil {
		err = promises.Keep(1, entry.Position{Term: 100, Index: 1000})
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := openSurvivor(t, c.configs["b1"].Data).Begin(""); err != nil {
		t.Fatal(err)
	}
	c.start("b1")
	if got := confirming(t, c.address("b1")).drain("q"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("the queue has %q, want only 1", got)
	}
}

// Together the lost brokers are a majority of the abandoned cluster.
func TestLostBrokersThatComeBackTogetherAreLeftOut(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	c.stop("b1", "b2", "b3")
	if err := openSurvivor(t, c.configs["b1"].Data).Begin(""); err != nil {
		t.Fatal(err)
	}
	c.start("b1")
	c.all([]string{"b2", "b3"}, func(name string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*patience)
		defer cancel()
		b, err := Start(ctx, c.configs[name])
		if err == nil {
			defer b.Stop(ctx)
			select {
			case err = <-b.Failed():
			case <-ctx.Done():
			}
		}
		if !errors.Is(err, ErrLost) {
			return fmt.Errorf("got %v, want ErrLost", err)
		}
		return nil
	})
}

func TestAnInterruptedRecoveryIsDoneAgain(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	p := confirming(t, c.address("b1"))
	p.declare("q", durableQueue)
	p.publish("", "q", "1")
	p.acks(1, 1)
	c.stop("b1", "b2", "b3")
	s := openSurvivor(t, c.configs["b1"].Data)
	members, err := s.layout.Survivor("")
	if err = errors.Join(err, cluster.KeepSurvivor(s.data, members), s.Close()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if b, err := Start(ctx, c.configs["b1"]); err == nil || !strings.Contains(err.Error(), "recover was interrupted") {
		if err == nil {
			_ = b.Stop(ctx)
		}
		t.Errorf("Start returned %v, want an error about the interrupted recovery", err)
	}
	if err := openSurvivor(t, s.data).Begin(""); err != nil {
		t.Fatal(err)
	}
	c.start("b1")
	if got := confirming(t, c.address("b1")).drain("q"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("the queue has %q, want only 1", got)
	}
}
