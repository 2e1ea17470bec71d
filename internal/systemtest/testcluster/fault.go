package testcluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// recoverTime bounds how long clients may stall before a test gives up. It is not a product
// guarantee; it is just far longer than recovery takes on a busy machine.
const recoverTime = 60 * time.Second

// Fault is a failure of one broker, together with its repair.
type Fault struct {
	Name string
	// Strike injects the fault and Mend repairs it. After Mend the broker serves clients again.
	Strike func(context.Context, *Cluster, *Broker) error
	Mend   func(context.Context, *Cluster, *Broker) error
}

// These are the predefined faults.
var (
	Killed = Fault{
		"killed",
		func(_ context.Context, c *Cluster, b *Broker) error { c.Kill(b); return nil },
		restart,
	}
	Stopped = Fault{
		"stopped",
		func(ctx context.Context, c *Cluster, b *Broker) error { return c.Stop(ctx, b) },
		restart,
	}
	Paused = Fault{
		"paused",
		func(_ context.Context, c *Cluster, b *Broker) error { return c.Pause(b) },
		func(_ context.Context, c *Cluster, b *Broker) error { return c.Resume(b) },
	}
	// Partitioned breaks all connections to the other brokers.
	Partitioned = cut("partitioned", proxy.Broken, proxy.Broken)
	// The fault Unheard silently blocks traffic in both directions. The fault Mute blocks only the
	// broker's outgoing traffic, and the fault Deaf only its incoming traffic.
	Unheard = cut("in a black hole", proxy.Silent, proxy.Silent)
	Mute    = cut("mute", proxy.Silent, proxy.Passes)
	Deaf    = cut("deaf", proxy.Passes, proxy.Silent)
)

// The fault named Nothing has no effect. It provides the baseline for measuring stalls.
var Nothing = Fault{
	"left alone",
	func(context.Context, *Cluster, *Broker) error { return nil },
	func(context.Context, *Cluster, *Broker) error { return nil },
}

// DiskFull fills a broker's disk and expects the broker to exit. The data directory must be a
// small, separate file system.
var DiskFull = Fault{"out of disk", fillDisk, func(ctx context.Context, c *Cluster, b *Broker) error {
	return errors.Join(os.Remove(filler(b)), restart(ctx, c, b))
}}

func filler(b *Broker) string { return filepath.Join(b.Data, "filler") }

func fillDisk(ctx context.Context, c *Cluster, b *Broker) error {
	c.fault("out of disk", b)
	ended := b.expectEnd()
	f, err := os.Create(filler(b))
	if err != nil {
		return err
	}
	defer f.Close()
	// Remove the log's preallocated space. Otherwise the broker could go on writing into it.
	if err := errors.Join(b.pause(true), cutRoom(b)); err != nil {
		return err
	}
	for block := make([]byte, 64<<10); ; {
		if _, err := f.Write(block); err != nil {
			break // The disk is full. If compaction frees space, the loop below fills the freed space.
		}
	}
	if err := b.pause(false); err != nil {
		return err
	}
	// The broker may block publishers before its disk is completely full, and would then never fail.
	// So force the broker to write.
	writing, stop := context.WithCancel(ctx)
	defer stop()
	go keepWriting(writing, c.Mirrors(b)[0])
	for {
		select {
		case <-ended:
			c.Timeline.Note("%s has exited", b.Name)
			return nil
		case <-ctx.Done():
			return fmt.Errorf("testcluster: %s keeps running with its disk full", b.Name)
		case <-time.After(poll):
			for err = nil; err == nil; { // The log keeps a reserve of disk space. If it frees that space, fill it too.
				_, err = f.Write(make([]byte, 4<<10))
			}
		}
	}
}

// keepWriting makes the brokers write to their logs until ctx ends, even if publishers are blocked.
func keepWriting(ctx context.Context, through *Broker) {
	for ; ctx.Err() == nil; _ = base.Sleep(ctx, poll) {
		connection, err := through.Dial(amqp091.Config{})
		if err != nil {
			continue
		}
		hangUp := context.AfterFunc(ctx, func() { _ = connection.CloseDeadline(time.Now()) })
		if channel, err := connection.Channel(); err == nil {
			for err == nil {
				if _, err = channel.QueueDeclare("written", true, false, false, false, nil); err == nil {
					_, err = channel.QueueDelete("written", false, false, false)
				}
			}
		}
		if hangUp() {
			_ = connection.Close() // The connection is already broken.
		}
	}
}

// cutRoom truncates the preallocated zeros of the newest log segment. The broker's process must be
// paused. cutRoom keeps one page of zeros, since the last record may end in zeros.
func cutRoom(b *Broker) error {
	segments, err := filepath.Glob(filepath.Join(b.Data, "log", "wal", "[0-9]*"))
	if err != nil || len(segments) == 0 {
		return errors.Join(err, fmt.Errorf("testcluster: %s has no log", b.Name))
	}
	newest := slices.Max(segments)
	content, err := os.ReadFile(newest)
	if err != nil {
		return err
	}
	return os.Truncate(newest, int64(min(len(content), len(bytes.TrimRight(content, "\x00"))+4096)))
}

func restart(ctx context.Context, c *Cluster, b *Broker) error { return c.Restart(ctx, b) }

func cut(name string, out, in proxy.Mode) Fault {
	return Fault{
		name,
		func(_ context.Context, c *Cluster, b *Broker) error { c.Cut(b, out, in); return nil },
		func(_ context.Context, c *Cluster, b *Broker) error { c.Heal(b); return nil },
	}
}

// Outcome describes how a fault affected the clients of the other brokers.
type Outcome struct {
	During StandStill
	// Mending covers the time that starts with the repair and ends when the failed broker's own clients
	// make progress again.
	Mending StandStill
	// LastConfirm is the time from the start of the fault to the last confirm that the failed broker's
	// own publisher got.
	LastConfirm time.Duration
}

// Play injects a fault into a broker and repairs it after the given time. It returns when the
// clients of all brokers make progress again.
func (l *Load) Play(ctx context.Context, f Fault, victim *Broker, lasts time.Duration) (Outcome, error) {
	c := l.cluster
	ctx, cancel := context.WithTimeoutCause(ctx, lasts+2*recoverTime, fmt.Errorf("%s %s: clients did not recover", victim.Name, f.Name))
	defer cancel()
	living := c.Mirrors(victim)
	l.Begin()
	struck := c.Timeline.now()
	if err := f.Strike(ctx, c, victim); err != nil {
		return Outcome{}, err
	}
	if err := base.Sleep(ctx, struck+lasts-c.Timeline.now()); err != nil {
		return Outcome{}, err
	}
	if err := l.AwaitFlow(ctx, struck+lasts/2, living...); err != nil {
		return Outcome{}, err
	}
	o := Outcome{During: l.End(living...), LastConfirm: l.LastConfirm(victim) - struck}
	l.Begin()
	if err := f.Mend(ctx, c, victim); err != nil {
		return o, err
	}
	if err := l.AwaitFlow(ctx, c.Timeline.now(), c.Brokers...); err != nil {
		return o, err
	}
	if err := base.Sleep(ctx, settleTime); err != nil {
		return o, err
	}
	o.Mending = l.End(living...)
	return o, nil
}
