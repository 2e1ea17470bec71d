package hosts

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	long  = flag.Bool("long", false, "make each fault last longer, and run the slow tests")
	watch = flag.Bool("watch", false, "log the timeline's events as they happen")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if flag.Lookup("suite").Value.String() != "true" || missing() != "" {
		os.Exit(m.Run())
	}
	if os.Getenv(enclosedBy) == "" {
		os.Exit(runEnclosed())
	}
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runEnclosed builds the broker while the network is still reachable, and then runs the tests in
// private namespaces.
func runEnclosed() int {
	if os.Getenv("MIRRORMQ") != "" {
		return enclose()
	}
	root, err := filepath.Abs("../../..")
	var built string
	if err == nil {
		built, err = systemtest.Build(root)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return enclose("MIRRORMQ=" + built)
}

// bed is a test bed: a cluster on separate hosts, with clients on each host.
type bed struct {
	t       *testing.T
	network *Network
	cluster *testcluster.Cluster
	// Each load (a set of clients) has its own queue. The queues are named "of b1", "of b2" and so on.
	loads []*testcluster.Load
	// restarted is true if clients have lost their connections. In that case redeliveries are expected.
	restarted bool
	// size is the mean size of the loads' messages.
	size int
	// stall is the longest time that clients may stall after a change of the network.
	stall time.Duration
}

// newBed makes hosts, without brokers.
func newBed(t *testing.T, hosts int) *bed {
	t.Helper()
	systemtest.Suite(t)
	if lacks := missing(); lacks != "" {
		testsupport.Impossible(t, "creating separate hosts needs "+lacks)
	}
	b := &bed{t: t, size: 256, stall: cutStall}
	var err error
	if b.network, err = NewNetwork(hosts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.network.Close(); err != nil {
			t.Error(err)
		}
	})
	return b
}

// After the name of a network namespace is deleted, the namespace still exists as long as anything
// refers to it, for example a socket that is closing.
func TestHostsCanBeRecreatedImmediately(t *testing.T) {
	first := newBed(t, 2)
	held, err := os.Open("/run/netns/h2")
	first.must(err)
	defer held.Close()
	first.must(first.network.Close())
	again, err := NewNetwork(2)
	first.must(err)
	first.network = again
}

// start starts one broker per host and one queue per broker. Each queue has clients on every host.
func start(t *testing.T, brokers int) *bed {
	t.Helper()
	b := newBed(t, brokers)
	b.start(testcluster.Config{Brokers: brokers, Hosts: b.network.Hosts(), Args: []string{"--cluster-secret", "the secret of these hosts"}})
	return b
}

// startBrokers starts a cluster without queues and clients.
func (b *bed) startBrokers(config testcluster.Config) {
	b.t.Helper()
	if *watch {
		config.Log = func(event string) { b.t.Log(event) }
	}
	b.cluster = testcluster.SetUp(b.t, config)
}

func (b *bed) start(config testcluster.Config) {
	b.t.Helper()
	b.startBrokers(config)
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	for _, at := range b.cluster.Brokers {
		queue := "of " + at.Name
		b.must(declare(at, queue))
		load, err := b.cluster.StartLoad(ctx, testcluster.LoadConfig{Queue: queue, Rate: 40, Window: 100, Size: b.size})
		b.must(err)
		b.t.Cleanup(load.Close)
		b.loads = append(b.loads, load)
	}
	b.spread()
}

// spread makes each broker the leader of the queue that is named after that broker, provided that
// all brokers have a replica. If two queues share a group, the second queue's broker leads both queues.
func (b *bed) spread() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	for _, at := range b.cluster.Brokers {
		if len(b.cluster.Brokers) <= replicas {
			b.must(b.cluster.Lead(ctx, "of "+at.Name, at))
		}
	}
}

func declare(at *testcluster.Broker, queue string) error {
	connection, err := at.Dial(amqp091.Config{})
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	_, err = channel.QueueDeclare(queue, true, false, false, false, nil)
	return err
}

// must ends the test on an error, and prints the timeline and the brokers' output.
func (b *bed) must(err error) {
	b.t.Helper()
	if err == nil {
		return
	}
	if b.cluster == nil {
		b.t.Fatal(err)
	}
	for _, broker := range b.cluster.Brokers {
		b.t.Logf("the last output of %s:\n%s", broker.Name, broker.Tail(4000))
	}
	b.t.Fatalf("%v\n%s\n%s", err, strings.Join(b.cluster.Ledger.SoFar(), "\n"), b.cluster.Timeline)
}

// during is a test step: it calls the given function, which changes the network. It fails the test
// if any client stalls within the given time after the change.
func (b *bed) during(what string, lasts time.Duration, do func() error) {
	b.t.Helper()
	for _, l := range b.loads {
		l.Begin()
	}
	b.cluster.Timeline.Note("%s", what)
	b.must(do())
	b.must(base.Sleep(b.t.Context(), lasts))
	for i, l := range b.loads {
		s := l.End(b.cluster.Brokers...)
		b.t.Logf("%s, queue %d: %v", what, i+1, s)
		if s.Confirms.Length > b.stall || s.Deliveries.Length > b.stall {
			b.must(fmt.Errorf("%s: clients of queue %d stalled for longer than %v", what, i+1, b.stall))
		}
	}
}

// judge drains the queues and fails the test on any broken guarantee.
func (b *bed) judge() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Minute)
	defer cancel()
	drained := make([]error, len(b.loads))
	var all sync.WaitGroup
	for i, l := range b.loads {
		all.Go(func() { drained[i] = l.Drain(ctx) })
	}
	all.Wait()
	counts, problems := b.cluster.Ledger.Judge()
	b.t.Log(counts)
	if (counts.Returned > 0 && !b.restarted) || counts.Unflagged+counts.Late > 0 {
		problems = append(problems, systemtest.BrokenPromise+"a message arrived twice, or late without the redelivered flag")
	}
	if problems = append(problems, b.cluster.Problems()...); len(problems) > 0 {
		drained = append(drained, errors.New(strings.Join(problems, "\n")))
	}
	b.must(errors.Join(drained...))
}

// times returns the second duration if -long is set, and otherwise the first.
func times(short, full time.Duration) time.Duration {
	if *long {
		return full
	}
	return short
}

const (
	// replicas is the number of replicas of each queue.
	replicas = 3
	// stands is the longest time that clients may stall. Brokers need under a second to distinguish a
	// silent link from a slow one; the remaining time is a margin for a loaded machine.
	stands = 2500 * time.Millisecond
	// cutStall replaces stands when a link is cut, because the test's own load can make a broker count as busy.
	// Both ends notice a cut within 0.8 s. A busy broker then waits 2 s before it takes a detour: see
	// busyProvedAfter in package backbone. Sessions resume within 0.4 s, and the rest is a margin.
	cutStall = 4 * time.Second
	// meets is the longest time that new brokers may take to connect to one another. Until then they
	// can't distinguish a cut link from one that is not up yet.
	meets = 2500 * time.Millisecond
)

func TestOneLinkOfThreeIsCut(t *testing.T) {
	b := start(t, 3)
	b.must(base.Sleep(t.Context(), meets))
	b.cluster.LinksFail()
	b.during("cut b2 from b3", times(5*time.Second, 30*time.Second), func() error { return b.network.Cut(1, 2) })
	b.during("heal", times(2*time.Second, 30*time.Second), func() error { return b.network.Heal(1, 2) })
	b.spread()
	b.during("cut b2 from b3, one way", times(5*time.Second, 30*time.Second), func() error { return b.network.Lose(100, 1, 2) })
	b.during("heal", times(2*time.Second, 30*time.Second), func() error { return b.network.Heal(1, 2) })
	b.cluster.LinksHeal()
	b.judge()
}

// Each queue has three replicas, so a broker at one end of the cut link may have no replica.
func TestOneLinkOfFiveIsCut(t *testing.T) {
	onlyLong(t)
	b := start(t, 5)
	b.must(base.Sleep(t.Context(), meets))
	b.cluster.LinksFail()
	for a := range 5 {
		other := (a + 1) % 5
		what := fmt.Sprintf("cut b%d from b%d", a+1, other+1)
		b.during(what, 10*time.Second, func() error { return b.network.Cut(a, other) })
		b.during("heal", 15*time.Second, func() error { return b.network.Heal(a, other) })
	}
	b.cluster.LinksHeal()
	b.judge()
}

// A lossy link often goes silent. Leadership moves away from the two brokers that the link connects,
// and must not move back each time the link recovers.
func TestOneLinkLosesPackets(t *testing.T) {
	onlyLong(t)
	b := start(t, 3)
	b.cluster.LinksFail()
	before := b.changesOfLeaders()
	b.must(errors.Join(b.network.Lose(40, 1, 2), b.network.Lose(40, 2, 1)))
	b.must(base.Sleep(b.t.Context(), 2*stands)) // The link counts as merely slow until it first goes silent.
	b.during("lose 40 % of the packets between b2 and b3", time.Minute, func() error { return nil })
	if n := b.changesOfLeaders() - before; n > 4*4 {
		b.must(fmt.Errorf("the four groups changed their leaders %d times in a minute, want at most 16", n))
	}
	b.during("heal", 15*time.Second, func() error { return b.network.Heal(1, 2) })
	b.cluster.LinksHeal()
	b.judge()
}

// changesOfLeaders returns the number of leader changes that b1 has seen.
func (b *bed) changesOfLeaders() int {
	b.t.Helper()
	seen, err := b.cluster.Brokers[0].Promotions(b.t.Context())
	b.must(err)
	return len(seen)
}

func onlyLong(t *testing.T) {
	t.Helper()
	if !*long {
		t.Skip(`skipped: this test runs only with -long, for example in "make suite NAME=hosts"`)
	}
}
