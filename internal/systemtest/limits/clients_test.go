package limits

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// unreadExchange is a fanout exchange that is bound to the queues "metered<N>", from N = firstUnread
// upwards. Only the last queue's consumer reads its socket.
const unreadExchange, firstUnread = "unread", 100

func unreadQueues() int { return size(201, 41) }

// unreadBodies sends messages of 16 MiB to consumers that never read their sockets. One other
// consumer does read.
func unreadBodies(ctx context.Context, b *broker) (err error) {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	queue := func(i int) string { return fmt.Sprint("metered", firstUnread+i) }
	last := unreadQueues() - 1
	defer func() {
		for i := range last + 1 {
			_, purging := channel.QueuePurge(queue(i), false)
			err = errors.Join(err, purging)
		}
	}()
	if err := publishOne(ctx, channel, unreadExchange, "", make([]byte, 16<<20)); err != nil {
		return fmt.Errorf("the fanout message was not confirmed: %w", err)
	}
	deaf := make([]*rawConnection, last)
	defer func() {
		for _, c := range deaf {
			if c != nil {
				c.Close()
			}
		}
	}()
	if err := inParallel(last, func(i int) (err error) {
		if deaf[i], err = rawThat(b, 1, true); err == nil {
			_, err = deaf[i].Write(wire.AppendMethod(nil, 1, &wire.BasicConsume{Queue: queue(i)}))
		}
		return err
	}); err != nil {
		return err
	}
	_ = base.Sleep(ctx, time.Second)
	for range size(5, 1) {
		began := time.Now()
		d, ok, err := channel.Get(queue(last), false)
		if err != nil {
			return fmt.Errorf("the reading client failed: %w", err)
		}
		if !ok || len(d.Body) != 16<<20 {
			return fmt.Errorf("the reading client got %d bytes, want 16 MiB", len(d.Body))
		}
		if took := time.Since(began); took > maxGap {
			return fmt.Errorf("the reading client waited %v, want at most maxGap", took)
		}
		if err := d.Nack(false, true); err != nil {
			return err
		}
	}
	return nil
}

// manyRoutes publishes with enough routing keys to fill each connection's route cache.
func manyRoutes(ctx context.Context, b *broker) error {
	const keys = 8000
	connections := make([]*amqp091.Connection, size(200, 20))
	defer func() {
		for _, c := range connections {
			if c != nil {
				c.Close()
			}
		}
	}()
	return inParallel(len(connections), func(i int) error {
		connection, channel, err := b.channel()
		if err != nil {
			return err
		}
		connections[i] = connection
		for k := range keys {
			if err := channel.PublishWithContext(ctx, "amq.topic", fmt.Sprintf("%d.%0200d", i, k), false, false, amqp091.Publishing{}); err != nil {
				return fmt.Errorf("routing key %d: %w", k, err)
			}
		}
		_, err = channel.QueueDeclarePassive("metered0", true, false, false, false, nil) // The reply proves that all messages were routed.
		return err
	})
}

// memoryQueue keeps its messages in memory, so filling it raises a memory alarm.
const memoryQueue = "memory"

func declareMemoryQueue(b *broker) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	_, err = channel.QueueDeclare(memoryQueue, false, false, false, false, nil)
	return err
}

// blockedDeaths runs clients that don't use heartbeats. Each client holds an unacked message, is
// blocked when it publishes during an alarm, and then dies.
func blockedDeaths(ctx context.Context, b *broker) (err error) {
	const clients, queue = 50, "metered2"
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	holders := make([]*rawConnection, clients)
	defer func() {
		for _, c := range holders {
			if c != nil {
				c.Close()
			}
		}
		for _, name := range []string{memoryQueue, queue} {
			_, purging := channel.QueuePurge(name, false)
			err = errors.Join(err, purging)
		}
	}()
	if err := publishConfirmed(ctx, b, queue, clients); err != nil {
		return err
	}
	if err := inParallel(clients, func(i int) (err error) {
		if holders[i], err = raw(b, 1); err == nil {
			_, err = holders[i].Write(wire.AppendMethod(nil, 1, &wire.BasicGet{Queue: queue}))
		}
		return err
	}); err != nil {
		return err
	}
	if err := await(ctx, func() (bool, error) { return hasReady(channel, queue, 0) }); err != nil {
		return fmt.Errorf(systemtest.BrokenPromise+"not all messages were delivered: %w", err)
	}
	if err := raiseAlarm(ctx, b); err != nil {
		return err
	}
	for _, c := range holders {
		if _, err := c.Write(wire.AppendContent(wire.AppendPublish(nil, 1, nil, []byte("nowhere"), false), 1, 131072, nil, []byte("late"))); err != nil {
			return err
		}
	}
	if err := await(ctx, func() (bool, error) {
		_, states, err := b.api().Send(ctx, http.MethodGet, "/api/connections?columns=state", "")
		return strings.Count(states, `"blocked"`) >= clients, err
	}); err != nil {
		return fmt.Errorf("not all connections are blocked: %w", err)
	}
	for _, c := range holders {
		c.Close()
	}
	if err := await(ctx, func() (bool, error) { return hasReady(channel, queue, clients) }); err != nil {
		return fmt.Errorf(systemtest.BrokenPromise+"the messages of clients that died during an alarm are not ready again: %w", err)
	}
	return nil
}

// confirmed waits for a message's confirm.
func confirmed(ctx context.Context, confirm *amqp091.DeferredConfirmation) error {
	if ok, err := confirm.WaitContext(ctx); err != nil {
		return err
	} else if !ok {
		return errors.New("nacked")
	}
	return nil
}

// publishOne puts a channel in confirm mode, publishes a message, and waits for its confirm.
func publishOne(ctx context.Context, channel *amqp091.Channel, exchange, key string, body []byte) error {
	if err := channel.Confirm(false); err != nil {
		return err
	}
	confirm, err := channel.PublishWithDeferredConfirmWithContext(ctx, exchange, key, false, false, amqp091.Publishing{Body: body})
	if err != nil {
		return err
	}
	return confirmed(ctx, confirm)
}

// publishConfirmed publishes empty messages.
func publishConfirmed(ctx context.Context, b *broker, queue string, n int) error {
	connection, channel, err := b.channel()
	if err != nil {
		return err
	}
	defer connection.Close()
	if err := channel.Confirm(false); err != nil {
		return err
	}
	for range n {
		confirm, err := channel.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false, amqp091.Publishing{})
		if err != nil {
			return err
		}
		if err := confirmed(ctx, confirm); err != nil {
			return fmt.Errorf("not confirmed: %w", err)
		}
	}
	return nil
}

// raiseAlarm fills memoryQueue until publishers are blocked. The caller must purge that queue.
func raiseAlarm(ctx context.Context, b *broker) error {
	var socket net.Conn
	connection, err := amqp091.DialConfig(b.url("guest", "guest"), amqp091.Config{Dial: func(network, address string) (_ net.Conn, err error) {
		socket, err = amqp091.DefaultDial(30*time.Second)(network, address)
		return socket, err
	}})
	if err != nil {
		return err
	}
	var filling sync.WaitGroup
	defer filling.Wait()
	defer socket.Close() // connection.Close would wait for a publish that the broker doesn't read.
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	blocked := connection.NotifyBlocked(make(chan amqp091.Blocking, 10))
	filling.Go(func() {
		for body := make([]byte, 1<<20); ; {
			if err := channel.PublishWithContext(ctx, "", memoryQueue, false, false, amqp091.Publishing{Body: body}); err != nil {
				return // The socket was closed.
			}
		}
	})
	select {
	case <-blocked:
		return nil
	case <-time.After(30 * time.Second):
		return errors.New("filling an in-memory queue raised no alarm within 30 s")
	}
}

func hasReady(channel *amqp091.Channel, queue string, n int) (bool, error) {
	q, err := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
	return q.Messages == n, err
}

// await polls until the given function returns true, for at most maxGap.
func await(ctx context.Context, ask func() (bool, error)) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maxGap)
	defer cancel()
	late := wait.Poll(ctx, wait.True(func() (ok bool) { ok, err = ask(); return ok || err != nil }))
	return errors.Join(late, err)
}
