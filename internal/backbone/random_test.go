package backbone

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// TestRandomTrafficThroughFaultsLosesNothingSilently sends on all lanes while brokers restart and
// while routes break, drop bytes or stall. A lane's messages must arrive in order and at most once.
// If a message is lost, the receiver must get LaneReset before the next message. The sender must get
// LaneBroken at some time after sending the lost message. MIRRORMQ_TEST_SEED repeats a run's random choices,
// but not its timing. MIRRORMQ_TEST_DURATION sets the length of the run.
func TestRandomTrafficThroughFaultsLosesNothingSilently(t *testing.T) {
	t.Parallel()
	seed, duration := uint64(time.Now().UnixNano()), 6*time.Second
	if s, err := strconv.ParseUint(os.Getenv("MIRRORMQ_TEST_SEED"), 10, 64); err == nil {
		seed = s
	}
	if d, err := time.ParseDuration(os.Getenv("MIRRORMQ_TEST_DURATION")); err == nil {
		duration = d
	}
	t.Logf("MIRRORMQ_TEST_SEED=%d", seed)
	x := &chaos{t: t, random: rand.New(rand.NewPCG(seed, 1)), ledger: newLedger()}
	x.cluster = newCluster(t, 3, func(c *Config) {
		defaultSilence(c)
		c.Window, c.Transit, c.MaxPayload = 1<<20, 256<<10, 64<<10
	})
	x.wires = x.cluster.wire()
	for name := range x.cluster.configs {
		x.start(name)
	}
	x.cluster.awaitMesh()

	ticker := time.NewTicker(200 * time.Microsecond)
	defer ticker.Stop()
	for end := time.Now().Add(duration); time.Now().Before(end); <-ticker.C {
		x.send()
		if x.random.IntN(600) == 0 {
			x.fault()
		}
	}
	x.finish()
}

// chaos holds the state of one randomized run.
type chaos struct {
	t       *testing.T
	random  *rand.Rand
	cluster *cluster
	wires   wires
	ledger  *ledger
	filler  [300 << 10]byte
}

func (x *chaos) start(name string) {
	x.ledger.born(name)
	x.cluster.start(name, func(r *recorder) {
		r.forget = true
		r.watch = func(h happening) { x.ledger.heard(name, h) }
		// NATS may drop any frame, data or control, when a buffer is full.
		r.drop = func(item) bool { return rand.IntN(1000) == 0 }
	})
}

func (x *chaos) stop(name string) {
	x.cluster.stop(name)
	x.ledger.died(name)
}

func (x *chaos) pick(names ...string) string { return names[x.random.IntN(len(names))] }

func (x *chaos) send() {
	from := x.pick("b1", "b2", "b3")
	r, live := x.cluster.live[from]
	if !live {
		return
	}
	class := Class(x.random.IntN(classes))
	var to []string
	for _, name := range []string{"b1", "b2", "b3"} {
		if name != from && x.random.IntN(3) > 0 {
			to = append(to, name)
		}
	}
	size := x.random.IntN(2000)
	switch x.random.IntN(20) {
	case 0:
		size = x.random.IntN(len(x.filler))
	case 1:
		size = 64<<10 - x.random.IntN(100)
	}
	head := x.ledger.sending(class, from, to)
	err := r.b.SendLane(class, to, head, x.filler[:size])
	x.ledger.sent(class, from, to, head, err)
}

func (x *chaos) fault() {
	a, b := x.pick("b1", "b2", "b3"), x.pick("b1", "b2", "b3")
	mode := []proxy.Mode{proxy.Broken, proxy.Broken, proxy.Drops, proxy.Silent}[x.random.IntN(4)]
	switch {
	case x.random.IntN(2) == 0:
		x.heal()
	case x.random.IntN(4) > 0 && a != b:
		x.wires.between(a, b, mode)
	default:
		if _, live := x.cluster.live[a]; live {
			x.stop(a)
		} else {
			x.start(a)
		}
	}
}

func (x *chaos) heal() {
	for _, p := range x.wires {
		p.Heal()
	}
	for name := range x.cluster.configs {
		if _, live := x.cluster.live[name]; !live {
			x.start(name)
		}
	}
}

func (x *chaos) finish() {
	x.heal()
	x.cluster.awaitMesh()
	wait.Until(x.t, "all messages and all credit", func() error {
		if missing := x.ledger.unexplained(); missing != "" {
			return errors.New(missing)
		}
		return x.cluster.owed()
	})
	x.ledger.report(x.t)
}

// owed describes a lane that has outstanding credit, or returns nil.
func (c *cluster) owed() error {
	for name, r := range c.live {
		for _, n := range r.b.roster().others {
			for _, conn := range r.b.conns {
				if l := conn.out.status(n); l.Waiting != 0 || l.InTransit != 0 || l.Queued != 0 {
					return fmt.Errorf("%s to %s, %s: %+v", name, r.b.name(n), conn.class, l)
				}
			}
		}
	}
	return nil
}
