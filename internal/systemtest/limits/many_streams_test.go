package limits

import (
	"context"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// streamLoad is a publisher that sends messages of 100 bytes as fast as the broker confirms them.
type streamLoad struct {
	name     string
	exchange string
	keys     []string // the routing keys, which it uses in turn
	window   int      // the number of unconfirmed messages
}

// TestMeasureManyStreams keeps the streams of one group busy. It compares the confirms of a queue in that
// group with those of a queue in another group.
func TestMeasureManyStreams(t *testing.T) {
	needsFullSize(t)
	b := start(t, systemtest.Binary(t), 2<<30, "--groups", "2")
	connection, channel, err := b.channel()
	testsupport.Must(t, err)
	defer connection.Close()
	g := growth{broker: b, Channel: channel, t: t}
	g.declare("near", true, nil)
	g.declare("far", true, nil)
	group := g.queue("near").Group
	if g.queue("far").Group == group {
		t.Fatalf("both queues are in group %d, want one in each group", group)
	}
	names := g.declareStreamsIn(group, 1000)
	testsupport.Must(t, b.onManyChannels(len(names), func(c *amqp091.Channel, i int) error {
		return c.QueueBind(names[i], "", "amq.fanout", false, nil)
	}))
	testsupport.Must(t, publishOne(t.Context(), channel, "amq.fanout", "", nil)) // This creates the files.
	for _, load := range []streamLoad{
		{"one stream", "", names[:1], 1000},
		{"1,000 streams in turn", "", names, 1000},
		{"a fanout to 1,000 streams", "amq.fanout", []string{""}, 1},
	} {
		t.Run(load.name, func(t *testing.T) { load.measure(t, b) })
	}
}

// declareStreamsIn returns the names of n new streams in one of two groups. The other group gets idle ones.
func (g growth) declareStreamsIn(group uint32, n int) (names []string) {
	const spare = 100 // Concurrent declares are not spread exactly evenly.
	testsupport.Must(g.t, g.onManyChannels(2*n+spare, func(c *amqp091.Channel, i int) error {
		_, err := c.QueueDeclare(fmt.Sprint("stream-", i), true, false, false, false, amqp091.Table{"x-queue-type": "stream"})
		return err
	}))
	var all []apitypes.Queue
	testsupport.Must(g.t, g.api().Get(g.t.Context(), "/api/queues", &all))
	for _, q := range all {
		if q.Type == "stream" && q.Group == group {
			names = append(names, q.Name)
		}
	}
	if len(names) < n {
		g.t.Fatalf("group %d has %d streams, want %d", group, len(names), n)
	}
	return names[:n]
}

// onManyChannels makes n requests over up to 50 connections at once.
func (b *broker) onManyChannels(n int, request func(c *amqp091.Channel, i int) error) error {
	connections := min(n, 50)
	return inParallel(connections, func(first int) error {
		connection, channel, err := b.channel()
		if err != nil {
			return err
		}
		defer connection.Close()
		for i := first; i < n && err == nil; i += connections {
			err = request(channel, i)
		}
		return err
	})
}

func (l streamLoad) measure(t *testing.T, b *broker) {
	const seconds = 3
	ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
	defer cancel()
	var sent int
	var near, far waitTimes
	clients := []func(*amqp091.Channel) error{
		func(c *amqp091.Channel) (err error) {
			sent, err = l.publish(ctx, c)
			return err
		},
		func(c *amqp091.Channel) error { return near.timeConfirms(ctx, c, "near") },
		func(c *amqp091.Channel) error { return far.timeConfirms(ctx, c, "far") },
	}
	testsupport.Must(t, b.onManyChannels(len(clients), func(channel *amqp091.Channel, i int) error {
		if err := channel.Confirm(false); err != nil {
			return err
		}
		return clients[i](channel)
	}))
	t.Logf("a confirm in the streams' group: %v", near)
	t.Logf("a confirm in the other group:    %v", far)
	t.Logf("the ratio of the means is %.1f, at %d publishes/s", float64(near.mean())/float64(far.mean()), sent/seconds)
}

// publish sends messages until ctx ends, and returns their number.
func (l streamLoad) publish(ctx context.Context, c *amqp091.Channel) (sent int, err error) {
	patient := context.WithoutCancel(ctx)
	message := amqp091.Publishing{Body: make([]byte, 100)}
	window := make([]*amqp091.DeferredConfirmation, l.window)
	for ; ctx.Err() == nil; sent++ {
		slot := sent % l.window
		if window[slot] != nil {
			if err := confirmed(patient, window[slot]); err != nil {
				return sent, err
			}
		}
		window[slot], err = c.PublishWithDeferredConfirm(l.exchange, l.keys[sent%len(l.keys)], false, false, message)
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// waitTimes sums up how long a client has waited for its requests.
type waitTimes struct {
	count        int
	sum, longest time.Duration
}

// timeRequests repeats a request with short pauses, until ctx ends. The last request counts in full.
func (w *waitTimes) timeRequests(ctx context.Context, request func() error) error {
	for ctx.Err() == nil {
		began := time.Now()
		if err := request(); err != nil {
			return err
		}
		took := time.Since(began)
		w.count++
		w.sum += took
		w.longest = max(w.longest, took)
		_ = base.Sleep(ctx, pace) // The loop checks ctx.
	}
	return nil
}

func (w *waitTimes) timeConfirms(ctx context.Context, c *amqp091.Channel, queue string) error {
	return w.timeRequests(ctx, func() error {
		confirm, err := c.PublishWithDeferredConfirm("", queue, false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent})
		if err != nil {
			return err
		}
		return confirmed(context.WithoutCancel(ctx), confirm)
	})
}

func (w waitTimes) mean() time.Duration { return w.sum / time.Duration(max(w.count, 1)) }

func (w waitTimes) String() string {
	const step = 100 * time.Microsecond
	return fmt.Sprintf("%v on average and %v at most, of %d", w.mean().Round(step), w.longest.Round(step), w.count)
}
