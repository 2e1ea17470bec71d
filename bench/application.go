package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// wrongAnswer is the error of a step that failed verification.
type wrongAnswer string

func (w wrongAnswer) Error() string { return string(w) }

// application plays one pattern with amqp091-go, on one goroutine. It has two connections: the sender
// publishes, declares and polls, and the worker consumes.
type application struct {
	dial                   func() (*amqp091.Connection, *amqp091.Channel, error)
	senderConn, workerConn *amqp091.Connection
	sender, worker         *amqp091.Channel
	// deliveries belongs to the worker's consumer, and replies to the sender's consumer of direct
	// replies. Each is nil until its consumer starts.
	deliveries, replies <-chan amqp091.Delivery

	queue     string
	arguments amqp091.Table // of the queue
	message   amqp091.Publishing
	run       uint64
	// sent and received are the sequence numbers of the last messages.
	sent, received uint64
	// held is the delivery that the step requeue rejects next, and requeues counts the rejects of its message.
	held     amqp091.Delivery
	requeues int
	// unmeasured is the time that steps spent on preparations.
	unmeasured time.Duration
}

// openApplication connects to the broker. When ctx ends, all of the application's sockets close, so
// every call that waits for the broker returns an error.
func (r *run) openApplication(ctx context.Context, url string) (a *application, err error) {
	a = &application{queue: r.queueName(0), arguments: r.topology().Arguments(), run: r.id}
	a.message.Body = newBody(r.Sizes.Largest(), r.id)
	if !r.Transient {
		a.message.DeliveryMode = amqp091.Persistent
	}
	connect := func(network, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = socket.Close() }) // It may be closed already.
		}
		return socket, err
	}
	a.dial = func() (*amqp091.Connection, *amqp091.Channel, error) {
		conn, err := amqp091.DialConfig(url, amqp091.Config{Locale: "en_US", Dial: connect})
		if err != nil {
			return nil, nil, err
		}
		ch, err := conn.Channel()
		return conn, ch, err
	}
	if a.senderConn, a.sender, err = a.dial(); err == nil {
		a.workerConn, a.worker, err = a.dial()
	}
	return a, err
}

func (a *application) close() error { return errors.Join(a.senderConn.Close(), a.workerConn.Close()) }

// aside runs a part of a step that is not measured.
func (a *application) aside(do func() error) error {
	start := time.Now()
	err := do()
	a.unmeasured += time.Since(start)
	return err
}

// nextMessage returns the next message to publish. Its body is valid until the next call.
func (a *application) nextMessage() amqp091.Publishing {
	a.sent++
	stamp{sequence: a.sent, run: a.run}.put(a.message.Body)
	return a.message
}

// verify checks that d is the next message, and that it is intact.
func (a *application) verify(d amqp091.Delivery) error {
	a.received++
	switch s, err := readStamp(d.Body); {
	case err != nil || s.run != a.run:
		return wrongAnswer(fmt.Sprintf("got a damaged or foreign message, want message %d", a.received))
	case s.sequence != a.received:
		return wrongAnswer(fmt.Sprintf("got message %d, want message %d", s.sequence, a.received))
	}
	return nil
}

func (a *application) publish(ch *amqp091.Channel, queue string) error {
	return ch.Publish("", queue, false, false, a.nextMessage())
}

// fill publishes messages and waits for their confirms.
// REQUIRES: the sender is in confirm mode.
func (a *application) fill(messages int) (err error) {
	confirms := make([]*amqp091.DeferredConfirmation, messages)
	for i := range confirms {
		if confirms[i], err = a.sender.PublishWithDeferredConfirm("", a.queue, false, false, a.nextMessage()); err != nil {
			return err
		}
	}
	for _, confirm := range confirms {
		if !confirm.Wait() {
			return errors.New("a publish was not confirmed")
		}
	}
	return nil
}

// consume starts the worker's consumer. A prefetch of 0 means no limit.
func (a *application) consume(prefetch int) (err error) {
	if err = a.worker.Qos(prefetch, 0, false); err == nil {
		a.deliveries, err = a.worker.Consume(a.queue, "", false, false, false, false, nil)
	}
	return err
}

// next waits for a consumer's next delivery.
func next(deliveries <-chan amqp091.Delivery) (amqp091.Delivery, error) {
	d, open := <-deliveries
	if !open {
		return d, errors.New("the consumer was cancelled, or its channel was closed")
	}
	return d, nil
}

// receive waits for the worker's next delivery, verifies it and acks it.
func (a *application) receive() error {
	d, err := next(a.deliveries)
	if err != nil {
		return err
	}
	return errors.Join(a.verify(d), d.Ack(false))
}

// get polls a queue until it returns a message, verifies the message and acks it.
func (a *application) get(queue string) error {
	for {
		if d, found, err := a.sender.Get(queue, false); err != nil {
			return err
		} else if found {
			return errors.Join(a.verify(d), d.Ack(false))
		}
	}
}

// ask sends a request, lets the worker return its body, and verifies that reply.
func (a *application) ask(replyTo string, replies <-chan amqp091.Delivery) error {
	message := a.nextMessage()
	message.ReplyTo = replyTo
	if err := a.sender.Publish("", a.queue, false, false, message); err != nil {
		return err
	}
	request, err := next(a.deliveries)
	if err != nil {
		return err
	}
	err = a.worker.Publish("", request.ReplyTo, false, false, amqp091.Publishing{Body: request.Body})
	if err = errors.Join(err, request.Ack(false)); err != nil {
		return err
	}
	reply, err := next(replies)
	if err != nil {
		return err
	}
	return a.verify(reply)
}

// drain verifies the messages that are still in the queue. Then it passes one more message through
// the queue: a duplicate would arrive before that one.
func (a *application) drain() (err error) {
	if a.deliveries == nil {
		err = a.consume(500)
	}
	for err == nil && a.received < a.sent {
		err = a.receive()
	}
	if err != nil {
		return err
	}
	return errors.Join(a.publish(a.worker, a.queue), a.receive())
}
