package upgrade

import (
	"fmt"
	"slices"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// This file writes and checks the parts of a broker's configuration that the cluster stores.

const (
	staticName = "static"
	// staticShovel holds the keys of the static shovel, which only the last broker's configuration has.
	staticShovel = `{"src-uri": "amqp://", "src-queue": "static.in", "dest-uri": "amqp://", "dest-queue": "static.out"}`
)

func zoneOf(broker string) string { return "zone-of-" + broker }

// configure gives each broker a zone, and the last one a static shovel. REQUIRES: the brokers are down.
func (w *writer) configure() {
	for i, b := range w.brokers.Brokers {
		b.Config.Args = append(slices.Clone(b.Config.Args), "--zone", zoneOf(w.manifest.Brokers[i]))
		if i == len(w.brokers.Brokers)-1 {
			b.Config.Args = append(b.Config.Args, "--shovels", fmt.Sprintf("{%s: %s}", staticName, staticShovel))
		}
	}
	w.manifest.Configured = true
	w.manifest.RunningLinks++
}

// openWithoutLast opens a cluster's data without its last broker, and then lets that broker return.
func openWithoutLast(t *testing.T, dir string, m *manifest) {
	if m.Shadowed {
		damageMembers(t, dir, m.Brokers[0])
	}
	c, stop := serveFirst(t, dir, m, m.Ended.Add(soon), len(m.Brokers)-1)
	var status apitypes.Cluster
	call(t, "GET", c.http[0], "/api/cluster", nil, &status)
	if status.FormatLevel != topology.LowestLevel {
		t.Errorf("the format level is %d, want %d while a broker is absent", status.FormatLevel, topology.LowestLevel)
	}
	r := newReader(t, m, c)
	if status.Replicas > 2 { // Otherwise the groups of the absent broker have no majority.
		r.compare()
		r.declareAgain()
	}
	if m.Configured {
		expectConfigured(t, c, m, status)
	}
	stop()

	c, stop = serve(t, dir, m, m.Ended.Add(soon))
	defer stop()
	r.goOn(c)
	r.compare()
	r.awaitNewestLevel()
}

// expectConfigured checks what the last broker has stored. A starting broker stores its zone and its static
// shovels again, so only an absent one shows that the data has them.
func expectConfigured(t *testing.T, c cluster, m *manifest, status apitypes.Cluster) {
	if len(status.Brokers) != len(m.Brokers) || status.GroupsBy != "operator" {
		t.Errorf("the cluster is %+v, want %d brokers, and an operator's number of groups", status, len(m.Brokers))
	}
	for _, b := range status.Brokers {
		if b.Zone != zoneOf(b.Name) {
			t.Errorf(systemtest.BrokenPromise+"broker %s has the zone %q, want %q", b.Name, b.Zone, zoneOf(b.Name))
		}
	}
	wait.Until(t, "the static shovel", func() error {
		var links []apitypes.Link
		call(t, "GET", c.http[0], "/api/links", nil, &links)
		if !slices.ContainsFunc(links, func(l apitypes.Link) bool { return l.Static && l.Name == staticName }) {
			return fmt.Errorf(systemtest.BrokenPromise+"the links are %+v, want the static shovel of the absent broker", links)
		}
		return nil
	})
	useStaticShovel(t, c)
}

// useStaticShovel passes a message through the static shovel.
func useStaticShovel(t *testing.T, c cluster) {
	t.Helper()
	ch := connect(t, c.amqp[0], "/")
	must(t, ch.Confirm(false))
	publish(t, ch, "", "static.in", amqp091.Publishing{Body: []byte("of today")})
	expectBodies(t, ch, "static.out", "of today")
}
