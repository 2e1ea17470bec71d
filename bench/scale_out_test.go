package bench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// defaultPeriod gives a broker 5 ms at a time, which is the slice in which Linux hands out a quota. Shorter
// turns raise the CPU time of a message. Longer pauses come near the interval of the brokers' keepalives.
const defaultPeriod = 40 * time.Millisecond

// These flags change `make measure NAME=scale-out`.
var (
	scaleBrokers  = systemtest.SizesFlag(3, 6, 9)
	scaleAgainst  = flag.String("against", "rabbitmq", "the peers, with commas: rabbitmq, or NAME=PATH for another build")
	scaleServe    = flag.String("serve", "", "more flags for `serve`, for all builds")
	scaleShare    = flag.Float64("share", 0.125, "the cores for each broker; 0 sets no limit")
	scalePeriod   = flag.Duration("period", defaultPeriod, "a broker gets its share anew after this time")
	scaleQueues   = flag.Int("queues", 18, "the number of queues; each has one publisher and one consumer")
	scaleLocal    = flag.Bool("local", false, "connect a queue's clients to the broker at which it was declared")
	scaleBody     = flag.Int("body", 100, "the bytes of a message")
	scaleWindow   = flag.Int("window", 500, "a publisher's unconfirmed messages, and a consumer's prefetch")
	scaleRate     = flag.Float64("rate", 0, "messages a second in all; 0 is as fast as possible")
	scaleWarmUp   = flag.Duration("warm-up", 2*time.Second, "the time before measuring begins: once for each broker without the limit, and once with it")
	scaleSettle   = flag.Duration("settle", time.Minute, "further time under the limit before measuring begins, in which the brokers can spread their queues")
	scaleDuration = flag.Duration("duration", 10*time.Second, "the time to measure")
)

// TestMeasureScaleOut puts the same load on clusters of several sizes. Each broker gets the same share of
// the processor, as if it had a small machine of its own. The test fails on lost or duplicated messages, but
// never because of a figure.
func TestMeasureScaleOut(t *testing.T) {
	ctx, peers := peersToMeasure(t)
	groups, limit := equalShares(t, slices.Max(*scaleBrokers))
	t.Log(limit)
	var runs []*scaleRun
	for _, brokers := range *scaleBrokers {
		for _, peer := range peers {
			r := &scaleRun{peer: peer, brokers: brokers, groups: groups[:min(brokers, len(groups))]}
			err := r.measure(ctx, t)
			testsupport.Must(t, ctx.Err())
			if err != nil {
				t.Errorf("%s, %d brokers: %v", peer.Name(), brokers, err)
				continue
			}
			runs = append(runs, r)
		}
	}
	t.Logf("%s\n%s", limit, scaleTables(runs))
}

// peersToMeasure returns this build and the peers of -against, and a context that an interrupt ends.
func peersToMeasure(t *testing.T) (context.Context, []Peer) {
	systemtest.Suite(t)
	// The brokers and their control groups would outlive an interrupted process.
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	peers, missing, err := peersOf(ctx, strings.TrimSuffix("mirrormq,"+*scaleAgainst, ","), systemtest.Binary(t))
	testsupport.Must(t, err)
	for _, reason := range missing {
		t.Log("skipped:", reason)
	}
	for _, peer := range peers {
		if !peer.isBuild() && peer.Name() != "rabbitmq" {
			t.Fatalf("-against names %s, want rabbitmq or NAME=PATH", peer.Name())
		}
	}
	return ctx, peers
}

// serveConfig applies -serve to our own builds.
func serveConfig(peer Peer) (config launch.Config) {
	if peer.isBuild() {
		config.Args = strings.Fields(*scaleServe)
	}
	return config
}

// equalShares makes a control group for each broker, and describes the limit. It returns no groups if it
// can't make them.
func equalShares(t *testing.T, brokers int) (groups []systemtest.ControlGroup, limit string) {
	const unlimited = "NO LIMIT: the brokers compete for the machine, so compare the costs of a message, not the rates"
	if *scaleShare == 0 {
		return nil, unlimited
	}
	for range brokers {
		g, err := systemtest.NewControlGroup(t, "cpu")
		if err != nil {
			return nil, fmt.Sprintf("%s. A limit needs root and control groups: %v", unlimited, err)
		}
		testsupport.Must(t, g.PreferForCPU())
		groups = append(groups, g)
	}
	return groups, fmt.Sprintf("each broker gets %g of the machine's %d cores, in periods of %v", *scaleShare, runtime.NumCPU(), *scalePeriod)
}

// scaleRun is the measurement of one cluster.
type scaleRun struct {
	peer    Peer
	brokers int
	groups  []systemtest.ControlGroup // one for each broker, or none

	samples []scaleSample // taken when measuring begins and ends
	// rate is in messages a second. delivered is the ratio of deliveries to confirms.
	rate, delivered float64
}

// scaleSample holds each broker's counters at one time.
type scaleSample struct {
	at      time.Time
	usage   []procstat.Usage
	traffic []procstat.Traffic
}

// measure starts the cluster, and runs the load. The limit applies only during the load.
func (r *scaleRun) measure(ctx context.Context, t *testing.T) error {
	return withCluster(ctx, r.peer.Program, serveConfig(r.peer), r.brokers, func(c *launch.Cluster) error {
		if r.peer.isBuild() {
			if err := awaitPreferredLeaders(ctx, apiOf(c.Brokers...)); err != nil {
				return err
			}
		}
		t.Logf("%s, %d brokers: processes %v", r.peer.Name(), r.brokers, c.PIDs())
		clients := &spreadDriver{urls: c.URLs(), local: *scaleLocal, declared: func() error { return nil }}
		target := Target{Name: r.peer.Name(), URLs: c.URLs(), Driver: clients}
		if err := warmUp(ctx, target); err != nil {
			return err
		}
		clients.declared = func() error { return r.limit(c.PIDs()) }
		target.Counters = func(ctx context.Context) (Counters, error) { return Counters{-1, -1}, r.sample(ctx, c.PIDs()) }
		result, err := Run(ctx, target, scaleScenario())
		if err != nil {
			return err
		}
		if result.Confirmed == 0 || result.Consumed == 0 {
			return fmt.Errorf("%d confirms and %d deliveries, want some of both: raise -duration", result.Confirmed, result.Consumed)
		}
		r.rate = result.Rate()
		r.delivered = float64(result.Consumed) / float64(result.Confirmed)
		t.Logf("%.0f messages/s; confirms: %v; each broker's %% of a core: %.1f", r.rate, result.Confirm, r.perSecond(percentOfCore))
		c.Kill() // An orderly stop of nine brokers takes long, and Run has verified all messages.
		return nil
	})
}

func scaleScenario() Scenario {
	s := throughput()
	s.Queues, s.Publishers, s.Consumers = *scaleQueues, *scaleQueues, *scaleQueues
	s.Window, s.Prefetch = *scaleWindow, *scaleWindow
	s.WarmUp, s.Duration = *scaleWarmUp+*scaleSettle, *scaleDuration
	s.Sizes = fixed(*scaleBody)
	s.Rate = *scaleRate
	return s
}

// warmUp lets new brokers load their code, and grow their heaps and logs. Under the limit, the first use of
// those pages would take a quarter of the measured CPU time. More brokers have more to fill.
func warmUp(ctx context.Context, target Target) error {
	if *scaleWarmUp == 0 {
		return nil
	}
	s := scaleScenario()
	s.WarmUp, s.Duration = 0, *scaleWarmUp*time.Duration(len(target.URLs))
	_, err := Run(ctx, target, s)
	return err
}

// limit moves each broker into its control group.
func (r *scaleRun) limit(pids []int) error {
	for i, g := range r.groups {
		family, err := procstat.Family(pids[i])
		if err != nil {
			return err
		}
		for _, pid := range family {
			err := g.Set("cgroup.procs", strconv.Itoa(pid))
			if err != nil && !errors.Is(err, syscall.ESRCH) { // RabbitMQ has short-lived children.
				return err
			}
		}
		if err := g.LimitCPU(*scaleShare, *scalePeriod); err != nil {
			return err
		}
	}
	return nil
}

// sample reads the brokers' counters. The second sample ends the limit, so that the queues drain soon.
func (r *scaleRun) sample(ctx context.Context, pids []int) (err error) {
	s := scaleSample{at: time.Now(), usage: make([]procstat.Usage, len(pids))}
	for i, pid := range pids {
		if s.usage[i], err = procstat.Of(pid); err != nil {
			return err
		}
	}
	if s.traffic, err = procstat.Between(ctx, pids); err != nil {
		return err
	}
	r.samples = append(r.samples, s)
	if len(r.samples) == 2 {
		for _, g := range r.groups {
			err = errors.Join(err, g.UnlimitCPU())
		}
	}
	return err
}

// spreadDriver is the lean driver behind a fair load balancer. It declares the queues at all brokers in
// turn, because RabbitMQ would otherwise lead them all on one. It spreads the clients in another order, so
// that about one client in n is at its queue's broker. Random choices would make runs differ.
type spreadDriver struct {
	urls     []string
	local    bool         // puts all clients at their queue's broker instead
	declared func() error // is called after queues were declared
}

// url chooses the broker for a client of a queue. Publishers and consumers differ in their shift.
func (d *spreadDriver) url(queue string, shift int) string {
	if d.local {
		return d.home(queue)
	}
	block := queueNumber(queue) * len(d.urls) / *scaleQueues
	return d.urls[(block+shift)%len(d.urls)]
}

// home returns the broker at which a queue is declared.
func (d *spreadDriver) home(queue string) string { return d.urls[queueNumber(queue)%len(d.urls)] }

func queueNumber(name string) int {
	number, _ := strconv.Atoi(name[strings.LastIndex(name, "-")+1:]) // run.queueName ends in a number.
	return number
}

func (d *spreadDriver) OpenPublisher(_ string, to driver.Route, confirmed func(uint64, bool, bool)) (driver.Publisher, error) {
	return driver.Lean{}.OpenPublisher(d.url(to.Queue, 0), to, confirmed)
}

func (d *spreadDriver) OpenConsumer(_ string, from driver.Route, prefetch int, deliver func(driver.Delivery)) (driver.Consumer, error) {
	return driver.Lean{}.OpenConsumer(d.url(from.Queue, 1), from, prefetch, deliver)
}

func (d *spreadDriver) OpenAdmin(string) (driver.Admin, error) { return d, nil }

func (d *spreadDriver) Declare(all driver.Topology) error {
	for _, queue := range all.Queues {
		admin, err := driver.Lean{}.OpenAdmin(d.home(queue))
		if err != nil {
			return err
		}
		one := all
		one.Queues = []string{queue}
		if err := errors.Join(admin.Declare(one), admin.Close()); err != nil {
			return err
		}
	}
	return d.declared()
}

func (d *spreadDriver) Delete(all driver.Topology) error {
	admin, err := driver.Lean{}.OpenAdmin(d.urls[0])
	if err != nil {
		return err
	}
	return errors.Join(admin.Delete(all), admin.Close())
}

func (d *spreadDriver) Close() error { return nil }
