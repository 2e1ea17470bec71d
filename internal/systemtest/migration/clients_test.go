package migration

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// exchange is the topic exchange that all publishers use.
	exchange = "work"
	// publishInterval is the pause after each message of a live publisher.
	publishInterval = 50 * time.Millisecond
	// reconnectInterval is the pause before a client tries the next broker.
	reconnectInterval = 200 * time.Millisecond
)

// queue is a durable queue of the user's application.
type queue struct {
	vhost, name string
	arguments   amqp091.Table
	account
}

// key returns the routing key of the queue's messages, which differs from the queue's name.
func (q *queue) key() string { return "to." + q.name }

func message(id int) amqp091.Publishing {
	return amqp091.Publishing{DeliveryMode: amqp091.Persistent, Headers: amqp091.Table{"tenant": "north"}, Body: []byte(strconv.Itoa(id))}
}

// record enters a copy into the queue's account, and checks that the message has kept its routing key.
func (q *queue) record(d delivery, key string) {
	if key != q.key() {
		q.complain("message %d arrived on %v with the routing key %q, want %q", d.id, d.side, key, q.key())
	}
	q.receive(d)
}

// recordGo is record for a delivery of the Go client. It also checks the exchange and the headers.
func (q *queue) recordGo(on side, d amqp091.Delivery) {
	id, err := strconv.Atoi(string(d.Body))
	if err != nil || d.Headers["tenant"] != "north" || d.DeliveryMode != amqp091.Persistent {
		q.complain("a message arrived on %v with the body %q, the mode %d and the headers %v", on, d.Body, d.DeliveryMode, d.Headers)
	}
	if on == newSide && (d.Exchange != exchange || d.Headers["x-original-exchange"] != nil || d.Headers["x-redelivered"] != nil) {
		q.complain("message %d arrived on %v from the exchange %q with the headers %v, want the original ones", id, on, d.Exchange, d.Headers)
	}
	q.record(delivery{id: id, side: on, flagged: d.Redelivered || d.Headers["x-redelivered"] == true}, d.RoutingKey)
}

// client starts a live client of a queue on one side. The client reconnects to the URLs in turn. The
// returned function stops the client and waits for its end.
type client func(t *testing.T, q *queue, on side, urls []string) (stop func())

func goPublisher(t *testing.T, q *queue, _ side, urls []string) func() {
	id := q.newPublisher()
	return keepConnected(t, urls, func(ctx context.Context, channel *amqp091.Channel) error {
		if err := channel.Confirm(false); err != nil {
			return err
		}
		for base.Sleep(ctx, publishInterval) == nil {
			id++
			confirm, err := channel.PublishWithDeferredConfirm(exchange, q.key(), false, false, message(id))
			if err != nil {
				return err
			}
			if acked, _ := confirm.WaitContext(ctx); acked { // An error means that there was no confirm.
				q.confirm(id)
			}
		}
		return nil
	})
}

func goConsumer(t *testing.T, q *queue, on side, urls []string) func() {
	return keepConnected(t, urls, func(ctx context.Context, channel *amqp091.Channel) error {
		if err := channel.Qos(20, 0, false); err != nil {
			return err
		}
		deliveries, err := channel.ConsumeWithContext(ctx, q.name, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries {
			q.recordGo(on, d)
			if err := d.Ack(false); err != nil {
				return err
			}
		}
		return nil
	})
}

// keepConnected runs work on one connection after another, until the returned function is called.
func keepConnected(t *testing.T, urls []string, work func(context.Context, *amqp091.Channel) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			// Kills cause errors. A client that never recovers fails the test's wait for its messages.
			_ = withChannel(urls[i%len(urls)], func(channel *amqp091.Channel) error { return work(ctx, channel) })
			_ = base.Sleep(ctx, reconnectInterval) // The loop checks ctx.
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// withChannel runs work on a new connection, and closes the connection.
func withChannel(url string, work func(*amqp091.Channel) error) error {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return err
	}
	defer func() { _ = connection.CloseDeadline(time.Now().Add(patience)) }() // The work has its result by now.
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	return errors.Join(work(channel), channel.Close())
}

func pythonPublisher(t *testing.T, q *queue, on side, urls []string) func() {
	return startPython(t, q, on, "publish", strings.Join(urls, ","), exchange, q.key(), strconv.Itoa(q.newPublisher()))
}

func pythonConsumer(t *testing.T, q *queue, on side, urls []string) func() {
	return startPython(t, q, on, "consume", strings.Join(urls, ","), q.name)
}

// startPython runs testdata/client.py, and enters its lines into the queue's account.
func startPython(t *testing.T, q *queue, on side, args ...string) (stop func()) {
	// Only Debian's Python finds Debian's pika.
	cmd := exec.Command("/usr/bin/python3", append([]string{"testdata/client.py"}, args...)...)
	var complaints bytes.Buffer
	cmd.Stderr = &complaints
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			d, key := delivery{side: on}, ""
			if _, err := fmt.Sscanf(lines.Text(), "confirmed %d", &d.id); err == nil {
				q.confirm(d.id)
			} else if _, err := fmt.Sscanf(lines.Text(), "received %d %t %s", &d.id, &d.flagged, &key); err == nil {
				q.record(d, key)
			} else {
				t.Errorf("the Python client printed %q, want a confirm or a delivery", lines.Text())
			}
		}
	})
	stop = sync.OnceFunc(func() {
		_ = input.Close()                                                    // Wait reports a client that has failed.
		stuck := time.AfterFunc(patience, func() { _ = cmd.Process.Kill() }) // Wait reports the kill.
		defer stuck.Stop()
		reading.Wait()
		if err := cmd.Wait(); err != nil {
			t.Errorf("the Python client of %s on %v: %v\n%s", q.name, on, err, &complaints)
		}
	})
	t.Cleanup(stop)
	return stop
}

// declare declares the queue and binds it to the exchange.
func (q *queue) declare(channel *amqp091.Channel) error {
	if err := channel.ExchangeDeclare(exchange, "topic", true, false, false, false, nil); err != nil {
		return err
	}
	if _, err := channel.QueueDeclare(q.name, true, false, false, false, q.arguments); err != nil {
		return err
	}
	return channel.QueueBind(q.name, q.key(), exchange, false, nil)
}

// fill publishes n messages and waits for their confirms.
func (q *queue) fill(channel *amqp091.Channel, n int) error {
	if err := channel.Confirm(false); err != nil {
		return err
	}
	first, confirms := q.newPublisher(), make([]*amqp091.DeferredConfirmation, n)
	for i := range confirms {
		var err error
		if confirms[i], err = channel.PublishWithDeferredConfirm(exchange, q.key(), false, false, message(first+i)); err != nil {
			return err
		}
	}
	for i, confirm := range confirms {
		if !confirm.Wait() {
			return fmt.Errorf("message %d of %s was not confirmed", first+i, q.name)
		}
		q.confirm(first + i)
	}
	return nil
}

// collect consumes all messages that wait in the queue. REQUIRES: the queue has no other client.
func (q *queue) collect(channel *amqp091.Channel, on side) error {
	state, err := channel.QueueDeclarePassive(q.name, true, false, false, false, nil)
	if err != nil || state.Messages == 0 {
		return err
	}
	deliveries, err := channel.Consume(q.name, "", true, false, false, false, nil)
	if err != nil {
		return err
	}
	timeout := time.After(patience)
	for i := range state.Messages {
		select {
		case d, open := <-deliveries:
			if !open {
				return fmt.Errorf("the consumer of %s ended after %d of %d messages", q.name, i, state.Messages)
			}
			q.recordGo(on, d)
		case <-timeout:
			return fmt.Errorf("%s delivered only %d of %d messages", q.name, i, state.Messages)
		}
	}
	return nil
}
