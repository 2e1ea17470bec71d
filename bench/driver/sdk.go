package driver

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/client"
)

// SDK is the Driver that uses MirrorMQ's Go SDK, with its idempotent producer. Its publishers and consumers reconnect
// by themselves, and its publishers then repeat their unconfirmed messages.
type SDK struct {
	// Others holds the URLs to try after the one that a connection is opened with.
	Others []string
}

const (
	// sdkWindow is the largest window that the SDK allows. The caller keeps its own, smaller one.
	sdkWindow = 4000
	// sdkCloseTime bounds the wait for a broker at the end.
	sdkCloseTime = 10 * time.Second
)

// sdkClient is the part that the SDK's publishers and consumers share.
type sdkClient struct {
	client  *client.Client
	failed  chan error      // capacity 1
	running context.Context // ends at abort and at Close
	stop    context.CancelFunc
	worker  sync.WaitGroup
}

func (s SDK) dial(url string) (*sdkClient, error) {
	c := &sdkClient{failed: make(chan error, 1)}
	var err error
	urls := strings.Join(append([]string{url}, s.Others...), ",")
	if c.client, err = client.Dial(context.Background(), urls, client.Config{Name: "mirrormq bench", InOrder: true}); err != nil {
		return nil, fmt.Errorf("driver: connect: %w", err)
	}
	c.running, c.stop = context.WithCancel(context.Background())
	return c, nil
}

// Reconnects returns how often a Publisher or a Consumer has replaced a lost connection by itself.
func Reconnects(connection any) uint64 {
	if c, does := connection.(interface{ reconnects() uint64 }); does {
		return c.reconnects()
	}
	return 0
}

func (c *sdkClient) reconnects() uint64 { return c.client.Stats().Reconnects }

func (c *sdkClient) abort() { c.stop() }

// Failed is part of Publisher and Consumer.
func (c *sdkClient) Failed() <-chan error { return c.failed }

// Close waits for no broker after an abort.
func (c *sdkClient) Close() error {
	patience := sdkCloseTime
	if c.running.Err() != nil {
		patience = 0
	}
	c.stop()
	c.worker.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	err := c.client.Close(ctx)
	if patience == 0 {
		return nil
	}
	return err
}

// OpenAdmin implements Driver.
func (SDK) OpenAdmin(url string) (Admin, error) { return AMQP091{}.OpenAdmin(url) }

type sdkPublisher struct {
	*sdkClient
	producer *client.Producer
	to       Route
	pending  chan client.Confirmation // in the order of the publishes
}

// OpenPublisher implements Driver.
func (s SDK) OpenPublisher(url string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	c, err := s.dial(url)
	if err != nil {
		return nil, err
	}
	producer, err := c.client.NewProducer(c.running, client.ProducerConfig{Window: sdkWindow, WindowBytes: math.MaxInt32, Timeout: -1})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: producer: %w", err), c.Close())
	}
	p := &sdkPublisher{sdkClient: c, producer: producer, to: to.published(), pending: make(chan client.Confirmation, sdkWindow)}
	c.worker.Go(func() { p.report(confirmed) })
	return p, nil
}

// report passes on the result of each publish, until the publisher is closed or a publish is refused.
func (p *sdkPublisher) report(confirmed func(tag uint64, multiple, ack bool)) {
	for tag := uint64(1); ; tag++ {
		var err error
		select {
		case next := <-p.pending:
			err = next.Wait(p.running)
		case <-p.running.Done():
		}
		switch {
		case p.running.Err() != nil:
			return
		case err != nil && !errors.Is(err, client.ErrNacked):
			p.failed <- fmt.Errorf("driver: publish: %w", err)
			return
		}
		confirmed(tag, false, err == nil)
	}
}

func (p *sdkPublisher) Publish(persistent bool, body []byte) error {
	// The SDK keeps the body until the confirm, but the caller reuses it.
	message := client.Message{
		Exchange: p.to.Exchange, RoutingKey: p.to.Queue, Body: bytes.Clone(body), ContentType: "application/octet-stream", Transient: !persistent,
	}
	if p.to.Topic != "" {
		message.MessageID, message.RoutingKey = newEvent(p.to.Topic)
		message.Headers = eventHeaders
	}
	confirmation, err := p.producer.PublishAsync(p.running, message)
	if err != nil {
		return err
	}
	select {
	case p.pending <- confirmation:
		return nil
	case err := <-p.failed:
		return err
	case <-p.running.Done():
		return p.running.Err()
	}
}

// Flush does nothing: the SDK sends as soon as it can.
func (p *sdkPublisher) Flush() error { return nil }

type sdkConsumer struct {
	*sdkClient
	unacked []*client.Delivery // belongs to the delivering goroutine
}

// OpenConsumer implements Driver. It doesn't wait for the subscription, so a refusal arrives through Failed.
func (s SDK) OpenConsumer(url string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error) {
	c, err := s.dial(url)
	if err != nil {
		return nil, err
	}
	consumer := &sdkConsumer{sdkClient: c}
	c.worker.Go(func() {
		var tag uint64
		for d, err := range c.client.Deliveries(c.running, from.Queue, client.ConsumerConfig{Prefetch: prefetch, Arguments: from.arguments()}) {
			if err != nil {
				c.failed <- fmt.Errorf("driver: consume: %w", err)
				return
			}
			tag++
			consumer.unacked = append(consumer.unacked, d)
			deliver(Delivery{Tag: tag, Redelivered: d.Redelivered, Body: d.Body})
		}
	})
	return consumer, nil
}

// Ack settles all deliveries so far. REQUIRES: the delivery callback calls it, with its own delivery's tag.
func (c *sdkConsumer) Ack(uint64, bool) error {
	for _, d := range c.unacked {
		if err := d.Ack(); err != nil && !errors.Is(err, client.ErrStale) { // A stale delivery comes again.
			return err
		}
	}
	clear(c.unacked)
	c.unacked = c.unacked[:0]
	return nil
}
