package hosts

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// wrongMTU is below the 1,500 bytes that the hosts assume.
	wrongMTU = 1400
	// notices is the longest time that a broker may take to find a link that loses large packets. An idle
	// link is tested every 10 s, and the rest is a margin.
	notices = 20 * time.Second
	// outlasts is longer than a stalled connection takes to be closed and made again.
	outlasts = 12 * time.Second
)

// startWithLargeMessages is like start, but each message fills a packet.
func startWithLargeMessages(t *testing.T) *bed {
	b := newBed(t, 3)
	b.size = 4000
	b.start(testcluster.Config{Brokers: 3, Hosts: b.network.Hosts(), Args: []string{"--cluster-secret", "the secret of these hosts"}})
	b.must(base.Sleep(t.Context(), meets))
	return b
}

func (b *bed) within(limit time.Duration, what string, check func() error) {
	b.t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(b.t.Context(), limit)
	defer cancel()
	if err := wait.Poll(ctx, check); err != nil {
		b.must(fmt.Errorf("waited %v for %s: %w", limit, what, err))
	}
	b.t.Logf("%s took %v", what, time.Since(began).Round(100*time.Millisecond))
}

// checkReadiness returns an error unless all brokers are ready, except for the given one, which may be nil.
func (b *bed) checkReadiness(unready *testcluster.Broker) error {
	for _, broker := range b.cluster.Brokers {
		err := broker.Ready(b.t.Context())
		if broker == unready && (err == nil || !strings.Contains(err.Error(), "no majority")) {
			return fmt.Errorf("/readyz of %s returns the error %v, want that it has no majority", broker.Name, err)
		}
		if broker != unready && err != nil {
			return fmt.Errorf("%s is not ready, want it ready: %w", broker.Name, err)
		}
	}
	return nil
}

// keepReadiness demands that checkReadiness succeeds for some time.
func (b *bed) keepReadiness(unready *testcluster.Broker) {
	b.t.Helper()
	for end := time.Now().Add(outlasts); time.Now().Before(end); {
		b.must(b.checkReadiness(unready))
		b.must(base.Sleep(b.t.Context(), 100*time.Millisecond))
	}
}

func (b *bed) awaitWarning(at *testcluster.Broker, from, to string) {
	b.t.Helper()
	link := fmt.Sprintf("from=%s to=%s", from, to)
	b.within(notices, "the warning of "+at.Name, func() error {
		for line := range strings.Lines(at.Tail(1 << 20)) {
			if strings.Contains(line, "loses large packets") && strings.Contains(line, link) {
				return nil
			}
		}
		return errors.New("its log has no line with " + link)
	})
}

func TestAHostThatLosesLargePacketsIsNotReady(t *testing.T) {
	for _, c := range []struct {
		name   string
		isIdle bool
		// The indexes of the hosts at the start and the end of each faulty direction.
		directions []direction
	}{
		{"incoming packets under load", false, []direction{{0, 2}, {1, 2}}},
		{"outgoing packets while idle", true, []direction{{2, 0}, {2, 1}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := startWithLargeMessages(t)
			brokers, faulty := b.cluster.Brokers, b.cluster.Brokers[2]
			if c.isIdle {
				b.judge()
			}
			b.cluster.Cut(faulty, "", "") // There are no wires, so that only informs the ledger.
			b.restarted = true
			for _, d := range c.directions {
				b.must(b.network.LoseLarge(wrongMTU, d.from, d.to))
			}
			b.within(notices, "only b3 to be unready", func() error { return b.checkReadiness(faulty) })
			b.keepReadiness(faulty)
			for _, d := range c.directions {
				b.awaitWarning(brokers[d.from], brokers[d.from].Name, brokers[d.to].Name)
				b.awaitWarning(brokers[d.to], brokers[d.from].Name, brokers[d.to].Name)
			}
			b.must(errors.Join(b.network.Heal(0, 2), b.network.Heal(1, 2)))
			b.within(notices, "all to be ready", func() error { return b.checkReadiness(nil) })
			b.cluster.Heal(faulty)
			if !c.isIdle {
				b.judge()
			}
		})
	}
}

func TestADetourAvoidsALinkThatLosesLargePackets(t *testing.T) {
	b := startWithLargeMessages(t)
	b.cluster.LinksFail()
	b.stall += 1500 * time.Millisecond // The route is cut only once an ack is overdue, and the next hello is padded.
	b.during("lose the large packets from b2 to b3", outlasts, func() error { return b.network.LoseLarge(wrongMTU, 1, 2) })
	b.must(b.checkReadiness(nil))
	b.awaitWarning(b.cluster.Brokers[2], "b2", "b3")
	b.during("heal", times(5*time.Second, 30*time.Second), func() error { return b.network.Heal(1, 2) })
	b.cluster.LinksHeal()
	b.judge()
}

// The clients of b3 publish several times as much as its host can send.
func TestASlowHostStaysReady(t *testing.T) {
	b := startWithLargeMessages(t)
	b.must(b.network.Throttle(2, 4000))
	b.keepReadiness(nil)
	for _, broker := range b.cluster.Brokers {
		if strings.Contains(broker.Tail(1<<20), "loses large packets") {
			b.must(fmt.Errorf("%s reports lost packets, want no such warning for a slow link", broker.Name))
		}
	}
}
