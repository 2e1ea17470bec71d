package testcluster

import (
	"context"
	"flag"
	"fmt"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var tooOld = flag.String("too-old", "", "commit of a release that can't work beside this one")

// The last release stays one level below its own while a founder has never started.
func TestAClusterBelowTheLowestLevelIsUpgradedBrokerByBroker(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make upgrade)")
	}
	today := systemtest.Binary(t)
	c, err := prepare(Config{Binary: BuildRelease(t, *released), Dir: directory(t), Brokers: 5, Args: []string{"--groups", "1", "--copies", "5"}})
	testsupport.Must(t, err)
	t.Cleanup(c.Close)
	r := &run{t: t, ctx: t.Context(), cluster: c}
	running, absent := c.Brokers[:4], c.Brokers[4]
	testsupport.SetUp(t, recoverTime, func(ctx context.Context) error { return c.Restart(ctx, running...) })
	r.expectLevel(running[0], topology.LowestLevel-1)
	r.keepMessage(running[0])

	for _, b := range running {
		r.must(Stopped.Strike(r.ctx, c, b))
		r.startWith(today, b)
		r.expectLevel(b, topology.LowestLevel)
		for _, other := range running {
			r.keepMessage(other)
		}
	}
	r.startWith(today, absent)
	r.until("the brokers write this release's formats", func() bool { return r.formatLevel(absent) == topology.FormatLevel })
	r.expectKept(absent, 1+len(running)*len(running))
}

func TestABrokerRefusesToStartBesideATooOldRelease(t *testing.T) {
	if *tooOld == "" {
		t.Skip("skipped: needs a release (make suite NAME=too-old)")
	}
	old, today := BuildRelease(t, *tooOld), systemtest.Binary(t)
	r := startConfig(t, Config{Binary: old, Dir: directory(t), Brokers: 3})
	c, b := r.cluster, r.cluster.Brokers
	r.until("the level has risen", func() bool { return r.formatLevel(b[0]) > 0 })
	before := r.formatLevel(b[0])
	r.keepMessage(b[0])

	r.must(Stopped.Strike(r.ctx, c, b[0]))
	r.must(expectRefusal(r.ctx, today, b[0], "or stop all and start them with this release"))
	r.startWith(old, b[0])
	r.expectLevel(b[0], before)
	r.keepMessage(b[0])

	for _, one := range b {
		r.must(Stopped.Strike(r.ctx, c, one))
	}
	r.startWith(today, b[0], b[1])
	r.expectLevel(b[0], topology.LowestLevel)
	r.keepMessage(b[0])
	r.must(expectRefusal(r.ctx, old, b[2], "start a newer release"))
	r.keepMessage(b[1])
	r.startWith(today, b[2])
	r.expectKept(b[2], 4)
}

// startWith starts stopped brokers with the given binary.
func (r *run) startWith(binary string, brokers ...*Broker) {
	r.t.Helper()
	for _, b := range brokers {
		b.Upgrade(binary)
	}
	ctx, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	r.must(r.cluster.Restart(ctx, brokers...))
}

func (r *run) expectLevel(b *Broker, want uint64) {
	r.t.Helper()
	if got := r.formatLevel(b); got != want {
		r.t.Fatalf("%s is at format level %d, want %d", b.Name, got, want)
	}
}

// keepMessage publishes a message that nobody consumes.
func (r *run) keepMessage(b *Broker) {
	r.t.Helper()
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		if _, err := ch.QueueDeclare("kept", true, false, false, false, nil); err != nil {
			return err
		}
		return r.publishConfirmed(ch, "kept", nil)
	}))
}

func (r *run) expectKept(b *Broker, want int) {
	r.t.Helper()
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		if got, err := ch.QueuePurge("kept", false); err != nil || got != want {
			return fmt.Errorf(systemtest.BrokenPromise+"the queue has %d messages, want %d (%v)", got, want, err)
		}
		return nil
	}))
}
