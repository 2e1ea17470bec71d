package clusters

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

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Two of three brokers are lost. The third continues with its own data, and new brokers join it. A
// lost broker comes back and is refused.
func TestClusterIsRecoveredFromOneSurvivor(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups, c.Copies = 3, 2 })
	const queues, each = 9, 50
	p := bt.Confirming(t, c.Address("b2"))
	group := make(map[string]entry.GroupID)
	for q := range queues {
		p.Declare(fmt.Sprint("q", q), bt.DurableQueue)
	}
	for n := range queues * each {
		p.Publish("", fmt.Sprint("q", n%queues), fmt.Sprint(n/queues))
	}
	p.ExpectAcks(1, queues*each)
	for _, q := range bt.Get[[]apitypes.Queue](t, c.Brokers["b1"], "queues") {
		group[q.Name] = entry.GroupID(q.Group)
	}
	has := make(map[entry.GroupID]bool)
	for _, id := range slices.Collect(maps.Values(group)) {
		has[id] = c.HasReplica("b1", id)
	}
	if len(has) != 3 || (!has[1] && !has[2] && !has[3]) || (has[1] && has[2] && has[3]) {
		t.Fatalf("b1's copies by group are %v; want copies of some but not all of the 3 groups", has)
	}
	c.Stop("b1", "b2", "b3")

	b2 := bt.OpenSurvivor(t, c.Configs["b2"].Data)
	before := b2.Groups
	b1 := bt.OpenSurvivor(t, c.Configs["b1"].Data)
	if b1.Broker != "b1" || b1.Cluster != "b1,b2,b3" || b2.Broker != "b2" {
		t.Errorf("the survivor is %+v, want b1 of the cluster b1,b2,b3", b1)
	}
	lacks, err := b1.Lacks(b2)
	if missing := slices.IndexFunc(b1.Groups, func(g broker.SurvivingGroup) bool { return !g.Has }); err != nil || !slices.Contains(lacks, uint32(missing)) || len(b1.Groups[missing].Queues) == 0 {
		t.Errorf("Lacks returned the groups %v, while b1's groups are %+v (error: %v); want the result to include the group of which b1 has no copy", lacks, b1.Groups, err)
	}
	bt.Must(t, errors.Join(b1.Begin(""), b2.Close()))
	c.Start("b1") // b1 starts with its old flags.
	p = bt.Confirming(t, c.Address("b1"))
	confirmed := uint64(0)
	for name, id := range group {
		want := 0
		if has[id] {
			want = each
		}
		confirmed++
		p.Publish("", name, "new")
		p.ExpectAcks(confirmed, confirmed)
		if got := p.Drain(name); len(got) != want+1 || got[want] != "new" {
			t.Errorf(bt.BrokenPromise+"queue %s of group %d has %d messages, want %d", name, id, len(got), want+1)
		}
	}
	at, secret := c.Configs["b1"].Cluster["b1"], c.Configs["b1"].ClusterSecret
	c.JoinAt("b4", secret, at)
	c.JoinAt("b5", secret, at)
	c.AwaitReplicas(2)
	c.Stop("b1")
	s := bt.OpenSurvivor(t, c.Configs["b1"].Data) // b1 must know from its own data that b4 and b5 have joined.
	if err := s.Close(); err != nil || s.Broker != "b1" || s.Cluster != "b1,b4,b5" {
		t.Errorf("the survivor is %+v (error: %v), want b1 of the cluster b1,b4,b5", s, err)
	}
	c.Start("b1")

	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	late, err := broker.Start(ctx, c.Configs["b2"])
	if err == nil {
		_ = late.Stop(ctx)
	}
	testsupport.ExpectError(t, "starting the lost broker b2", err, broker.ErrLost)
	if after := bt.OpenSurvivor(t, c.Configs["b2"].Data).Groups; !reflect.DeepEqual(before, after) {
		t.Errorf("b2's groups changed from %+v to %+v, want no change", before, after)
	}
}

func TestOpenSurvivorExplainsRefusals(t *testing.T) {
	t.Parallel()
	alone, cluster := bt.StartFormedCluster(t, 1, bt.Standalone), bt.StartFormedCluster(t, 3)
	alone.Stop("b1")
	for _, r := range []struct{ data, name, says string }{
		{t.TempDir(), "", "no broker has used this directory"},
		{alone.Configs["b1"].Data, "", "a standalone broker"},
		{cluster.Configs["b1"].Data, "b1", "in use"},
	} {
		if s, err := broker.OpenSurvivor(r.data, r.name); err == nil || !strings.Contains(err.Error(), r.says) {
			t.Errorf("want an error with %q from OpenSurvivor, got %+v, %v", r.says, s, err)
		}
	}
	cluster.Stop("b1", "b2", "b3")
	if _, err := broker.OpenSurvivor(cluster.Configs["b1"].Data, "b9"); err == nil || !strings.Contains(err.Error(), `no broker "b9": there are b1, b2, b3`) {
		t.Errorf("OpenSurvivor with an unknown name returned %v, want an error that lists the brokers", err)
	}
}

// The list of members in the data directory lags behind the list in the topology. The lag can last
// for seconds, for example while a removed broker may still vote.
func TestASurvivorKnowsTheLatestMembers(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Stop("b1", "b2", "b3")
	file := filepath.Join(c.Configs["b1"].Data, "members.json")
	before, err := os.ReadFile(file)
	bt.Must(t, err)
	for name, config := range c.Configs {
		config.Groups = 6
		c.Configs[name] = config
	}
	c.Start("b1", "b2", "b3")
	c.Eventually("b1 to report 6 queue groups", func() bool { return len(c.Status("b1").Groups)-1 == 6 })
	p := bt.Confirming(t, c.Address("b1"))
	for q := range uint64(12) {
		p.Declare(fmt.Sprint("q", q), bt.DurableQueue)
		p.Publish("", fmt.Sprint("q", q), "kept")
		p.ExpectAcks(q+1, q+1)
	}
	c.Stop("b1", "b2", "b3")
	bt.Must(t, os.WriteFile(file, before, 0o600))
	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	again := c.Configs["b1"]
	again.Groups = 0
	c.Configs["b1"] = again
	c.Start("b1")
	p = bt.Confirming(t, c.Address("b1"))
	for q := range 12 {
		p.ExpectQueue(fmt.Sprint("q", q), "kept")
	}
}

// The survivor dropped its replica of a group, and was later assigned a replica of that group again. The
// other brokers were lost before the new replica had caught up.
func TestSurvivorLeadsGroupAfterDroppingItsCopy(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue)
	p.Publish("", "q", "1")
	p.ExpectAcks(1, 1)
	c.Stop("b1", "b2", "b3")
	promises, err := datadir.OpenPromises(datadir.Directory{Files: files.OS, Path: c.Configs["b1"].Data})
	if err == nil {
		err = promises.Keep(1, entry.Position{Term: 100, Index: 1000})
	}
	bt.Must(t, err)
	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	c.Start("b1")
	bt.Confirming(t, c.Address("b1")).ExpectQueue("q", "1")
}

// The lost brokers are refused even if they return together as a majority of the abandoned cluster.
func TestReturningMajorityOfLostBrokersIsRefused(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Stop("b1", "b2", "b3")
	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	c.Start("b1")
	c.Each([]string{"b2", "b3"}, func(name string) error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*bt.Timeout)
		defer cancel()
		b, err := broker.Start(ctx, c.Configs[name])
		if err == nil {
			defer b.Stop(ctx)
			select {
			case err = <-b.Failed():
			case <-ctx.Done():
			}
		}
		if !errors.Is(err, broker.ErrLost) {
			return fmt.Errorf("got %v, want ErrLost", err)
		}
		return nil
	})
}

// Three of five brokers are lost, and each survivor lacks some groups.
func TestARecoveredClusterHasTheGroupsOfAllSurvivors(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 5, func(c *broker.Config) { c.Groups = 5 })
	client := bt.NewClient(t, c.Brokers["b1"])
	for i := range 10 {
		kind := []string{"quorum", "stream"}[i/5]
		client.Declare(fmt.Sprint("q", i), amqp091.Table{"x-queue-type": kind, "x-ack-quorum": "all"})
		client.PublishConfirmed(fmt.Sprint("q", i), amqp091.Publishing{Body: []byte("kept")})
	}
	c.Stop("b1", "b2", "b3", "b4", "b5")
	b1, b3 := bt.OpenSurvivor(t, c.Configs["b1"].Data), bt.OpenSurvivor(t, c.Configs["b3"].Data)
	var kept []string
	adopted := 0
	for _, g := range b1.Groups[1:] {
		if g.Has || b3.Group(g.ID).Has {
			kept = append(kept, g.Queues...)
		}
		if !g.Has && b3.Group(g.ID).Has {
			adopted += len(g.Queues)
		}
	}
	if adopted < 2 {
		t.Fatalf("b1 has %+v and b3 %+v, want a queue and a stream that only b3 has", b1.Groups, b3.Groups)
	}
	bt.Must(t, errors.Join(b1.Adopt(b3), b1.Adopt(b3), b1.Begin(""), b3.Close()))
	c.Start("b1")
	channel := bt.OpenChannel(t, bt.Dial(t, c.Address("b1")))
	bt.Must(t, channel.Qos(10, 0, false))
	for _, queue := range kept {
		name := strings.TrimSuffix(queue, " in /")
		var arguments amqp091.Table
		if name >= "q5" {
			arguments = amqp091.Table{"x-stream-offset": "first"}
		}
		deliveries, err := channel.Consume(name, "", false, false, false, false, arguments)
		bt.Must(t, err)
		if got := bt.Next(t, deliveries); string(got.Body) != "kept" {
			t.Errorf(bt.BrokenPromise+"%s delivers %q, want its message", name, got.Body)
		}
	}
}
