package testcluster

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io/fs"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	missedMiB = flag.Int64("missed", 0, "measure the return of a broker that has missed this many MiB; 0 skips the test")
)

const (
	mebibyte = 1 << 20
	// missedSize is the size of a missed message.
	missedSize = 16 << 10
	// returnPatience bounds one broker's measurement.
	returnPatience = 5 * time.Minute
)

// returnCase says what a broker misses, and whether clients run at full speed when it returns.
type returnCase struct {
	name, queueType string
	bytes           int64
	heavy           bool
}

// TestMeasureReturn kills one broker of three, fills a queue, and restarts the broker. It prints the rate from
// the first bytes on that broker's disk until it has caught up. It also prints the confirms' times in three
// queues, which MirrorMQ puts into three groups. It never fails because of these figures.
func TestMeasureReturn(t *testing.T) {
	if *missedMiB == 0 {
		t.Skip("skipped: run make measure NAME=catchup-rate")
	}
	programs := []launch.Program{launch.MirrorMQ{Binary: systemtest.Binary(t)}}
	if *oldBuild != "" {
		programs = append(programs, launch.MirrorMQ{Binary: *oldBuild, Label: "old"})
	}
	programs = append(programs, launch.RabbitMQ{})
	for _, c := range []returnCase{
		{"queue", "quorum", *missedMiB * mebibyte, false},
		{"stream", "stream", *missedMiB * mebibyte, false},
		{"log", "quorum", 60 * mebibyte, false}, // A leader keeps 64 MiB of log for a broker that is down.
		{"heavy", "quorum", *missedMiB * mebibyte / 4, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			disk := diskRate(t)
			t.Logf("the disk writes %.0f MiB/s; the broker misses %d MiB", disk, c.bytes/mebibyte)
			for _, program := range programs {
				t.Run(program.Name(), func(t *testing.T) {
					ctx, cancel := context.WithTimeout(t.Context(), returnPatience)
					defer cancel()
					newReturning(ctx, t, program, c).measure(ctx, disk)
				})
			}
		})
	}
}

// diskRate returns how many MiB a second the disk appends to a file, with an fsync after every 16 MiB.
func diskRate(t *testing.T) float64 {
	const pieces, pieceMiB = 32, 16
	f, err := os.Create(filepath.Join(t.TempDir(), "probe"))
	testsupport.Must(t, err)
	defer f.Close()
	piece := make([]byte, pieceMiB*mebibyte)
	rand.Read(piece)
	began := time.Now()
	for range pieces {
		_, err := f.Write(piece)
		testsupport.Must(t, err)
		testsupport.Must(t, f.Sync())
	}
	return pieces * pieceMiB / time.Since(began).Seconds()
}

// returning is a cluster whose third broker leaves and returns.
type returning struct {
	returnCase
	t        *testing.T
	cluster  *launch.Cluster
	living   []*Broker
	away     launch.Config
	isRabbit bool
}

func newReturning(ctx context.Context, t *testing.T, program launch.Program, c returnCase) *returning {
	_, isRabbit := program.(launch.RabbitMQ)
	if isRabbit {
		peer.RabbitMQ(t)
	}
	cluster := systemtest.StartCluster(t, program, launch.Config{Dir: directory(t)}, 3)
	r := &returning{returnCase: c, t: t, cluster: cluster, away: cluster.Brokers[2].Config, isRabbit: isRabbit}
	for _, b := range cluster.Brokers[:2] {
		r.living = append(r.living, &Broker{
			AMQP: fmt.Sprint("127.0.0.1:", b.Config.AMQPPort), HTTP: fmt.Sprint("127.0.0.1:", b.Config.HTTPPort),
			user: "guest", password: "guest",
		})
	}
	return r
}

func (r *returning) must(err error) {
	r.t.Helper()
	testsupport.Must(r.t, err)
}

func (r *returning) measure(ctx context.Context, disk float64) {
	missed := FloodConfig{
		Queue: "missed", Arguments: amqp091.Table{"x-queue-type": r.queueType}, Publishers: r.living[:1],
		Window: 200, Size: missedSize, Messages: uint64(r.bytes / missedSize),
	}
	busy := FloodConfig{
		Queue: "busy", Arguments: amqp091.Table{"x-queue-type": "quorum"}, Publishers: r.living, Consumers: r.living,
		Window: 500, Size: 1024,
	}
	trickles := []*trickle{{queue: "missed"}, {queue: "second"}, {queue: "third"}}
	r.must(declare(r.living, nil, "missed", missed.Arguments))
	for _, queue := range []string{"second", "third", "busy"} {
		r.must(declare(r.living, nil, queue, busy.Arguments))
	}
	r.must(base.Sleep(ctx, time.Second)) // RabbitMQ starts a stream's replicas in the background.
	r.cluster.Brokers[2].Kill()
	filling, err := new(Cluster).StartFlood(missed)
	r.must(err)
	r.must(filling.Wait(ctx))
	r.must(filling.Stop(ctx))
	if r.heavy {
		flood, err := new(Cluster).StartFlood(busy)
		r.must(err)
		defer func() { r.must(flood.Stop(ctx)) }()
	}
	stop := r.startTrickles(ctx, trickles)
	defer stop()
	r.must(base.Sleep(ctx, 3*time.Second))
	restarted := time.Now()
	began, ended := r.restart(ctx)
	r.must(base.Sleep(ctx, 2*time.Second))
	stop()

	seconds := ended.Sub(began).Seconds()
	rate := float64(r.bytes) / mebibyte / seconds
	r.t.Logf("caught up in %.1f s: %.0f MiB/s, %.2f of the disk's rate", seconds, rate, rate/disk)
	for _, p := range trickles {
		r.must(p.err)
		was, wasTail := p.percentiles(restarted.Add(-2*time.Second), restarted)
		is, isTail := p.percentiles(began, ended)
		later, laterTail := p.percentiles(ended, time.Now())
		r.t.Logf("confirms of %-6s before, during and after, ms: median %.2f, %.2f (%.2f times), %.2f; p99 %.1f, %.1f, %.1f",
			p.queue, was, is, is/was, later, wasTail, isTail, laterTail)
	}
}

// restart starts the third broker, and returns when its catch-up began and ended.
func (r *returning) restart(ctx context.Context) (began, ended time.Time) {
	await := func(interval time.Duration, done func() bool) time.Time {
		for !done() {
			r.must(base.Sleep(ctx, interval))
		}
		return time.Now()
	}
	size := r.storedBytes()
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() {
		b, err := launch.Start(ctx, r.cluster.Brokers[0].Program, r.away)
		if err != nil {
			r.t.Error(err)
			return
		}
		r.cluster.Brokers[2] = b
	})
	caughtUp := func() bool { return r.mirrorsCaughtUp(ctx) }
	if r.isRabbit && r.queueType == "stream" {
		caughtUp = func() bool { return r.storedBytes() >= size+r.bytes }
	} else if r.isRabbit {
		done := make(chan struct{})
		starting.Go(func() {
			defer close(done)
			r.awaitRabbitQueue(ctx)
		})
		caughtUp = func() bool { return base.IsClosed(done) }
	}
	began = await(10*time.Millisecond, func() bool { return r.storedBytes() > size+2*mebibyte })
	return began, await(50*time.Millisecond, caughtUp)
}

// storedBytes returns the size of the third broker's files.
func (r *returning) storedBytes() (size int64) {
	r.must(filepath.Walk(r.away.DataDir(), func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // Files come and go.
			size += info.Size()
		}
		return nil
	}))
	return size
}

// mirrorsCaughtUp reports whether the living brokers of MirrorMQ see no mirror lag.
func (r *returning) mirrorsCaughtUp(ctx context.Context) bool {
	for _, b := range r.living {
		var view struct{ Groups []struct{ Mirrors []Mirror } }
		if b.get(ctx, "/api/cluster", &view) != nil {
			return false
		}
		for _, g := range view.Groups {
			if slices.ContainsFunc(g.Mirrors, func(m Mirror) bool { return !m.CaughtUp() }) {
				return false
			}
		}
	}
	return true
}

// awaitRabbitQueue waits until all three brokers have written what the leader of the queue "missed" has now.
// The loop runs inside a broker, because each start of rabbitmqctl would delay the confirms.
func (r *returning) awaitRabbitQueue(ctx context.Context) {
	const script = `
		Written = fun(Node) -> try maps:get(last_written_index, ra:key_metrics({'%2F_missed', Node})) catch _:_ -> 0 end end,
		Goal = Written(node()),
		true = Goal > 0,
		Wait = fun Again() ->
			case [Node || Node <- nodes(), Written(Node) >= Goal] of [_, _] -> ok; _ -> timer:sleep(50), Again() end
		end,
		Wait().`
	out, err := launch.RabbitMQ{}.Tool(ctx, r.cluster.Brokers[0].Config, "rabbitmqctl", "eval", strings.TrimSpace(script)).CombinedOutput()
	if err != nil {
		r.t.Errorf("rabbitmqctl eval: %v: %s", err, out)
	}
}

// trickle is a publisher that sends about 100 small messages a second, and waits for each confirm.
type trickle struct {
	queue string
	sent  []time.Time
	took  []time.Duration
	err   error
}

// startTrickles runs the publishers until the returned function is called.
func (r *returning) startTrickles(ctx context.Context, trickles []*trickle) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for i, p := range trickles {
		running.Go(func() { p.err = p.run(ctx, r.living[i%len(r.living)].URL()) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (p *trickle) run(ctx context.Context, url string) error {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return err
	}
	defer connection.Close()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if err := channel.Confirm(false); err != nil {
		return err
	}
	message := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, 100)}
	for base.Sleep(ctx, mathrand.N(20*time.Millisecond)) == nil { // Equal pauses would put the publishers in step.
		sent := time.Now()
		confirm, err := channel.PublishWithDeferredConfirm("", p.queue, false, false, message)
		if err != nil {
			return err
		}
		if !confirm.Wait() {
			return fmt.Errorf("a publish to %s got no confirm", p.queue)
		}
		p.sent, p.took = append(p.sent, sent), append(p.took, time.Since(sent))
	}
	return nil
}

// percentiles returns the median and the p99 of the confirms that were awaited between two times, in ms.
func (p *trickle) percentiles(from, to time.Time) (median, tail float64) {
	var times []float64
	for i, sent := range p.sent {
		if sent.Before(to) && sent.Add(p.took[i]).After(from) {
			times = append(times, 1000*p.took[i].Seconds())
		}
	}
	if len(times) == 0 {
		return 0, 0
	}
	slices.Sort(times)
	return times[len(times)/2], times[len(times)*99/100]
}
