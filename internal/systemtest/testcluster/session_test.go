package testcluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// session is a test's own AMQP channel, separate from the clients that generate the load.
type session struct {
	*amqp091.Channel
	// blocked receives the notifications connection.blocked and connection.unblocked.
	blocked chan amqp091.Blocking
}

// session connects to a broker and opens a channel in confirm mode.
func (r *run) session(b *Broker) *session {
	r.t.Helper()
	connection, err := amqp091.Dial(b.URL())
	r.must(err)
	r.t.Cleanup(func() { connection.Close() })
	channel, err := connection.Channel()
	r.must(err)
	r.must(channel.Confirm(false))
	return &session{channel, connection.NotifyBlocked(make(chan amqp091.Blocking, 8))}
}

// publish publishes messages and waits for their confirms.
func (r *run) publish(s *session, queue string, bodies ...[]byte) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	var confirms []*amqp091.DeferredConfirmation
	for _, body := range bodies {
		confirm, err := s.PublishWithDeferredConfirmWithContext(ctx, "", queue, false, false,
			amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: body})
		r.must(err)
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		ack, err := confirm.WaitContext(ctx)
		r.must(err)
		if !ack {
			r.fail(errors.New("a message was nacked"))
		}
	}
}

// told waits for the next connection.blocked or unblocked.
func (r *run) told(s *session) amqp091.Blocking {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, recoverTime)
	defer cancel()
	select {
	case told, ok := <-s.blocked:
		if ok {
			return told
		}
		r.fail(errors.New("the connection is closed"))
	case <-ctx.Done():
		r.fail(errors.New("timed out waiting for connection.blocked or unblocked"))
	}
	return amqp091.Blocking{}
}

// drained waits until a broker says that a queue is empty.
func (r *run) drained(b *Broker, queue string) {
	r.t.Helper()
	r.until(fmt.Sprintf("%s is empty", queue), func() bool {
		q, err := b.queue(r.ctx, queue)
		return err == nil && q.Messages == 0
	})
}

// until waits until a condition holds.
func (r *run) until(what string, is func() bool) {
	r.t.Helper()
	r.within(recoverTime, what, is)
}

// within is like until, with a limit of its own.
func (r *run) within(limit time.Duration, what string, is func() bool) {
	r.t.Helper()
	ctx, cancel := context.WithTimeoutCause(r.ctx, limit, fmt.Errorf("waited %v for this: %s", limit, what))
	defer cancel()
	r.must(wait.Poll(ctx, wait.True(is)))
}
