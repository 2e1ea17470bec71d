package upgrade

import (
	"flag"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
)

var released = flag.String("released", "", "commit of the release to upgrade from")

// A standby of each release follows an active broker of the other. The level waits for the old standby, so its
// release can still promote it.
func TestTwoSitesAreUpgradedBrokerByBroker(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make upgrade)")
	}
	old, today := testcluster.BuildRelease(t, *released), systemtest.Binary(t)
	w := &writer{t: t, binary: old, channels: make(map[string]*amqp091.Channel), running: []int{0}}
	first, own := w.launch(launch.Config{Dir: t.TempDir()}), w.freeAddress()
	w.brokers = &launch.Cluster{Brokers: []*launch.Broker{first}}
	w.command("cluster", "open", "--backbone", own, "--cluster-secret-file", writeFile(t, secret))
	q := w.declare("/", "q", arguments{}, nil)
	var want []string
	follow := func(standby string) {
		want = append(want, fmt.Sprint("message ", len(want)+1))
		w.send("/", "", q.name, amqp091.Publishing{Body: []byte(want[len(want)-1])})
		awaitComplete(t, standby, time.Now())
	}
	s := w.startStandby(w.standbyConfig(standbyName, w.freeAddress(), own))
	follow(s.api)

	s.kill()
	w.binary = today
	s = w.startStandby(s.config)
	follow(s.api)

	firstAPI := w.http(0)
	switchSites(t, firstAPI, s.api)
	w.brokers.Brokers[0] = s.awaitActive()
	clear(w.channels)
	follow(firstAPI)
	var status apitypes.Cluster
	call(t, "GET", s.api, "/api/cluster", nil, &status)
	if status.FormatLevel != topology.LowestLevel || len(status.Standbys) != 1 || !status.Standbys[0].HoldsBackLevel {
		t.Errorf("the level is %d with the standbys %+v, want one that holds it at %d", status.FormatLevel, status.Standbys, topology.LowestLevel)
	}

	s.kill()
	promote(t, firstAPI)
	awaitServing(t, firstAPI)
	expectBodies(t, connect(t, clusterOf(first).amqp[0], "/"), q.name, want...)
}
