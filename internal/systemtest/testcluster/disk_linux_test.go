package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"github.com/mirrormq/mirrormq/internal/base"
)

// A broker that can't write to its disk steps down, logs the reason and exits. The others keep running.
func TestADiskIsFull(t *testing.T) {
	dir := directory(t)
	mountMemory(t, dir, 3)
	r := startIn(t, dir, 3, quorum("majority"), "--disk-free-limit", "1")
	for range times(1, 3) {
		for _, victim := range []func() *Broker{r.mirror, func() *Broker { return r.leader() }}[times(1, 0):] {
			b := victim()
			r.play(DiskFull, b, time.Second)
			if said := b.Tail(1 << 20); !strings.Contains(said, "no space left on device") {
				r.fail(fmt.Errorf("%s did not say that its disk is full", b.Name))
			}
		}
	}
	r.judge()
}

// When one disk is nearly full, all brokers block their publishers, because every message is copied
// to that disk. Consuming and acking still work.
func TestADiskIsNearlyFull(t *testing.T) {
	const limit = 64 << 20
	onlyLong(t)
	dir := directory(t)
	mountMemory(t, dir, 3)
	r := startIn(t, dir, 3, quorum("majority"), "--disk-free-limit", fmt.Sprint(limit))
	b := r.leader()
	publisher, consumer, elsewhere := r.session(b), r.session(b), r.session(r.cluster.Mirrors(b)[0])
	queue, err := publisher.QueueDeclare("beside", true, false, false, false, quorum("majority"))
	r.must(err)
	r.publish(publisher, queue.Name, []byte("beside"))
	r.publish(elsewhere, queue.Name, []byte("beside"))

	r.must(leaveFree(b, limit/2))
	for _, p := range []*session{publisher, elsewhere} {
		r.until("a publish is blocked", func() bool {
			r.must(p.Publish("", "nowhere", false, false, amqp091.Publishing{}))
			return len(p.blocked) > 0
		})
		if told := r.told(p); !told.Active || told.Reason != "low on disk" {
			r.fail(fmt.Errorf("a publisher got %+v, want to be blocked for low disk", told))
		}
	}
	r.cluster.Timeline.Note("%s blocks all publishers", b.Name)
	r.wait(settleTime)
	since := r.cluster.Timeline.now()
	r.wait(settleTime)
	for _, other := range r.cluster.Brokers {
		if at := r.load.LastConfirm(other); at > since {
			r.fail(fmt.Errorf("a blocked publisher of %s got a confirm at %.3f", other.Name, at.Seconds()))
		}
	}
	for range 2 {
		m, ok, err := consumer.Get(queue.Name, false)
		if err != nil || !ok {
			r.fail(fmt.Errorf("basic.get found no message while publishers were blocked: %v", err))
		}
		r.must(m.Ack(false))
	}
	r.drained(b, queue.Name)

	r.must(os.Remove(filler(b)))
	for _, p := range []*session{publisher, elsewhere} {
		if told := r.told(p); told.Active {
			r.fail(fmt.Errorf("a publisher got %+v, want to be unblocked", told))
		}
	}
	r.publish(publisher, queue.Name, []byte("beside"))
	r.must(r.load.AwaitFlow(r.ctx, r.cluster.Timeline.now(), r.cluster.Brokers...))
	r.judge()
}

// A leader whose disk hangs looks healthy: its process runs and its connections work. It must be
// replaced anyway, and must not confirm anything when its writes finally complete.
func TestADiskHangs(t *testing.T) {
	for _, of := range []string{"majority", "leader"}[:times(1, 2)] {
		t.Run(of, func(t *testing.T) {
			dir := directory(t)
			volumes := mountDisks(t, dir, 3)
			r := startIn(t, dir, 3, quorum(of), "--disk-free-limit", "1")
			r.thawAtEnd(volumes)
			for range times(1, 5) {
				r.play(r.hanging(volumes), r.leader(), 4*time.Second)
			}
			r.judge()
		})
	}
}

// A slow disk on the leader or a mirror does not slow clients down, as long as a majority has fast
// disks.
func TestADiskIsSlow(t *testing.T) {
	onlyLong(t)
	dir := directory(t)
	volumes := mountDisks(t, dir, 3)
	r := startIn(t, dir, 3, quorum("majority"), "--disk-free-limit", "1")
	r.thawAtEnd(volumes)
	for range 2 {
		r.play(r.slow(volumes), r.leader(), 2*time.Second)
		r.play(r.slow(volumes), r.mirror(), 2*time.Second)
	}
	r.judge()
}

// thawAtEnd thaws the volumes when the test ends, so that the brokers can exit.
func (r *run) thawAtEnd(volumes []*volume) {
	r.t.Cleanup(func() {
		for _, v := range volumes {
			if err := v.thaw(); err != nil {
				r.t.Error(err)
			}
		}
	})
}

// hanging returns a fault that freezes a broker's disk at least until another broker leads.
func (r *run) hanging(volumes []*volume) Fault {
	return Fault{
		"waiting for its disk, which hangs",
		func(ctx context.Context, c *Cluster, b *Broker) error {
			c.fault("waiting for its disk, which hangs", b)
			struck := c.Timeline.now()
			if err := volumes[b.index].freeze(); err != nil {
				return err
			}
			next, err := c.Leader(ctx, r.load.config.Queue, b)
			if err == nil {
				c.Timeline.Note("%s leads %v after the disk of %s hung", next.Name, c.Timeline.now()-struck, b.Name)
			}
			return err
		},
		func(_ context.Context, c *Cluster, b *Broker) error { return r.mendDisk(volumes, b) },
	}
}

const (
	// A slow disk alternates between being frozen for slowFor and working for slowGap.
	slowFor = 100 * time.Millisecond
	slowGap = 10 * time.Millisecond
)

// slow returns a fault that delays a broker's writes by up to slowFor.
func (r *run) slow(volumes []*volume) Fault {
	stop, stopped := make(chan struct{}), make(chan error, 1)
	return Fault{
		"waiting for its disk, which is slow",
		func(_ context.Context, c *Cluster, b *Broker) error {
			c.fault("waiting for its disk, which is slow", b)
			v := volumes[b.index]
			go func() { stopped <- r.stutter(v, stop) }()
			return nil
		},
		func(_ context.Context, c *Cluster, b *Broker) error {
			close(stop)
			return errors.Join(<-stopped, r.mendDisk(volumes, b))
		},
	}
}

// stutter repeatedly freezes and thaws a volume until the given channel is closed.
func (r *run) stutter(v *volume, stop <-chan struct{}) error {
	for {
		select {
		case <-stop:
			return nil
		default:
		}
		err := v.freeze()
		_ = base.Sleep(r.ctx, slowFor) // Ignore the error: the volume must be thawed even if the test has ended.
		if err = errors.Join(err, v.thaw()); err != nil {
			return err
		}
		_ = base.Sleep(r.ctx, slowGap)
	}
}

func (r *run) mendDisk(volumes []*volume, b *Broker) error {
	r.cluster.Timeline.Note("the disk of %s writes again", b.Name)
	err := volumes[b.index].thaw()
	r.cluster.Ledger.healed(b.index)
	return err
}

// leaveFree fills a broker's volume until only the given number of bytes is free.
func leaveFree(b *Broker, bytes int64) error {
	f, err := os.Create(filler(b))
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		var stat unix.Statfs_t
		if err := unix.Statfs(b.Data, &stat); err != nil {
			return err
		}
		if int64(stat.Bavail)*int64(stat.Frsize) <= bytes {
			return nil
		}
		if _, err := f.Write(make([]byte, 256<<10)); err != nil {
			return err
		}
	}
}
