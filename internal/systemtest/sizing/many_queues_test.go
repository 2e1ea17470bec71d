package sizing

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const manyQueues = 50_000

func apiOf(b *launch.Broker) systemtest.API { return systemtest.API{URL: b.HTTPURL()} }

func importMany(t *testing.T, cluster *launch.Cluster) {
	var queues []map[string]any
	for i := range manyQueues {
		arguments := map[string]any{"x-queue-type": "quorum"}
		queues = append(queues, map[string]any{"vhost": "/", "name": fmt.Sprint("q", i), "durable": true, "arguments": arguments})
	}
	began, api := time.Now(), apiOf(cluster.Brokers[0])
	status, answer, err := api.Send(t.Context(), http.MethodPost, "/api/definitions", map[string]any{"queues": queues})
	testsupport.Must(t, err)
	// A starved broker may give up waiting for the import, which then takes effect later.
	if status >= http.StatusMultipleChoices && status != http.StatusServiceUnavailable {
		t.Fatalf("the import got the status %d, want success: %s", status, answer)
	}
	wait.Until(t, "the last queue", func() error { return api.Get(t.Context(), fmt.Sprint("/api/queues/%2F/q", manyQueues-1), nil) })
	t.Logf("the import took %v", time.Since(began).Round(100*time.Millisecond))
}

// terms returns the sum of the groups' terms, which each election raises.
func terms(t *testing.T, b *launch.Broker) (sum int) {
	var nodes []struct {
		Groups []struct{ ID, Term int }
	}
	// A broker that still applies the import refuses requests.
	wait.Until(t, "the list of brokers", func() error { return apiOf(b).Get(t.Context(), "/api/nodes", &nodes) })
	highest := map[int]int{}
	for _, node := range nodes {
		for _, g := range node.Groups {
			highest[g.ID] = max(highest[g.ID], g.Term)
		}
	}
	for _, term := range highest {
		sum += term
	}
	if sum == 0 {
		t.Fatal("the broker reports no term")
	}
	return sum
}

// expectSteadyLeaders demands half a minute without an election, within the first two minutes. Before that, the leads
// may still return to their brokers.
func expectSteadyLeaders(t *testing.T, b *launch.Broker, when string) {
	began := time.Now()
	last, since := terms(t, b), began
	for range time.Tick(5 * time.Second) {
		if now := terms(t, b); now != last {
			last, since = now, time.Now()
		}
		switch {
		case since.Sub(began) > 90*time.Second:
			t.Fatalf("the groups still elect leaders %v %s, want them to settle", since.Sub(began).Round(time.Second), when)
		case time.Since(since) >= 30*time.Second:
			t.Logf("the leaders have settled %v %s", since.Sub(began).Round(time.Second), when)
			return
		}
	}
}

// This test runs alone, because the others would take from the brokers' quarter of a core, and stall their disk.
func TestManyQueuesOnAQuarterOfACore(t *testing.T) {
	systemtest.Suite(t)
	group, err := systemtest.NewControlGroup(t, "cpu")
	if err != nil {
		testsupport.Impossible(t, "a control group needs root: "+err.Error())
	}
	cluster := startOurs(t, 3)
	testsupport.Must(t, errors.Join(group.LimitCPU(0.25, 100*time.Millisecond), group.PreferForCPU()))
	for _, pid := range cluster.PIDs() {
		testsupport.Must(t, group.Set("cgroup.procs", strconv.Itoa(pid)))
	}
	survivor := cluster.Brokers[1]
	// An import is one entry, so that it is atomic. It holds the topology for seconds here, which can cost a leader its lead.
	before := terms(t, survivor)
	importMany(t, cluster)
	expectSteadyLeaders(t, survivor, "after the import")
	t.Logf("the import has raised the terms by %d", terms(t, survivor)-before)

	_, channel := systemtest.Connect(t, survivor.URL())
	cluster.Brokers[0].Kill()
	began := time.Now()
	for i := range 30 { // They lie in all groups.
		_, err := channel.QueuePurge(fmt.Sprint("q", i), false)
		testsupport.Must(t, err)
	}
	declare(t, channel, true, "new")
	t.Logf("all groups served again %v after the kill", time.Since(began).Round(100*time.Millisecond))
	before = terms(t, survivor)
	<-time.After(30 * time.Second)
	if elections := terms(t, survivor) - before; elections > 0 {
		t.Errorf("%d elections after the failover, want none", elections)
	}
}

func TestMeasureIdleQueues(t *testing.T) {
	onlyToMeasure(t)
	empty, cluster := startOurs(t, 3), startOurs(t, 3)
	importMany(t, cluster)
	t.Logf("idle: %.2f %% of a core without queues, and %.2f %% with %d", idleShare(t, empty), idleShare(t, cluster), manyQueues)
	t.Logf("a broker has %v", largestUse(t, cluster))

	before := cpuTime(t, cluster)
	var list []struct{ Name string }
	testsupport.Must(t, apiOf(cluster.Brokers[0]).Get(t.Context(), "/api/queues", &list))
	t.Logf("a list of %d queues took %v of CPU time; afterwards %v", len(list), cpuTime(t, cluster)-before, largestUse(t, cluster))
}
