package client_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestByDefaultAMessageThatKeepsFailingLeavesTheHandlerButIsNotDropped(t *testing.T) {
	t.Parallel()
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	c := dial(t, server.URL(), logged(t))
	deadLettered(t, c)
	declare(t, c, client.Queue{Name: "plain"})
	for _, row := range []struct {
		queue     string
		onFailure client.OnFailure
		holder    string
	}{{"work", 0, "dead"}, {"plain", 0, "plain"}, {"work", client.ThenRequeue, "work"}} {
		publish(t, c, row.queue, "x")
		testsupport.Must(t, c.FailWithoutPatience(deadline(t), row.queue, row.onFailure, errors.New("no")))
		if row.queue == "plain" {
			if ready := take(t, c, "plain"); len(ready) > 0 {
				t.Error("the message is ready again, want it set aside")
			}
			endPauses(t, server, "plain")
		}
		d := next(t, c, row.holder)
		if string(d.Body) != "x" || (d.Headers[client.ErrorHeader] == "no") != (row.holder == "dead") {
			t.Errorf("%+v: the queue holds %+v, want x, with its error if it is dead", row, d.Message)
		}
	}
}

func TestANewNamedReaderBeginsAtTheFirstRecord(t *testing.T) {
	t.Parallel()
	c := dial(t, mirrormqtest.Start(t).URL(), quick())
	declare(t, c, client.Queue{Name: "q", Type: client.StreamQueue})
	publish(t, c, "q", "old")
	for name, from := range map[string]client.Position{"old": {}, "": client.Next()} {
		got := ""
		for r, err := range c.Read(deadline(t), "q", client.ReaderConfig{StoreAs: "reader " + name, From: from, UntilEnd: true}) {
			testsupport.Must(t, err)
			got += string(r.Body)
		}
		if got != name {
			t.Errorf("with From %v, the reader gets %q, want %q", from, got, name)
		}
	}
}

func TestAConsumerRecreatesOnlyAQueueThatCanBeLost(t *testing.T) {
	parallel(t)
	url := start(t)
	network, proxied := newProxy(t, url)
	c, operator := dial(t, proxied, logged(t)), dial(t, url, quick())
	ended := make(chan error, 2)
	isConsumed := func(queue string) func() bool {
		return func() bool {
			q, _ := operator.Inspect(deadline(t), queue)
			return q.Consumers == 1
		}
	}
	for _, q := range []client.Queue{{Name: "other", Transient: true}, {Name: "gone"}} {
		declare(t, c, q)
		go func() { ended <- c.Consume(t.Context(), q.Name, client.ConsumerConfig{}, nil) }()
		wait.For(t, "the consumer", isConsumed(q.Name))
		testsupport.Must(t, operator.Delete(deadline(t), q))
	}
	if err := await(t, ended, "the end of the durable queue's consumer"); client.KindOf(err) != client.KindNoQueue {
		t.Errorf("Consume = %v, want KindNoQueue", err)
	}
	wait.For(t, "the transient queue to come back", isConsumed("other"))
	network.Cut()
	if _, err := c.Inspect(deadline(t), "gone"); client.KindOf(err) != client.KindNoQueue {
		t.Errorf("after a reconnect, Inspect = %v, want KindNoQueue", err)
	}
}

func TestUnderRunDeclareRefusesAMissingTargetForDeadLetters(t *testing.T) {
	parallel(t)
	testsupport.Must(t, client.Run(deadline(t), start(t), logged(t), func(ctx context.Context, c *client.Client) error {
		for to, want := range map[client.DeadLetter]client.Kind{{RoutingKey: "dead"}: client.KindNoQueue, {Exchange: "events"}: client.KindNoExchange} {
			err := c.Declare(ctx, client.Queue{Name: "work", DeadLetter: &to})
			if _, missing := c.Inspect(ctx, "work"); client.KindOf(err) != want || missing == nil {
				t.Errorf("Declare with %+v = %v, and Inspect = %v; want %s, and no queue", to, err, missing, want)
			}
		}
		declare(t, c, client.Queue{Name: "q"})
		return c.Declare(ctx,
			client.Queue{Name: "work", DeadLetter: &client.DeadLetter{RoutingKey: "dead"}}, client.Queue{Name: "dead"},
			client.Queue{Name: "other", DeadLetter: &client.DeadLetter{Exchange: "events"}}, client.Exchange{Name: "events", Kind: "topic"},
			client.Queue{Name: "kept", DeadLetter: &client.DeadLetter{RoutingKey: "q"}})
	}))
}

func TestAfterDialTheTargetOfDeadLettersMayComeLaterAndNothingIsDropped(t *testing.T) {
	t.Parallel()
	for _, isAnotherBroker := range []bool{false, true} {
		server := mirrormqtest.Start(t, mirrormqtest.HTTP())
		c := dial(t, server.URL(), logged(t))
		if isAnotherBroker {
			c.HideDelays()
		}
		declare(t, c, client.Queue{Name: "work", DeadLetter: &client.DeadLetter{RoutingKey: "dead"}})
		publish(t, c, "work", "x")
		testsupport.Must(t, c.FailWithoutPatience(deadline(t), "work", client.ThenDeadLetter, errors.New("no")))

		declare(t, dial(t, server.URL(), quick()), client.Queue{Name: "dead"})
		endPauses(t, server, "work")
		if got := bodies(take(t, c, "dead")); got != "[]" {
			t.Fatalf("the new queue holds %s, want nothing yet", got)
		}
		testsupport.Must(t, c.FailWithoutPatience(deadline(t), "work", client.ThenDeadLetter, errors.New("no")))
		if d := next(t, c, "dead"); string(d.Body) != "x" {
			t.Errorf("the dead letter is %+v, want x", d.Message)
		}
	}
}

func TestHeadersTakeGosUsualTypes(t *testing.T) {
	parallel(t)
	c := setup(t)
	p := producer(t, c, client.ProducerConfig{})
	inner := map[string]any{"ids": []uint64{7}, "names": map[string]string{"a": "b"}}
	headers := client.Headers{"list": []string{"x", "y"}, "table": inner, "number": uint64(math.MaxInt64)}
	testsupport.Must(t, p.Publish(deadline(t), client.Message{RoutingKey: "q", Headers: headers}))
	got := next(t, c, "q").Headers
	if text := fmt.Sprint(got["list"], got["table"], got["number"]); text != "[x y] map[ids:[7] names:map[a:b]] 9223372036854775807" {
		t.Errorf("the headers arrive as %s, want the same values", text)
	}
	if _, isUnchanged := inner["ids"].([]uint64); !isUnchanged {
		t.Errorf("Publish has changed the caller's headers to %#v", headers)
	}
	tooLarge := client.Message{RoutingKey: "q", Headers: client.Headers{"number": uint64(math.MaxInt64 + 1)}}
	testsupport.ExpectError(t, "a number above AMQP's range", p.Publish(deadline(t), tooLarge), client.ErrInvalid)
	declare(t, c, client.Queue{Name: "other", Arguments: client.Headers{"x-max-length": uint64(1)}},
		client.Binding{Exchange: "amq.headers", Queue: "other", Arguments: client.Headers{"number": uint(1)}})
}

func TestDialTakesHostAndPort(t *testing.T) {
	t.Parallel()
	f := startFake(t, confirmAll)
	address := f.listener.Addr().String()
	if got := dial(t, address, quick()).Status().Broker; got != address {
		t.Errorf("the client is at %q, want %q", got, address)
	}
	// The second part of a password with a comma must not pass for an address.
	if _, err := client.Dial(context.Background(), f.url()+",secret@"+address, quick()); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("Dial = %v, want an error without the password", err)
	}
}
