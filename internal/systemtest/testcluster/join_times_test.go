package testcluster

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/machine"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

var joinTimes = flag.Bool("join-times", false, "measure how long a broker takes to join, and what that costs clients")

const (
	// joinTime is the timeout for a join or a start. It is not a product guarantee; it is just longer
	// than either takes on a busy machine.
	joinTime = 20 * time.Minute
	// beforeJoin is how long throughput is measured before a broker joins.
	beforeJoin = 10 * time.Second
	// diskEach and memoryEach are a broker's overhead per queued message, in bytes. In addition, the
	// disk holds two copies of each body during compaction.
	diskEach, memoryEach = 200, 300
	// spareRoom is the disk space and memory allowed for everything else, in bytes.
	spareRoom = 4 << 30
)

// backlog describes the messages that are queued when a broker joins.
type backlog struct {
	messages uint64
	size     int
}

func (b backlog) String() string { return fmt.Sprintf("%d messages of %d bytes", b.messages, b.size) }

// awaitRoom skips a measurement if the machine has too little disk space or memory for four brokers
// with this backlog.
func (b backlog) awaitRoom(t *testing.T, dir string) {
	t.Helper()
	free, err := machine.FreeDisk(dir)
	if err != nil {
		t.Fatal(err)
	}
	disk := int64(b.messages)*int64(2*b.size+diskEach)*4 + spareRoom
	memory := int64(b.messages)*memoryEach*4 + spareRoom
	if free < disk || machine.Memory() < memory {
		t.Skipf("skipped: the test needs %s of disk and %s of memory, but the machine has %s and %s", bytesize.Format(disk), bytesize.Format(memory), bytesize.Format(free), bytesize.Format(machine.Memory()))
	}
}

// TestMeasureJoining prints how long a fourth broker takes to get its share of the groups. It compares
// the other brokers' throughput during the join with a baseline, which is measured while an idle
// standalone broker runs on the same machine. It then prints the startup time and memory of a broker
// with the whole backlog. The test fails on lost or duplicated messages, but never because of timings.
func TestMeasureJoining(t *testing.T) {
	if !*joinTimes {
		t.Skip("skipped: this measurement runs only with -join-times (make measure NAME=joining)")
	}
	for _, b := range []backlog{{0, 1024}, {1_000_000, 1024}, {1_000_000, 100}, {10_000_000, 100}} {
		t.Run(b.String(), func(t *testing.T) {
			dir := t.TempDir()
			b.awaitRoom(t, dir)
			r := startConfig(t, Config{Dir: dir, Brokers: 3, Direct: true})
			r.fill(b)
			took, idle, meanwhile := r.measureJoin()
			start, memory := r.measureStart(r.cluster.Brokers[0])
			t.Logf("backlog %v: the join took %.1f s; throughput during the join was %.0f messages/s, which is %.0f %% of the baseline of %.0f; a broker starts in %.1f s, and needs %s of memory",
				b, took.Seconds(), meanwhile, 100*meanwhile/idle, idle, start.Seconds(), bytesize.Format(memory))
		})
	}
}

// fill publishes the backlog to one queue in each group.
func (r *run) fill(b backlog) {
	r.t.Helper()
	if b.messages == 0 {
		return
	}
	brokers := r.cluster.Brokers
	for n, at := range brokers {
		f, err := r.cluster.StartFlood(FloodConfig{
			Queue: fmt.Sprint("waiting-", n), Arguments: joinArguments, Publishers: []*Broker{at}, Window: 5000, Size: b.size,
			Messages: b.messages / uint64(len(brokers)),
		})
		r.must(err)
		r.must(f.Wait(r.ctx))
		r.must(f.Stop(r.ctx))
	}
}

// measureJoin returns how long a broker takes to join, and the confirm rates before and during the
// join.
func (r *run) measureJoin() (took time.Duration, idle, meanwhile float64) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, joinTime)
	defer cancel()
	brokers := r.cluster.Brokers
	f, err := r.cluster.StartFlood(FloodConfig{
		Queue: "passing", Arguments: amqp091.Table{"x-queue-type": "quorum"}, Publishers: brokers, Consumers: brokers, Window: 500, Size: 1024,
	})
	r.must(err)
	rate := func(happens func()) float64 {
		begun, confirmed := time.Now(), f.Confirmed()
		happens()
		return float64(f.Confirmed()-confirmed) / time.Since(begun).Seconds()
	}
	binary := systemtest.Binary(r.t)
	beside, err := Start(ctx, Config{Binary: binary, Dir: r.t.TempDir(), Brokers: 1, Alone: true})
	r.must(err)
	idle = rate(func() { r.wait(beforeJoin) })
	beside.Close()

	begun := time.Now()
	meanwhile = rate(func() {
		b, err := r.cluster.Join()
		r.must(err)
		for {
			r.must(base.Sleep(ctx, lookPause))
			view, err := brokers[0].view(ctx)
			if err == nil && state(view, b) == "active" && view.RebalancesLeft == 0 {
				return
			}
		}
	})
	took = time.Since(begun)
	r.must(f.Stop(ctx))
	return took, idle, meanwhile
}

// measureStart restarts a broker. It returns the time until the broker serves again, and the size of
// the broker's live heap after garbage collection.
func (r *run) measureStart(b *Broker) (took time.Duration, memory int64) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, joinTime)
	defer cancel()
	r.must(r.cluster.Stop(ctx, b))
	profiler, err := freeport.On("127.0.0.1", 1)
	r.must(err)
	b.args = append(b.args, "--pprof", profiler[0])
	begun := time.Now()
	r.must(b.Launch())
	r.must(b.AwaitReady(ctx))
	took = time.Since(begun)
	return took, r.liveHeap(ctx, profiler[0])
}

func (r *run) liveHeap(ctx context.Context, profiler string) (live int64) {
	r.t.Helper()
	var profile string
	r.must(systemtest.API{URL: "http://" + profiler}.Get(ctx, "/debug/pprof/heap?gc=1&debug=1", &profile))
	_, size, _ := strings.Cut(profile, "# HeapAlloc = ")
	_, err := fmt.Sscan(size, &live)
	r.must(err)
	return live
}
