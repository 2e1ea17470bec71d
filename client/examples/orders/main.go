// Orders is an example of a service on the Go SDK. It bills each order exactly once, whichever broker or part of it fails:
//
//	outbox ──relay──▶ orders ──worker──▶ ledger, a stream
//	                    │        │
//	                    │        └─ calls the price server
//	                    └─▶ orders.dead
//
// Each line of its input is an order, such as "17 tea":
//
//	go run ./client/examples/orders amqp://127.0.0.1:5672 outbox
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/client"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: orders URLS OUTBOX")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	box := outbox(os.Args[2])
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			id, item, _ := strings.Cut(lines.Text(), " ")
			if err := box.add(id, item); err != nil {
				slog.Error("an order is not accepted", "order", id, "reason", err)
			}
		}
	}()
	if err := client.Run(ctx, os.Args[1], client.Config{}, box.serve); err != nil {
		slog.Error("the service has failed", "reason", err)
		os.Exit(1)
	}
}

// serve runs the service's three parts until ctx ends, or one of them fails.
func (o outbox) serve(ctx context.Context, c *client.Client) error {
	recentKeys := &client.Deduplication{TTL: 24 * time.Hour}
	err := c.Declare(ctx,
		client.Queue{Name: "orders.dead"},
		client.Queue{Name: "orders", Deduplication: recentKeys, DeadLetter: &client.DeadLetter{RoutingKey: "orders.dead"}},
		client.Queue{Name: "ledger", Deduplication: recentKeys, Type: client.StreamQueue})
	if err != nil {
		return err
	}
	p, err := c.NewProducer(ctx, client.ProducerConfig{})
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	go func() { fail(o.relay(ctx, p)) }()
	// The price server outlasts the workers that call it. Run stops it.
	go func() {
		fail(c.Serve(context.WithoutCancel(ctx), "prices", client.ConsumerConfig{Concurrency: 8}, price))
	}()
	pauses := []time.Duration{100 * time.Millisecond, time.Second, 5 * time.Second, 20 * time.Second, 10 * time.Minute}
	err = c.Consume(ctx, "orders", client.ConsumerConfig{Concurrency: 8, RetryPauses: pauses}, bill(p))
	return errors.Join(err, context.Cause(ctx))
}

// bill returns the workers' handler.
func bill(p *client.Producer) client.Handler {
	return func(ctx context.Context, order *client.Delivery) error {
		asking, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		cents, err := p.Call(asking, client.Message{RoutingKey: "prices", Body: order.Body})
		if _, refused := errors.AsType[*client.ServerError](err); refused {
			return client.Reject(err) // No retry would help, so the order goes to orders.dead.
		}
		if err != nil {
			return err // The order comes again after its next pause.
		}
		// If a failure makes the order come twice, the ledger knows the key.
		return p.PublishAndAck(ctx, order, client.Message{RoutingKey: "ledger", MessageID: order.MessageID, DeduplicationKey: order.MessageID, Body: cents.Body})
	}
}

// price answers a call with an item's price in cents.
func price(_ context.Context, request *client.Delivery) (client.Message, error) {
	cents, known := map[string]string{"tea": "300", "cake": "450"}[string(request.Body)]
	if !known {
		return client.Message{}, fmt.Errorf("we don't sell %q", request.Body)
	}
	return client.Message{Body: []byte(cents)}, nil
}

// outbox is a directory with a file for each order that no broker has confirmed yet. In your service it would be a
// table, written in the same database transaction as the order.
type outbox string

// add accepts an order, even while no broker runs.
func (o outbox) add(id, item string) error {
	path := filepath.Join(string(o), filepath.Base(id))
	if err := errors.Join(os.MkdirAll(string(o), 0o700), os.WriteFile(path+".new", []byte(item), 0o600)); err != nil {
		return err
	}
	return os.Rename(path+".new", path+".order")
}

func (o outbox) waiting() ([]string, error) {
	return filepath.Glob(filepath.Join(string(o), "*.order"))
}

// relay publishes the waiting orders, until ctx ends.
func (o outbox) relay(ctx context.Context, p *client.Producer) error {
	for {
		paths, err := o.waiting()
		if err != nil {
			return err
		}
		for _, path := range paths {
			if err := send(ctx, p, path); err != nil && ctx.Err() == nil {
				slog.Warn("an order stays in the outbox", "path", path, "reason", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// send removes an order from the outbox only after its confirm. If a crash makes it send the order again, the queue knows the key.
func send(ctx context.Context, p *client.Producer, path string) error {
	item, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	id := strings.TrimSuffix(filepath.Base(path), ".order")
	if err := p.Publish(ctx, client.Message{RoutingKey: "orders", MessageID: id, DeduplicationKey: id, Body: item}); err != nil {
		return err
	}
	return os.Remove(path)
}
