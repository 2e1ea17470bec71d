package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// actor makes random calls of the SDK, for a trial of the property test. A call may fail for many reasons, so an actor
// ignores most errors: the trial's audit judges the outcomes.
type actor struct {
	*trial
	random   *rand.Rand
	client   *client.Client
	producer *client.Producer
}

func pick[T any](a *actor, choices ...T) T { return choices[a.random.IntN(len(choices))] }

func (a *actor) act() {
	for range 8 {
		action := pick(a,
			a.publish, a.publishAsync, a.publishBatch, a.send, a.call, a.reply, a.replaceProducer, a.manage, a.read,
			a.consume, a.consume, a.consume, a.consumeBatches, a.consumeBatches, a.loop, a.loop, a.outage)
		if a.random.IntN(100) == 0 {
			action = a.closeClient
		}
		_ = a.withContext(func(ctx context.Context) error {
			action(ctx)
			return nil
		})
	}
}

// withContext calls fn with a context that ends at a random step, or at its deadline if the steps don't come.
func (a *actor) withContext(fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(1+a.random.IntN(30))*time.Millisecond)
	defer cancel()
	a.steps.after(a.random.IntN(1<<(1+a.random.IntN(7))), cancel)
	return fn(ctx)
}

// message returns a message whose body says how its handler ends. All but the garbled ones are JSON strings.
func (a *actor) message() client.Message {
	queue := pick(a, "work", "plain")
	kind := pick(a, `"sound`, `"sound`, `"sound`, `"sound and slow`, `"fails`, `"panics`, `garbled`)
	if queue == "work" && a.random.IntN(8) == 0 {
		kind = `"rejects`
	}
	m := client.Message{RoutingKey: a.queue(queue), Body: fmt.Appendf(nil, `%s %x"`, kind, a.random.Uint64())}
	if a.random.IntN(10) == 0 {
		m.DeliverAfter = time.Millisecond
	}
	return m
}

func isSound(body []byte) bool { return bytes.HasPrefix(body, []byte(`"sound`)) }

func (a *actor) noteResult(m client.Message, err error) {
	a.results.Store(string(m.Body), func() error { return err })
}

func (a *actor) noteConfirmation(m client.Message, c client.Confirmation, err error) {
	if err != nil {
		a.noteResult(m, err)
		return
	}
	result := func() error {
		select {
		case <-c.Done():
			return c.Err()
		default:
			return errors.New("no result, although the client is closed")
		}
	}
	a.results.Store(string(m.Body), result)
}

func (a *actor) publish(ctx context.Context) {
	for range 5 {
		m := a.message()
		a.noteResult(m, a.producer.Publish(ctx, m))
	}
	_ = a.producer.Publish(ctx, client.Message{Exchange: pick(a, "", "missing"), RoutingKey: "nowhere"})
	_ = a.producer.Publish(ctx, client.Message{RoutingKey: a.queue("stream"), Delay: pick(a, 0, time.Millisecond)})
}

func (a *actor) publishAsync(ctx context.Context) {
	for range 10 {
		m := a.message()
		c, err := a.producer.PublishAsync(ctx, m)
		a.noteConfirmation(m, c, err)
		if err == nil && a.random.IntN(5) == 0 {
			_ = c.Wait(ctx)
		}
	}
	_ = a.producer.Flush(ctx)
}

func (a *actor) publishBatch(ctx context.Context) {
	messages := make([]client.Message, 10+a.random.IntN(30))
	for i := range messages {
		messages[i] = a.message()
	}
	results := make([]error, len(messages))
	if err := a.producer.PublishBatch(ctx, messages); err != nil {
		failed, is := errors.AsType[*client.BatchError](err)
		if !is {
			a.t.Errorf("PublishBatch = %v, want a BatchError", err)
			return
		}
		results = failed.Errors
	}
	for i, m := range messages {
		a.noteResult(m, results[i])
	}
}

func (a *actor) send(ctx context.Context) {
	first, second := a.message(), a.message()
	a.noteResult(first, client.NewSender[[]byte](a.producer, client.Raw, first).Send(ctx, first.Body))
	c, err := client.NewSender[[]byte](a.producer, client.Raw, second).SendAsync(ctx, second.Body)
	a.noteConfirmation(second, c, err)
}

func (a *actor) call(ctx context.Context) {
	body := fmt.Append(nil, a.random.Uint64())
	reply, err := a.producer.Call(ctx, client.Message{RoutingKey: a.queue("calls"), Body: body})
	if err == nil && !bytes.Equal(reply.Body, body) {
		a.t.Errorf("the call %s got the reply %s", body, reply.Body)
	}
}

// reply serves the calls of all actors, and one of its own.
func (a *actor) reply(ctx context.Context) {
	p, served := a.producer, make(chan struct{})
	go func() {
		defer close(served)
		_ = a.client.Consume(ctx, a.queue("calls"), client.ConsumerConfig{Drain: time.Millisecond}, func(ctx context.Context, d *client.Delivery) error {
			return p.Reply(ctx, d, d.Message)
		})
	}()
	a.call(ctx)
	<-served
}

// replaceProducer sometimes closes a producer that other actors still use.
func (a *actor) replaceProducer(ctx context.Context) {
	config := client.ProducerConfig{
		NotIdempotent: pick(a, true, false), Window: pick(a, 0, 1, 5), WindowBytes: pick[int64](a, 0, 50), Timeout: pick(a, 0, time.Millisecond),
	}
	p, err := a.client.NewProducer(ctx, config)
	if err != nil {
		return
	}
	if a.random.IntN(2) == 0 {
		_ = a.producer.Close(ctx)
	}
	a.producer = p
}

func (a *actor) manage(ctx context.Context) {
	q := client.Queue{Name: a.queue("scratch"), Exclusive: true}
	_ = a.client.Declare(ctx, q, client.Binding{Exchange: "amq.fanout", Queue: q.Name})
	_, _ = a.client.Inspect(ctx, q.Name)
	_, _ = a.client.Purge(ctx, q.Name)
	_ = a.client.Delete(ctx, q)
	_, _ = a.client.Stats(), a.producer.Name()
}

func (a *actor) read(ctx context.Context) {
	config := client.ReaderConfig{From: client.First(), StoreAs: pick(a, "", "reader"), UntilEnd: pick(a, true, false)}
	for r, err := range a.client.Read(ctx, a.queue("stream"), config) {
		if err == nil && a.random.IntN(3) == 0 {
			r.Done()
			return
		}
	}
}

// outage makes the broker unreachable or silent until ctx ends.
func (a *actor) outage(ctx context.Context) {
	if a.breaks {
		mode := pick(a, proxy.Broken, proxy.Silent)
		a.network.Set(mode, mode)
		<-ctx.Done()
		a.network.Heal()
	}
}

func (a *actor) closeClient(ctx context.Context) { _ = a.client.Close(ctx) }

// consumer returns a queue, and a configuration that drops none of its messages.
func (a *actor) consumer() (queue string, config client.ConsumerConfig) {
	queue = pick(a, "work", "plain")
	config = client.ConsumerConfig{
		Concurrency: pick(a, 1, 4), Prefetch: pick(a, 0, 4), Drain: time.Duration(1+a.random.IntN(3000)) * time.Microsecond,
		UntilEmpty: pick(a, true, false), Retry: client.Retry{Attempts: pick(a, 1, 2), Min: time.Microsecond},
	}
	if a.random.IntN(3) == 0 {
		config.Retry, config.RetryPauses = client.Retry{}, []time.Duration{time.Millisecond}
	}
	if queue == "work" {
		config.OnFailure = pick(a, client.ThenRequeue, client.ThenDeadLetter)
	}
	return a.queue(queue), config
}

// handle ends as the message's body says. Any goroutine may call it.
func (tr *trial) handle(ctx context.Context, d *client.Delivery) error {
	tr.steps.take()
	tr.ledger.Deliver(string(d.Body), "", d.Redelivered)
	is := func(kind string) bool { return bytes.HasPrefix(d.Body[1:], []byte(kind)) }
	switch {
	case is("panics"):
		panic("as the body says")
	case is("rejects"):
		return client.Reject(errors.New("as the body says"))
	case !isSound(d.Body):
		return errors.New("as the body says")
	case is("sound and slow") && !d.Redelivered:
		<-ctx.Done()
		return ctx.Err()
	}
	tr.ledger.Ack(string(d.Body))
	return nil
}

func (a *actor) consume(ctx context.Context) {
	queue, config := a.consumer()
	a.checkEnd(a.client.Consume(ctx, queue, config, client.Decode(client.JSON, func(ctx context.Context, _ string, d *client.Delivery) error {
		return a.handle(ctx, d)
	})))
}

// consumeBatches settles the sound messages of a batch first, so that only the others fail.
func (a *actor) consumeBatches(ctx context.Context) {
	queue, config := a.consumer()
	a.checkEnd(a.client.ConsumeBatches(ctx, queue, 3, time.Millisecond, config, func(ctx context.Context, batch []*client.Delivery) error {
		var failed error
		for _, d := range batch {
			if !isSound(d.Body) {
				failed = errors.New("a part of the batch")
			} else if err := a.handle(ctx, d); err != nil {
				return err
			} else {
				_ = d.Ack()
			}
		}
		return failed
	}))
}

func (a *actor) loop(ctx context.Context) {
	defer func() {
		if value := recover(); value != nil && value != "as the body says" {
			panic(value)
		}
	}()
	queue, config := a.consumer()
	for d, err := range a.client.Deliveries(ctx, queue, config) {
		if err != nil || a.random.IntN(10) == 0 {
			a.checkEnd(err)
			return
		}
		switch err := a.handle(ctx, d); {
		case err == nil:
			_ = d.Ack()
		case isSound(d.Body):
			return
		case queue == a.queue("work"):
			_ = pick(a, d.Reject, d.Requeue, d.Fail)()
		default:
			_ = pick(a, d.Requeue, d.Fail)()
		}
	}
}

func (a *actor) checkEnd(err error) {
	if err != nil && !errors.Is(err, client.ErrClosed) {
		a.t.Errorf("a consumer ended with %v, want nil or ErrClosed", err)
	}
}
