package beside

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func streamArguments(more amqp091.Table) amqp091.Table {
	arguments := amqp091.Table{"x-queue-type": "stream"}
	maps.Copy(arguments, more)
	return arguments
}

func (a asked) declareStream(name string, more amqp091.Table) error {
	_, err := a.channel().QueueDeclare(name, true, false, false, false, streamArguments(more))
	return err
}

func TestDeclaringStreams(t *testing.T) {
	a := start(t)
	const of, foreign = "' for queue 's' in vhost '/'", " of queue type rabbit_stream_queue"
	for _, c := range []struct {
		name  string
		value any
		want  string
	}{
		{"x-message-ttl", 1, of + foreign}, {"x-expires", 1000, of + foreign}, {"x-dead-letter-exchange", "x", of + foreign},
		{"x-max-length", 1, of + foreign}, {"x-max-priority", 1, of + foreign}, {"x-overflow", "drop-head", of + foreign},
		{"x-single-active-consumer", true, of + foreign}, {"x-delivery-limit", 1, of + foreign}, {"x-queue-mode", "lazy", of + foreign},
		{"x-max-age", "7d", of + ": invalid_max_age"}, {"x-max-age", "0s", of + ": invalid_max_age"},
		{"x-max-age", int32(7), of + ": {unacceptable_type,signedint}"},
		{"x-max-length-bytes", -1, of + ": {value_negative,-1}"}, {"x-stream-max-segment-size-bytes", -1, of + ": {value_negative,-1}"},
		{"x-initial-cluster-size", 0, of + ": {value_zero,0}"}, {"x-queue-leader-locator", "here", of + ": invalid_queue_locator_arg"},
		{"x-stream-max-segment-size-bytes", int64(3_000_000_001), ""}, {"x-stream-filter-size-bytes", 15, ""}, {"x-stream-filter-size-bytes", 256, ""},
	} {
		want := c.name + c.want
		if c.want == "" {
			want = map[bool]string{true: "Invalid value for  ", false: "Exceeded max value for "}[c.name == "x-stream-filter-size-bytes"] + c.name
		}
		a.refused(406, want, func() error { return a.declareStream("s", amqp091.Table{c.name: c.value}) })
	}
	for want, q := range map[string]struct {
		name                           string
		durable, autoDelete, exclusive bool
	}{
		"invalid property 'non-durable" + of: {name: "s"}, "invalid property 'auto-delete" + of: {"s", true, true, false},
		"invalid property 'exclusive-owner" + of:                           {"s", true, false, true},
		"Cannot declare a server-named queue for type rabbit_stream_queue": {durable: true},
	} {
		a.refused(406, want, func() error {
			_, err := a.channel().QueueDeclare(q.name, q.durable, q.autoDelete, q.exclusive, false, streamArguments(nil))
			return err
		})
	}

	a.must(a.declareStream("s", amqp091.Table{"x-max-age": "7D", "x-stream-filter-size-bytes": 32}))
	a.must(a.declareStream("s", amqp091.Table{"x-max-age": "7D"}))
	a.refused(406, "inequivalent arg 'x-max-age"+of+": received '168h' but current is '7D'", func() error {
		return a.declareStream("s", amqp091.Table{"x-max-age": "168h"})
	})
	for _, name := range []string{"x-max-length-bytes", "x-stream-max-segment-size-bytes", "x-initial-cluster-size"} {
		a.refused(406, "inequivalent arg '"+name, func() error { return a.declareStream("s", amqp091.Table{"x-max-age": "7D", name: 5}) })
	}
	a.refused(406, "inequivalent arg 'x-queue-type", func() error { return a.declareStream("s", amqp091.Table{"x-queue-type": "quorum"}) })

	a.expect("PUT", "policies/%2f/p", `{"pattern":"s","definition":{"max-age":"7d"}}`, 400, "is not a valid max age")
	a.expect("PUT", "policies/%2f/p", `{"pattern":"s","definition":{"stream-filter-size-bytes":256}}`, 400, "256 is not a valid filter size")
	a.expect("PUT", "policies/%2f/ttl", `{"pattern":"s","priority":9,"definition":{"message-ttl":1}}`, 201, "")
	a.expect("PUT", "policies/%2f/p", `{"pattern":"s","apply-to":"streams","definition":{"max-age":"1Y"}}`, 201, "")
	a.become("GET", "queues/%2f/s", "", 200, `"effective_policy_definition":{"max-age":"1Y"}`)
	a.expect("PUT", "vhosts/%2f", `{"default_queue_type":"stream"}`, 204, "")
	_, err := a.channel().QueueDeclare("plain", true, false, false, false, nil)
	a.must(err)
	a.become("GET", "queues/%2f/plain", "", 200, `"type":"stream"`)
}

// appendTo publishes one chunk for each body. The body is also the filter value, unless it is "none".
func (a asked) appendTo(stream string, bodies ...string) {
	a.Helper()
	ch := a.channel()
	a.must(ch.Confirm(false))
	for _, body := range bodies {
		p := amqp091.Publishing{Body: []byte(body)}
		if body != "none" {
			p.Headers = amqp091.Table{"x-stream-filter-value": body}
		}
		confirm, err := ch.PublishWithDeferredConfirm("", stream, true, false, p)
		a.must(err)
		if !confirm.Wait() {
			a.Fatalf("%s was not confirmed", body)
		}
	}
}

func (a asked) subscribe(prefetch int, arguments amqp091.Table) (<-chan amqp091.Delivery, error) {
	ch := a.channel()
	a.must(ch.Qos(prefetch, 0, false))
	return ch.Consume("s", "", false, false, false, false, arguments)
}

// bodiesUntilEnd returns the bodies before "end". It nacks each message, which only gives credit.
func (a asked) bodiesUntilEnd(deliveries <-chan amqp091.Delivery) (bodies []string) {
	a.Helper()
	for {
		select {
		case d := <-deliveries:
			if _, has := d.Headers["x-stream-offset"].(int64); !has || d.Redelivered || d.RoutingKey != "s" {
				a.Fatalf("got %+v, want a first delivery with an offset and its routing key", d)
			} else if string(d.Body) == "end" {
				return bodies
			}
			bodies = append(bodies, string(d.Body))
			a.must(d.Nack(false, true))
		case <-time.After(wait.Patience):
			a.Fatalf("the end did not come after %q", bodies)
		}
	}
}

func TestReadingStreams(t *testing.T) {
	a := start(t)
	a.must(a.declareStream("s", nil))
	a.appendTo("s", "a", "none", "b")
	all := []string{"a", "none", "b", "new"}
	from := func(offset any) amqp091.Table { return amqp091.Table{"x-stream-offset": offset} }
	cases := []struct {
		arguments amqp091.Table
		want      []string
	}{
		{nil, all[3:]}, {from("next"), all[3:]}, {from("first"), all}, {from("last"), all[2:]}, {from(0), all}, {from(int64(1)), all[1:]},
		{from("1h"), all}, {from(time.Unix(1, 0)), all},
		{amqp091.Table{"x-stream-offset": 0, "x-stream-filter": "end"}, nil},
		{amqp091.Table{"x-stream-offset": 0, "x-stream-filter": []any{"b", "end"}, "x-stream-match-unfiltered": true}, all[1:3]},
	}
	var deliveries []<-chan amqp091.Delivery
	for _, c := range cases {
		d, err := a.subscribe(1, c.arguments)
		a.must(err)
		deliveries = append(deliveries, d)
	}
	a.appendTo("s", "new", "end")
	for i, c := range cases {
		if got := a.bodiesUntilEnd(deliveries[i]); !slices.Equal(got, c.want) {
			t.Errorf("with %v: got %q, want %q", c.arguments, got, c.want)
		}
	}
	a.become("GET", "queues/%2f/s", "", 200, `"messages":5`)
}

func TestWhatAStreamRefuses(t *testing.T) {
	a := start(t)
	a.must(a.declareStream("s", nil))
	const stream = "queue 's' in vhost '/'"
	consume := func(prefetch int, arguments amqp091.Table) func() error {
		return func() error { _, err := a.subscribe(prefetch, arguments); return err }
	}
	a.refused(406, "consumer prefetch count is not set for stream "+stream, consume(0, nil))
	a.refused(406, "invalid arg 'x-priority' for "+stream+" of queue type rabbit_stream_queue", consume(1, amqp091.Table{"x-priority": 1}))
	a.refused(406, fmt.Sprintf(`invalid arg 'x-stream-offset' for %s: {invalid_stream_offset_arg,{longstr,<<"1x">>}}`, stream),
		consume(1, amqp091.Table{"x-stream-offset": "1x"}))
	for want, try := range map[string]func(*amqp091.Channel) error{
		"automatic acknowledgement not supported by stream " + stream: func(ch *amqp091.Channel) error {
			a.must(ch.Qos(1, 0, false))
			_, err := ch.Consume("s", "", true, false, false, false, nil)
			return err
		},
		stream + " does not support global qos": func(ch *amqp091.Channel) error {
			a.must(ch.Qos(1, 0, false))
			a.must(ch.Qos(1, 0, true))
			_, err := ch.Consume("s", "", false, false, false, false, nil)
			return err
		},
		"basic.get not supported by stream queues " + stream:   func(ch *amqp091.Channel) error { _, _, err := ch.Get("s", false); return err },
		"queue.purge not supported by stream queues " + stream: func(ch *amqp091.Channel) error { _, err := ch.QueuePurge("s", false); return err },
	} {
		a.refused(540, want, func() error { return try(a.channel()) })
	}
	if !*onRabbitMQ { // RabbitMQ's API fails with an internal error.
		a.expect("POST", "queues/%2f/s/get", `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`, 400, "not supported by stream")
		a.expect("DELETE", "queues/%2f/s/contents", "", 400, "not supported by stream")
	}

	deliveries, err := a.subscribe(1, nil)
	a.must(err)
	a.expect("DELETE", "queues/%2f/s", "", 204, "")
	select {
	case <-deliveries:
	case <-time.After(wait.Patience):
		t.Error("the consumer outlived its stream, want a cancel")
	}
}
