package testcluster

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

var (
	movedMessages = flag.Uint64("moved", 0, "measure the move of a queue with this many messages; 0 skips the test")
	movedSize     = flag.Int("moved-size", 1024, "the size of those messages, in bytes")
)

const (
	// tolerablePause and tolerableShare are the aims for a move, unless the old build misses them too.
	tolerablePause = 500 * time.Millisecond
	tolerableShare = 0.9

	// A paced client waits for pace after each message, so the backlog stays.
	pace          = 2 * time.Millisecond
	pacedPrefetch = 4
	// restTime is how long the rates are measured before and after the move.
	restTime = 5 * time.Second
	// cleanUpTime is how long after a move the pauses still count, because the old group then drops the messages.
	cleanUpTime = 2 * time.Second
)

// moveTimes is the result of one measured move.
type moveTimes struct {
	took                  time.Duration
	confirms, deliveries  time.Duration // the longest pauses of the moving queue's clients
	others, atRest        time.Duration // the longest pauses of the other queues' clients, and of all before the move
	before, during, after float64       // the other queues' confirms in a second
}

func (m moveTimes) pause() time.Duration { return max(m.confirms, m.deliveries) }
func (m moveTimes) share() float64       { return m.during / ((m.before + m.after) / 2) }

// TestMeasureMove moves a long queue between two groups, while its clients go on. Each group also has a queue with a
// flood, and one with paced clients. The test compares this build with the one at -old, or else with -released.
func TestMeasureMove(t *testing.T) {
	if *movedMessages == 0 {
		t.Skip("skipped: run this measurement with make measure NAME=move")
	}
	oldBinary := *oldBuild
	if oldBinary == "" {
		oldBinary = BuildRelease(t, *released)
	}
	var this, old moveTimes
	t.Run("this build", func(t *testing.T) { this = measureMove(t, systemtest.Binary(t)) })
	t.Run("old build", func(t *testing.T) { old = measureMove(t, oldBinary) })
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "build\tseconds\tpause in ms: confirms\tdeliveries\tother queues\tat rest\tother queues' rate: before\tduring\tafter\tshare\t")
	for i, m := range []moveTimes{this, old} {
		fmt.Fprintf(w, "%s\t%.1f\t%d\t%d\t%d\t%d\t%.0f\t%.0f\t%.0f\t%.0f %%\t\n", []string{"this", "old"}[i], m.took.Seconds(),
			m.confirms.Milliseconds(), m.deliveries.Milliseconds(), m.others.Milliseconds(), m.atRest.Milliseconds(),
			m.before, m.during, m.after, 100*m.share())
	}
	w.Flush()
	t.Logf("the move of %d messages of %d bytes:\n%s", *movedMessages, *movedSize, &table)
	if limit := max(tolerablePause, old.pause()); this.pause() > limit {
		t.Errorf("the queue's clients have paused for %v, want at most %v", this.pause(), limit)
	}
	if limit := min(tolerableShare, old.share()); this.share() < limit {
		t.Errorf("the other queues have kept %.0f %% of their rate, want at least %.0f %%", 100*this.share(), 100*limit)
	}
}

// moveLoad holds the clients of a measured move.
type moveLoad struct {
	*run
	floods                       []*Flood
	confirms, deliveries, others []*meter
}

func measureMove(t *testing.T, binary string) (m moveTimes) {
	config := Config{Binary: binary, Dir: directory(t), Brokers: 3, Direct: true, Args: []string{"--groups", "2", "--copies", "3"}}
	l := &moveLoad{run: startConfig(t, config)}
	moving := l.queueIn(1, "moving")
	l.fillQueue(moving, *movedMessages, *movedSize)
	stop := l.startClients(moving)
	defer stop()
	rest := func() { l.must(base.Sleep(l.ctx, restTime)) }
	rest() // The brokers warm up.

	l.forgetPauses()
	m.before = l.rateDuring(rest)
	m.atRest = max(longestPause(l.confirms), longestPause(l.deliveries), longestPause(l.others))
	l.forgetPauses()
	m.during = l.rateDuring(func() { m.took = l.moveAndCopy(moving) })
	l.must(base.Sleep(l.ctx, cleanUpTime))
	m.confirms, m.deliveries, m.others = longestPause(l.confirms), longestPause(l.deliveries), longestPause(l.others)
	m.after = l.rateDuring(rest)
	for _, f := range l.floods {
		l.must(f.Stop(l.ctx))
	}
	return m
}

// queueIn declares queues until one is in the given group, and returns its name.
func (r *run) queueIn(group uint32, prefix string) string {
	b := r.cluster.Brokers[0]
	for i := range 100 {
		name := fmt.Sprint(prefix, "-", i)
		r.must(declare([]*Broker{b}, nil, name, quorum("majority")))
		q, err := b.queue(r.ctx, name)
		r.must(err)
		if q.Group == group {
			return name
		}
	}
	r.fail(fmt.Errorf("group %d gets no new queue", group))
	return ""
}

// fillQueue publishes messages to a queue, and waits for their confirms.
func (r *run) fillQueue(queue string, messages uint64, size int) {
	f, err := r.cluster.StartFlood(FloodConfig{
		Queue: queue, Arguments: quorum("majority"), Publishers: r.cluster.Brokers[:1], Window: 2000, Size: size, Messages: messages,
	})
	r.must(err)
	r.must(f.Wait(r.ctx))
	r.must(f.Stop(r.ctx))
}

func (l *moveLoad) startClients(moving string) (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	var clients sync.WaitGroup
	start := func(b *Broker, queue string, client func(context.Context, *amqp091.Channel, string, *meter) error) *meter {
		m := &meter{timeline: l.cluster.Timeline}
		clients.Go(func() {
			err := l.withChannel(b, func(ch *amqp091.Channel) error { return client(ctx, ch, queue, m) })
			if ctx.Err() == nil {
				l.t.Errorf("a client of %s at %s has ended: %v", queue, b.Name, err)
			}
		})
		return m
	}
	all := l.cluster.Brokers
	for _, b := range all {
		l.confirms = append(l.confirms, start(b, moving, publishPaced))
		l.deliveries = append(l.deliveries, start(b, moving, consumePaced))
	}
	for group := uint32(1); group <= 2; group++ {
		paced := l.queueIn(group, fmt.Sprint("paced", group))
		l.others = append(l.others, start(all[group], paced, publishPaced), start(all[0], paced, consumePaced))
		f, err := l.cluster.StartFlood(FloodConfig{
			Queue: l.queueIn(group, fmt.Sprint("flooded", group)), Arguments: quorum("majority"),
			Publishers: all[:1], Consumers: all[1:2], Window: 200, Size: 1024,
		})
		l.must(err)
		l.floods = append(l.floods, f)
	}
	return func() {
		cancel()
		clients.Wait()
	}
}

func publishPaced(ctx context.Context, ch *amqp091.Channel, queue string, m *meter) error {
	message := amqp091.Publishing{Body: make([]byte, *movedSize), DeliveryMode: amqp091.Persistent}
	for base.Sleep(ctx, pace) == nil {
		confirm, err := ch.PublishWithDeferredConfirm("", queue, true, false, message)
		if err != nil {
			return err
		}
		if acked, err := confirm.WaitContext(ctx); !acked {
			return fmt.Errorf("a publish is not confirmed (%v)", err)
		}
		m.event()
	}
	return nil
}

func consumePaced(ctx context.Context, ch *amqp091.Channel, queue string, m *meter) error {
	if err := ch.Qos(pacedPrefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.ConsumeWithContext(ctx, queue, "", false, false, false, false, nil)
	for err == nil {
		d, isOpen := <-deliveries
		if !isOpen {
			return amqp091.ErrClosed
		}
		m.event()
		if err = d.Ack(false); err == nil {
			err = base.Sleep(ctx, pace)
		}
	}
	return err
}

func (l *moveLoad) forgetPauses() {
	for _, meters := range [][]*meter{l.confirms, l.deliveries, l.others} {
		for _, m := range meters {
			m.begin()
		}
	}
}

func longestPause(meters []*meter) (longest time.Duration) {
	for _, m := range meters {
		longest = max(longest, m.end().Length)
	}
	return longest
}

// rateDuring returns the floods' confirms in a second, while f runs.
func (l *moveLoad) rateDuring(f func()) float64 {
	confirmed := func() uint64 { return l.floods[0].Confirmed() + l.floods[1].Confirmed() }
	began, first := time.Now(), confirmed()
	f()
	return float64(confirmed()-first) / time.Since(began).Seconds()
}

// moveAndCopy moves a queue to group 2, and returns when its messages are there too.
//
// Release 0.6.0 answers before it copies, and reports the move's end only after a minute. But it counts the messages in
// transit as unacked. So the copying has ended once several polls in a row find only those of the clients.
func (l *moveLoad) moveAndCopy(queue string) time.Duration {
	const poll, quietPolls = 100 * time.Millisecond, 5
	b, began := l.cluster.Brokers[0], time.Now()
	for answer := (apitypes.Relocation{IsCopying: true}); answer.IsCopying; {
		answer = apitypes.Relocation{}
		l.must(b.api().Call(l.ctx, http.MethodPost, "/api/cluster/move", apitypes.Relocation{Vhost: "/", Queue: queue, Group: 2}, &answer))
	}
	for quiet := 0; quiet < quietPolls && l.describe(b).QueuesRelocating > 0; quiet++ {
		l.must(base.Sleep(l.ctx, poll))
		q, err := b.queue(l.ctx, queue)
		if err != nil || q.Unacked > 2*pacedPrefetch*len(l.deliveries) {
			quiet = -1
		}
	}
	return time.Since(began)
}
