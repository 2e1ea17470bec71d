package client_test

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// endPauses makes the messages ready that are set aside.
func endPauses(t *testing.T, server *mirrormqtest.Server, queue string) {
	t.Helper()
	callAPI(t, server, http.MethodPost, "queues/%2F/"+url.PathEscape(queue)+"/delayed/release", `{"all": true}`)
}

// More messages than the prefetch can't be decoded, and their queue has no dead-letter exchange.
func TestUndecodableMessagesStayAndBlockNothing(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]client.ConsumerConfig{
		"defaults": {}, "a prefetch of 1": {Prefetch: 1}, "ThenDeadLetter": {OnFailure: client.ThenDeadLetter},
		"RetryPauses": {RetryPauses: []time.Duration{time.Millisecond}}, "exclusive": {Exclusive: true},
		"concurrent": {Concurrency: 8}, "another broker": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := mirrormqtest.Start(t, mirrormqtest.HTTP())
			c := dial(t, server.URL(), logged(t))
			if name == "another broker" {
				c.HideDelays()
			}
			declare(t, c, client.Queue{Name: "q", Type: client.QuorumQueue, DeliveryLimit: 1})
			bad := slices.Repeat([]string{"no number"}, 100)
			publish(t, c, "q", slices.Concat(bad, []string{"1"}, bad, []string{"2"})...)
			got := make(chan int, 2)
			stop := consume(t, c, "q", config, numbers(got))
			if sum := await(t, got, "the first number") + await(t, got, "the second number"); sum != 3 {
				t.Errorf("the handler's numbers add up to %d, want 1 and 2", sum)
			}
			testsupport.Must(t, stop())
			config.UntilEmpty = true
			testsupport.Must(t, c.Consume(deadline(t), "q", config, numbers(got)))
			endPauses(t, server, "q")
			if left := len(take(t, c, "q")); left != 200 {
				t.Errorf("BROKEN PROMISE: the queue holds %d messages, want the 200 that can't be decoded", left)
			}
		})
	}
}

func TestALostConsumerCostsNoMessageThatIsSetAside(t *testing.T) {
	t.Parallel()
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	c := dial(t, server.URL(), quick())
	declare(t, c, client.Queue{Name: "q", Type: client.QuorumQueue, DeliveryLimit: 1})
	publish(t, c, "q", slices.Repeat([]string{"no number"}, 20)...)
	for range 3 {
		between, through := newProxy(t, server.URL())
		worker := dial(t, through, logged(t))
		stop := consume(t, worker, "q", client.ConsumerConfig{}, numbers(nil))
		wait.For(t, "20 messages to be set aside", func() bool { return worker.Stats().Requeued >= 20 })
		between.Break()
		testsupport.Must(t, stop())
		wait.For(t, "the consumer to be lost", func() bool {
			q, err := c.Inspect(deadline(t), "q")
			return err == nil && q.Consumers == 0
		})
		endPauses(t, server, "q")
	}
	left := 0
	wait.For(t, "all 20 messages", func() bool {
		endPauses(t, server, "q")
		left += len(take(t, c, "q"))
		return left == 20
	})
}

func TestAMessageThatIsSetAsideHoldsItsKey(t *testing.T) {
	t.Parallel()
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	c := dial(t, server.URL(), logged(t))
	declare(t, c, client.Queue{Name: "q", Type: client.QuorumQueue, DeliveryLimit: 1, GroupHeader: "key"})
	p := producer(t, c, client.ProducerConfig{})
	for _, m := range []struct {
		key  any
		body string
	}{{17, "1"}, {17, "bad"}, {"17", "2"}, {18, "10"}, {[]byte("17"), "3"}, {18, "11"}} {
		testsupport.Must(t, p.Publish(deadline(t), client.Message{RoutingKey: "q", Headers: client.Headers{"key": m.key}, Body: []byte(m.body)}))
	}
	got := make(chan int, 6)
	stop := consume(t, c, "q", client.ConsumerConfig{}, numbers(got))
	handled := []int{await(t, got, "a number"), await(t, got, "a number"), await(t, got, "a number")}
	testsupport.Must(t, stop())
	if !slices.Equal(handled, []int{1, 10, 11}) {
		t.Errorf("BROKEN PROMISE: the handler got %v, want 1, 10 and 11", handled)
	}
	endPauses(t, server, "q")
	if left := bodies(take(t, c, "q")); left != "[bad 2 3]" {
		t.Errorf("the queue holds %s, want [bad 2 3]", left)
	}
}

func TestAnUndecodableMessageDiesOnlyIfItsDeadLetterHasARoute(t *testing.T) {
	t.Parallel()
	server := mirrormqtest.Start(t, mirrormqtest.HTTP())
	c := dial(t, server.URL(), logged(t))
	declare(t, c, client.Queue{Name: "dead"},
		client.Binding{Exchange: "amq.direct", Queue: "dead", RoutingKey: "own key"},
		client.Binding{Exchange: "amq.direct", Queue: "dead", RoutingKey: "copy"},
		client.Binding{Exchange: "amq.headers", Queue: "dead", Arguments: client.Headers{"kind": "order"}})
	p := producer(t, c, client.ProducerConfig{})
	for _, row := range []struct {
		queue   string
		to      client.DeadLetter
		headers client.Headers
		dies    bool
	}{
		{"no exchange", client.DeadLetter{Exchange: "missing"}, nil, false},
		{"no binding", client.DeadLetter{Exchange: "amq.fanout"}, nil, false},
		{"no queue", client.DeadLetter{RoutingKey: "missing"}, nil, false},
		{"another key", client.DeadLetter{Exchange: "amq.direct"}, nil, false},
		{"another header", client.DeadLetter{Exchange: "amq.headers"}, client.Headers{"kind": "bill"}, false},
		{"own key", client.DeadLetter{Exchange: "amq.direct"}, nil, true},
		{"a key in CC", client.DeadLetter{Exchange: "amq.direct"}, client.Headers{"CC": []any{"copy"}}, true},
		{"a header", client.DeadLetter{Exchange: "amq.headers"}, client.Headers{"kind": "order"}, true},
		{"large headers", client.DeadLetter{RoutingKey: "dead"}, client.Headers{"large": strings.Repeat("x", 129_500)}, true},
	} {
		arguments := client.Headers{"x-dead-letter-exchange": row.to.Exchange} // With the field DeadLetter, Declare would check the target.
		if row.to.RoutingKey != "" {
			arguments["x-dead-letter-routing-key"] = row.to.RoutingKey
		}
		declare(t, c, client.Queue{Name: row.queue, Arguments: arguments})
		testsupport.Must(t, p.Publish(deadline(t), client.Message{RoutingKey: row.queue, Headers: row.headers, Body: []byte(row.queue)}))
		testsupport.Must(t, c.Consume(deadline(t), row.queue, client.ConsumerConfig{UntilEmpty: true}, numbers(nil)))
		endPauses(t, server, row.queue)
		holder := row.queue
		if row.dies {
			holder = "dead"
		}
		if got := string(next(t, c, holder).Body); got != row.queue {
			t.Errorf("the queue %q holds %q, want %q", holder, got, row.queue)
		}
	}
}

func TestManyUndecodableMessagesTakeFewShortLinesOfTheLog(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	config := quick()
	config.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	c := dial(t, mirrormqtest.Start(t).URL(), config)
	deadLettered(t, c)
	publish(t, c, "work", append(slices.Repeat([]string{"no number"}, 100), "1")...)
	long := client.Decode(client.JSON, func(context.Context, int, *client.Delivery) error {
		return client.Reject(errors.New(strings.Repeat("long ", 10_000)))
	})
	testsupport.Must(t, c.Consume(deadline(t), "work", client.ConsumerConfig{UntilEmpty: true}, long))
	if text := log.String(); len(text) > 3000 || strings.Contains(text, "or dropped") || !strings.Contains(text, "total=1") {
		t.Errorf("the log has %d bytes, want a few short lines about dead letters: %.3000s", len(text), text)
	}
}
