package testcluster

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var (
	seedFlag = flag.Uint64("seed", 0, "random seed; 0 picks one")
	long     = flag.Bool("long", false, "run each fault at its full length and count")
	rounds   = flag.Int("rounds", 3, "how often all brokers are killed at once")
	chaos    = flag.Duration("chaos", 0, "how long to inject random faults; 0 skips the test")
	brokers  = flag.Int("brokers", 3, "number of brokers in the test of random faults")
	replicas = flag.Int("copies", 0, "how many brokers have a copy of the queue; 0: all")
	measure  = flag.Int("measure", 0, "how often to measure each stall; 0 skips the test")
	catchUp  = flag.Uint64("catchup", 0, "measure how a mirror catches up after missing this many messages; 0 skips the test")
	watch    = flag.Bool("watch", false, "log each event of the timeline when it happens")
	keep     = flag.String("keep", "", "keep the brokers' data and output below this directory")
)

// bound returns an upper bound on real time. It applies only with -long: a busy machine may miss any.
func bound(limit time.Duration) time.Duration {
	if *long {
		return limit
	}
	return wait.Patience
}

// run is a test's cluster and clients.
type run struct {
	t       *testing.T
	ctx     context.Context
	seed    uint64
	random  *rand.Rand
	cluster *Cluster
	load    *Load
}

// quorum returns the arguments for a queue with the given ack quorum.
func quorum(of any) amqp091.Table {
	return amqp091.Table{"x-queue-type": "quorum", "x-ack-quorum": of}
}

// start starts brokers and clients.
func start(t *testing.T, brokers int, arguments amqp091.Table, args ...string) *run {
	t.Helper()
	return startIn(t, directory(t), brokers, arguments, args...)
}

// directory returns the directory for the files of a test's brokers.
func directory(t *testing.T) string {
	if *keep == "" {
		return t.TempDir()
	}
	return filepath.Join(*keep, fmt.Sprintf("%s-%d", strings.ReplaceAll(t.Name(), "/", "-"), os.Getpid()))
}

func startIn(t *testing.T, dir string, brokers int, arguments amqp091.Table, args ...string) *run {
	t.Helper()
	return startBrokers(t, dir, brokers, args...).withClients(arguments)
}

// withClients starts the clients, on a queue with the given arguments.
func (r *run) withClients(arguments amqp091.Table) *run {
	r.t.Helper()
	starting, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	config := LoadConfig{Queue: "faults", Arguments: arguments, Rate: 500, Window: 100, Size: 1024, Seed: r.seed}
	if *measure > 0 {
		config.Probe = r.cluster.config.Dir
		config.Rate = 1500 / len(r.cluster.Brokers) // Clusters of all sizes get the same load.
	}
	var err error
	r.load, err = r.cluster.StartLoad(starting, config)
	r.must(err)
	r.t.Cleanup(r.load.Close)
	return r
}

// startBrokers starts brokers without clients.
func startBrokers(t *testing.T, dir string, brokers int, args ...string) *run {
	t.Helper()
	return startConfig(t, oneGroup(dir, brokers, args...))
}

// oneGroup describes a cluster with one queue group. Every broker has a replica, so any of them can lead.
func oneGroup(dir string, brokers int, args ...string) Config {
	return Config{Dir: dir, Brokers: brokers, Args: append([]string{"--groups", "1", "--copies", strconv.Itoa(brokers)}, args...)}
}

// startConfig starts brokers. They run the binary under test, unless the config names another.
func startConfig(t *testing.T, config Config) *run {
	t.Helper()
	seed := *seedFlag
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d", seed)
	if config.Binary == "" {
		config.Binary = systemtest.Binary(t)
	}
	r := &run{t: t, ctx: t.Context(), seed: seed, random: rand.New(rand.NewPCG(seed, 0))}
	if *watch {
		config.Log = func(event string) { t.Log(event) }
	}
	testsupport.SetUp(t, recoverTime, func(ctx context.Context) (err error) {
		r.cluster, err = Start(ctx, config)
		return err
	})
	t.Cleanup(r.cluster.Close)
	return r
}

// fail ends the test, and prints the timeline and the brokers' output.
func (r *run) fail(err error) {
	r.t.Helper()
	for _, b := range r.cluster.Brokers {
		r.t.Logf("the last output of %s:\n%s", b.Name, b.Tail(3000))
	}
	// The error comes last, because often only the end of a log is shown.
	r.t.Fatalf("%s\n%s\n%v", strings.Join(r.cluster.Ledger.SoFar(), "\n"), r.cluster.Timeline, err)
}

// leader returns the broker that leads the clients' queue.
func (r *run) leader(without ...*Broker) *Broker {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	b, err := r.cluster.Leader(ctx, r.load.config.Queue, without...)
	r.must(err)
	return b
}

// mirror returns a broker that does not lead the clients' queue.
func (r *run) mirror() *Broker {
	r.t.Helper()
	mirrors := r.cluster.Mirrors(r.leader())
	return mirrors[r.random.IntN(len(mirrors))]
}

// play injects a fault and repairs it after the given time.
func (r *run) play(f Fault, victim *Broker, lasts time.Duration) Outcome {
	r.t.Helper()
	o, err := r.load.Play(r.ctx, f, victim, lasts)
	r.must(err)
	r.t.Logf("%s was %s; stalls during the fault: %v; during the recovery: %v; that broker's last confirm came at %+d ms",
		victim.Name, f.Name, o.During, o.Mending, o.LastConfirm.Milliseconds())
	return o
}

// wait lets the clients run.
func (r *run) wait(d time.Duration) {
	r.t.Helper()
	r.must(base.Sleep(r.ctx, d))
}

// judge drains the queue and fails the test on any broken guarantee.
func (r *run) judge() Counts {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, 2*recoverTime)
	defer cancel()
	r.load.drainTime = bound(drainTime)
	drained := r.load.Drain(ctx)
	r.cluster.noteHandBacks(ctx)
	counts, problems := r.cluster.Ledger.Judge()
	problems = append(problems, r.cluster.Problems()...)
	r.t.Log(counts)
	r.t.Log(r.cluster.Ledger.Shares())
	if drained != nil {
		problems = append(problems, drained.Error())
	}
	if len(problems) > 0 {
		r.fail(fmt.Errorf("%s", strings.Join(problems, "\n")))
	}
	if counts.Confirmed == 0 || counts.Delivered == 0 {
		r.t.Fatal("no message was confirmed, or none was delivered; want both, or the test proves nothing")
	}
	return counts
}
