package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// directReplyTo is the pseudo-queue of direct reply-to. A broker delivers a reply only to the channel
// that published the request, so a producer consumes replies on its own channel.
const directReplyTo = "amq.rabbitmq.reply-to"

// call is a request that waits for its reply. The producer's mutex guards it until done is closed.
type call struct {
	id    string
	on    *channel // the channel that sent the request; nil until then
	done  chan struct{}
	reply Message
	err   error
}

// Call publishes a request and returns its reply. It replaces the request's ReplyTo and CorrelationID,
// and ignores DropUnroutable. The responder answers with Reply, or publishes to the queue named in
// ReplyTo, with the same CorrelationID. Many goroutines can call at once. Call uses direct reply-to, so
// it needs no queue of its own.
//
// Call waits until ctx ends, and at most for the producer's Timeout. It returns:
//   - ErrNoReply, wrapped with the cause, if the request was sent and may have been handled;
//   - an *UnroutableError at once if the request is routed to no queue;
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

// Reply publishes the reply to a request, and returns as Publish does. It replaces the reply's
// Exchange, RoutingKey and CorrelationID. A reply whose caller is gone is dropped without an error.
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
	if c := p.mu.calls[d.CorrelationId]; c != nil {
		p.endCall(c, newMessage(d), nil)
	}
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
