package hosts

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
)

// A broker that was just paused counts as busy, and waits 2 s before it takes a detour. The connections of the
// cut link may close within that time.
func TestAConsumerKeepsItsMessageWhileBusyBrokersLoseTheirLink(t *testing.T) {
	const (
		queue = "jobs"
		// pause makes a broker count as busy, but not as down.
		pause = 450 * time.Millisecond
		// closesAfter lies between the first relayed hello and the detour.
		closesAfter = 1800 * time.Millisecond
	)
	b := newBed(t, 3)
	b.startBrokers(testcluster.Config{Brokers: 3, Hosts: b.network.Hosts(), Args: []string{"--cluster-secret", "the secret of these hosts"}})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	b1, b2, b3 := b.cluster.Brokers[0], b.cluster.Brokers[1], b.cluster.Brokers[2]
	b.must(base.Sleep(ctx, meets))
	b.must(declare(b1, queue))
	for _, busy := range []*testcluster.Broker{b2, b3} {
		b.must(errors.Join(b.cluster.Pause(busy), base.Sleep(ctx, pause), b.cluster.Resume(busy)))
	}
	b.must(b.cluster.Lead(ctx, queue, b2))

	holder, other := b.channel(b3), b.channel(b1)
	publish := func(body string) {
		b.must(other.PublishWithContext(ctx, "", queue, true, false, amqp091.Publishing{Body: []byte(body)}))
	}
	expect := func(deliveries <-chan amqp091.Delivery, body string) amqp091.Delivery {
		select {
		case d := <-deliveries:
			if string(d.Body) != body {
				b.must(fmt.Errorf(systemtest.BrokenPromise+"a consumer got %q (redelivered: %t), want %q", d.Body, d.Redelivered, body))
			}
			return d
		case <-ctx.Done():
			b.must(fmt.Errorf("the message %q did not arrive", body))
			return amqp091.Delivery{}
		}
	}
	toHolder, err := holder.Consume(queue, "", false, false, false, false, nil)
	b.must(err)
	publish("held")
	held := expect(toHolder, "held")
	toOther, err := other.Consume(queue, "", false, false, false, false, nil)
	b.must(err)

	b.must(b.network.Cut(1, 2))
	b.must(base.Sleep(ctx, closesAfter))
	b.must(b.network.Disconnect(1, 2))
	b.must(base.Sleep(ctx, cutStall)) // The consumer works on its message.
	b.must(held.Ack(false))
	b.must(holder.Close()) // It waits until the ack is stored.
	publish("next")
	expect(toOther, "next")
}

// channel opens a channel at a broker, until the test ends.
func (b *bed) channel(at *testcluster.Broker) *amqp091.Channel {
	b.t.Helper()
	connection, err := at.Dial(amqp091.Config{})
	b.must(err)
	b.t.Cleanup(func() { connection.Close() })
	channel, err := connection.Channel()
	b.must(err)
	return channel
}
