package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// directReplyTo is the pseudo-queue of direct reply-to. A broker delivers a reply only to the channel
// that published the request, so a producer consumes replies on its own channel.
const directReplyTo = "amq.rabbitmq.reply-to"

// replyErrorHeader holds the text of a ServerError in a reply.
const replyErrorHeader = "x-reply-error"

// call is a request that waits for its reply. The producer's mutex guards it until done is closed.
type call struct {
	id    string
	on    *channel // the channel that sent the request; nil until then
	done  chan struct{}
	reply Message
	err   error
}

// Call publishes a request and returns its reply. It replaces the request's ReplyTo and CorrelationID,
// and ignores DropUnroutable. The server is Client.Serve, or any program that publishes to the queue named
// in ReplyTo, with the same CorrelationID. Many goroutines can call at once. Call uses direct reply-to, so
// it needs no queue of its own.
//
// Call waits until ctx ends, and at most for the producer's Timeout. That time is also the request's default TTL, so
// that no server gets a request for which nobody waits. Call returns:
//   - a *ServerError if the server has answered with an error, in the header x-reply-error;
//   - an *UnroutableError at once if the request is routed to no queue, as when no Serve runs;
//   - ErrNoReply, wrapped with the cause, if the request was sent and may have been handled;
//   - the other errors of Publish if the request was refused or not sent.
//
// A reply can't outlive the producer's channel. So the calls that wait fail with ErrNoReply as soon as
// the connection breaks, or the broker refuses any message of this producer with a *BrokerError. Call
// does not repeat their requests. A request that was not sent yet waits for the next connection.
//
// The request's body and headers must not be changed after the call has begun.
func (p *Producer) Call(ctx context.Context, request Message) (Message, error) {
	if p.config.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, p.config.Timeout)
		defer cancel()
	}
	c := &call{id: rand.Text(), done: make(chan struct{})}
	request.ReplyTo, request.CorrelationID, request.DropUnroutable = directReplyTo, c.id, false
	if deadline, has := ctx.Deadline(); has && request.TTL == 0 && request.Delay == 0 {
		request.TTL = min(max(time.Until(deadline), 0)+time.Millisecond, maxTTL)
	}
	record := &pending{message: request, call: c}
	p.mu.Lock()
	p.mu.calls[c.id] = c
	p.mu.Unlock()
	fail := func(err error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.endCall(c, Message{}, err)
	}
	if err := p.accept(ctx, record); err != nil {
		fail(err)
		return Message{}, err
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		p.abandon(record, causeOf(ctx)) // This ends the call, unless its request is confirmed.
		fail(fmt.Errorf("%w: %w", ErrNoReply, causeOf(ctx)))
	}
	if c.err != nil {
		p.abandon(record, c.err) // A nacked request may still wait for its retry.
	}
	return c.reply, c.err
}

// Serve answers the requests of Producer.Call in a queue, until ctx ends. It consumes and returns as Consume does. The
// function's result is the reply. Its error or panic reaches the caller as a *ServerError, and gets no retry.
//
// If the queue is missing, Serve creates it with AutoDelete. So calls fail at once before the first server has
// subscribed, and after the last one has stopped. If requests should wait for a server instead, declare the queue first.
//
// A request that still waits when the last server stops gets no reply, and its call runs out of time. So if your own
// handlers call this server, let it stop after them: pass context.WithoutCancel(ctx), and Run or Close ends it.
//
// The default Prefetch is the Concurrency, so that a request waits in the queue, where it can expire.
func (c *Client) Serve(ctx context.Context, queue string, config ConsumerConfig, respond func(ctx context.Context, request *Delivery) (Message, error)) error {
	setDefault(&config.Prefetch, max(config.Concurrency, 1))
	err := c.serve(ctx, queue, config, respond)
	if ctx.Err() != nil && !errors.Is(err, ErrAbandoned) {
		return nil
	}
	return err
}

// responder is the function that Serve calls.
type responder = func(context.Context, *Delivery) (Message, error)

func (c *Client) serve(ctx context.Context, queue string, config ConsumerConfig, respond responder) error {
	p, err := c.awaitProducer(ctx, "reply", c.config.Observer)
	if err != nil {
		return err
	}
	defer p.closeSoon()
	handler := func(handling context.Context, d *Delivery) error {
		return p.respond(phases{caller: ctx, handling: handling}, d, respond)
	}
	for {
		if err := c.Consume(ctx, queue, config, handler); KindOf(err) != KindNoQueue {
			return err
		}
		// Client.Declare would create the queue on each new connection, even without a server.
		if err := c.call(ctx, Queue{Name: queue, Type: ClassicQueue, AutoDelete: true}.declare); err != nil {
			return err
		}
	}
}

// respond answers one request, and returns the result for its consumer.
func (p *Producer) respond(run phases, request *Delivery, respond responder) error {
	if request.ReplyTo == "" {
		return p.Reply(run.handling, request, Message{}) // This is an error.
	}
	var reply Message
	failed := func() (err error) {
		defer catchPanic(&err)
		reply, err = respond(run.handling, request)
		return readable(err)
	}()
	if failed != nil && p.client.isInterrupted(run, failed) {
		return failed // Another server gets the request.
	}
	if failed == nil {
		failed = p.Reply(run.handling, request, reply)
		if !errors.Is(failed, ErrInvalid) && !isRefusal(failed) {
			return failed
		}
	}
	if err := p.Reply(run.handling, request, Message{Headers: Headers{replyErrorHeader: shortText(failed)}}); err != nil {
		return err
	}
	_ = request.Ack() // If this fails, the function has settled the request, or the broker delivers it again.
	return failed     // The observer sees it, and the consumer logs a panic.
}

// Reply publishes the reply to a request, for a server that needs more control than Serve gives. It returns as
// Publish does. It replaces the reply's Exchange, RoutingKey and CorrelationID. A reply whose caller is gone is
// dropped without an error.
//
// If the request has no ReplyTo, Reply returns ErrInvalid. If a Handler returns that error, the request
// gets no retry: it is dead-lettered or set aside, like a body that Decode can't decode.
func (p *Producer) Reply(ctx context.Context, request *Delivery, reply Message) error {
	if request == nil {
		return invalid("a reply needs its request")
	}
	if request.ReplyTo == "" {
		return &unusableError{invalid("message %q from queue %q has no ReplyTo, so it can't be answered", request.MessageID, request.Queue)}
	}
	reply.Exchange, reply.RoutingKey, reply.CorrelationID = "", request.ReplyTo, request.CorrelationID
	reply.DropUnroutable = true // RabbitMQ 3.10 would return even a direct reply that it has delivered.
	if reply.ReplyTo == request.ReplyTo {
		reply.ReplyTo = "" // The reply was made from the request.
	}
	return p.Publish(ctx, reply)
}

// listen consumes the replies on a channel, unless the producer does so already. It doesn't wait for
// the broker, which handles the next publish only after the basic.consume.
func (p *Producer) listen(ch *channel) {
	if ch.listening.Swap(true) {
		return
	}
	replies, err := ch.Consume(directReplyTo, "replies-"+rand.Text(), true, false, false, true, nil)
	if err != nil {
		return // The channel is closed, so the publish fails too.
	}
	p.stopped.Go(func() {
		for {
			select {
			case d, ok := <-replies:
				if !ok {
					p.stopListening(ch)
					return
				}
				p.answer(&d)
			case <-p.running.Done():
				return
			}
		}
	})
}

// answer hands a reply to its call. It drops a reply that comes late, or for the second time.
func (p *Producer) answer(d *amqp091.Delivery) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.mu.calls[d.CorrelationId]
	if c == nil {
		return
	}
	var err error
	if text, failed := d.Headers[replyErrorHeader].(string); failed {
		err = &ServerError{text}
	}
	p.endCall(c, newMessage(d), err)
}

// stopListening handles the end of a channel's reply consumer.
func (p *Producer) stopListening(ch *channel) {
	if ch.IsClosed() {
		return // Producer.recover knows the reason, and fails the calls.
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	ch.listening.Store(false)
	p.failCalls(ch, errors.New("the broker cancelled the consumer of the replies"))
}

// failCalls ends the calls whose requests were sent on a channel. REQUIRES: mu held.
func (p *Producer) failCalls(ch *channel, cause error) {
	for _, c := range p.mu.calls {
		if c.on == ch {
			p.endCall(c, Message{}, replyLost(cause))
		}
	}
}

// replyLost returns the error for a call whose reply can't arrive any more. It does not wrap the cause,
// because a *BrokerError would claim that this request was refused.
func replyLost(cause error) error {
	return fmt.Errorf("%w: the reply address is gone: %s", ErrNoReply, cause.Error())
}

// requestFailed ends a call whose request was not confirmed. REQUIRES: mu held.
func (p *Producer) requestFailed(c *call, err error) {
	if errors.Is(err, ErrUnconfirmed) {
		err = fmt.Errorf("%w: %w", ErrNoReply, err)
	}
	p.endCall(c, Message{}, err)
}

// endCall gives a call its result, unless it has one. REQUIRES: mu held.
func (p *Producer) endCall(c *call, reply Message, err error) {
	if p.mu.calls[c.id] == c {
		delete(p.mu.calls, c.id)
		c.reply, c.err = reply, err
		close(c.done)
	}
}
