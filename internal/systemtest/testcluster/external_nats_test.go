package testcluster

import (
	"context"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func startNATS(t *testing.T) (url string) {
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true, NoLog: true})
	testsupport.Must(t, err)
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(recoverTime) {
		t.Fatal("NATS is not ready")
	}
	return s.ClientURL()
}

// startOnNATS starts one broker for each secret.
func startOnNATS(t *testing.T, binary, url string, secrets ...string) *run {
	c, err := prepare(Config{Binary: binary, Dir: t.TempDir(), Brokers: len(secrets), Direct: true, Args: []string{"--groups", "1", "--nats", url}})
	testsupport.Must(t, err)
	t.Cleanup(c.Close)
	for i, b := range c.Brokers {
		b.args = append(b.args, "--cluster-secret", secrets[i])
	}
	testsupport.SetUp(t, recoverTime, func(ctx context.Context) error { return c.Restart(ctx, c.Brokers...) })
	return &run{t: t, ctx: t.Context(), cluster: c}
}

func TestAClusterOnExternalNATSIsUpgradedBrokerByBroker(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make upgrade)")
	}
	const secret, other = "the secret of production", "the secret of staging"
	old, today, url := BuildRelease(t, *released), systemtest.Binary(t), startNATS(t)
	r := startOnNATS(t, old, url, secret, secret, secret)
	b, kept := r.cluster.Brokers, 0
	use := func() {
		t.Helper()
		for _, one := range b {
			r.until(one.Name+" reaches all", func() bool {
				var status apitypes.Cluster
				err := one.get(r.ctx, "/api/cluster", &status)
				return err == nil && !slices.ContainsFunc(status.Brokers, func(m apitypes.Broker) bool { return !m.Running })
			})
			r.keepMessage(one)
			kept++
		}
	}
	restart := func(one *Broker, binary string) {
		t.Helper()
		r.must(Stopped.Strike(r.ctx, r.cluster, one))
		r.startWith(binary, one)
		use()
	}
	use()
	restart(b[0], today)
	restart(b[2], today)
	restart(b[0], old)
	restart(b[0], today)
	restart(b[1], today)
	r.until("the brokers write this release's formats", func() bool { return r.formatLevel(b[0]) == topology.FormatLevel })
	restart(b[2], today)
	restart(b[0], today)

	// The upgraded cluster also ignores a cluster of the old release with the same names.
	staging := startOnNATS(t, old, url, other, other, other)
	staging.keepMessage(staging.cluster.Brokers[0])
	use()
	r.expectKept(b[1], kept)
	for _, one := range b {
		log := one.Tail(math.MaxInt32)
		if strings.Contains(log, "ERROR") {
			t.Errorf("want no error in the log of %s:\n%s", one.Name, log)
		}
	}
}
