package topology

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// These tests follow the READMEs of RabbitMQ 3.10's plugins, and the page "Local Random Exchange" of
// RabbitMQ 4.2.

// bindAll takes words of the form QUEUE:KEY. It declares the queues that are missing, and binds them.
func (d *driver) bindAll(exchange, bindings string) {
	d.t.Helper()
	for _, word := range strings.Fields(bindings) {
		name, key, _ := strings.Cut(word, ":")
		if d.state.Queue("/", name) == nil {
			d.queue(name)
		}
		if r := d.do(d.bind(Binding{Vhost: "/", Source: exchange, Destination: name, RoutingKey: key})); r.Code != OK {
			d.t.Fatalf("binding %s returned %+v, want OK", word, r)
		}
	}
}

// routeMessage returns the names of a message's queues with spaces between them, and whether the route varies.
func (d *driver) routeMessage(exchange string, m Message) (string, bool) {
	d.t.Helper()
	queues, varies, err := d.state.RouteMessage("/", []byte(exchange), m, nil)
	if err != nil {
		d.t.Fatal(err)
	}
	var names []string
	for _, q := range queues {
		names = append(names, q.Name)
	}
	return strings.Join(names, " "), varies
}

// spread returns the queue of each of n messages, which differ in their key and their chance.
func (d *driver) spread(exchange string, n int, isLocal func(*Queue) bool) (queues []string) {
	for i := range n {
		name, _ := d.routeMessage(exchange, Message{Key: strconv.AppendInt(nil, int64(i), 10), Chance: uint64(i), IsLocal: isLocal})
		queues = append(queues, name)
	}
	return queues
}

func TestEachMessageTakesOneBinding(t *testing.T) {
	for _, c := range []struct {
		kind, bindings, local string
		percent               map[string]float64
	}{
		{ConsistentHashKind, "a:1 b:3 c:6", "", map[string]float64{"a": 10, "b": 30, "c": 60}},
		{ConsistentHashKind, "a:1 a:3 a:2 b:1", "", map[string]float64{"a": 75, "b": 25}},
		{ModulusHashKind, "a: b:x b:y c:7", "", map[string]float64{"a": 25, "b": 50, "c": 25}},
		{RandomKind, "a: b:x b:y c:7", "", map[string]float64{"a": 25, "b": 50, "c": 25}},
		{LocalRandomKind, "a: b: c: d:", "bd", map[string]float64{"b": 50, "d": 50}},
		{LocalRandomKind, "a: b:", "", map[string]float64{"a": 50, "b": 50}},
		{RandomKind, "", "", map[string]float64{"": 100}},
	} {
		d := newDriver(t)
		d.exchange("x", c.kind, nil)
		d.bindAll("x", c.bindings)
		got := make(map[string]float64)
		for _, name := range d.spread("x", 10000, func(q *Queue) bool { return strings.Contains(c.local, q.Name) }) {
			got[name] += 0.01
		}
		for name, percent := range got {
			if want := c.percent[name]; want == 0 || math.Abs(percent-want) > 2 {
				t.Errorf("%s with the bindings %q sends %.1f%% to %q, want %v%%", c.kind, c.bindings, percent, name, want)
			}
		}
		_, varies := d.routeMessage("x", Message{})
		if want := strings.HasSuffix(c.kind, "random") && c.bindings != ""; varies != want {
			t.Errorf("%s with the bindings %q reports varies = %v, want %v", c.kind, c.bindings, varies, want)
		}
	}
}

// Brokers of different releases must agree on a key's queue, so never change the wanted results.
func TestAKeyKeepsItsQueueForever(t *testing.T) {
	for kind, want := range map[string]string{ConsistentHashKind: "babbacacbbbaacbbbbbacabb", ModulusHashKind: "bcbacbbbacabbbcbabcbaccb"} {
		for _, bindings := range []string{"a:1 b:2 c:1", "c:1 a:1 b:2"} {
			d := newDriver(t)
			d.exchange("x", kind, nil)
			d.bindAll("x", bindings)
			check := func(when string) {
				if got := strings.Join(d.spread("x", 24, nil), ""); got != want {
					t.Errorf("%s with the bindings %q chooses %s %s, want %s", kind, bindings, got, when, want)
				}
			}
			check("at first")
			d.do(appendRelocateQueue(nil, d.state.Queue("/", "a").ID, Home{Group: 1}, Home{Group: 2}))
			check("after a relocation")
			d.restart()
			check("after a restart")
		}
	}
}

func TestOnlyTheKeysOfAChangedQueueChangeTheirQueue(t *testing.T) {
	d := newDriver(t)
	d.exchange("x", ConsistentHashKind, nil)
	d.bindAll("x", "a:1 b:2 d:1")
	before := d.spread("x", 1000, nil)
	d.bindAll("x", "c:1 c:2")
	d.do(d.unbind(Binding{Vhost: "/", Source: "x", Destination: "c", RoutingKey: "2"})) // See rabbitmq/rabbitmq-server#9641.
	after := d.spread("x", 1000, nil)
	for key, now := range after {
		if now != before[key] && now != "c" {
			t.Fatalf("key %d changed from %s to %q, want only changes to the new queue c", key, before[key], now)
		}
	}
	if !slices.Contains(after, "c") {
		t.Error("the queue c gets no key, want a share for its remaining binding")
	}
	d.do(AppendDeleteQueue(nil, "/", "c", 0))
	if !slices.Equal(d.spread("x", 1000, nil), before) {
		t.Error("after c was deleted, some keys have other queues than before c was bound; want the same queues")
	}
}

func TestAHeaderOrAPropertyReplacesTheKey(t *testing.T) {
	header := func(v any) Message { return Message{Headers: func() amqp.Table { return amqp.Table{"h": v} }} }
	property := func(p amqp.Properties) Message { return Message{Properties: p.Append(nil)} }
	for name, c := range map[string]struct {
		argument, value string
		message         func(n int) Message
	}{
		"text":           {"hash-header", "h", func(n int) Message { return header(strconv.Itoa(n)) }},
		"bytes":          {"hash-header", "h", func(n int) Message { return header([]byte(strconv.Itoa(n))) }},
		"integer":        {"x-hash-on", "h", func(n int) Message { return header(int16(n)) }},
		"message_id":     {"hash-property", "message_id", func(n int) Message { return property(amqp.Properties{MessageID: strconv.Itoa(n)}) }},
		"correlation_id": {"hash-property", "correlation_id", func(n int) Message { return property(amqp.Properties{CorrelationID: strconv.Itoa(n)}) }},
		"timestamp":      {"hash-property", "timestamp", func(n int) Message { return property(amqp.Properties{Timestamp: time.Unix(int64(n), 0)}) }},
	} {
		d := newDriver(t)
		d.exchange("by-key", ConsistentHashKind, nil)
		d.exchange("x", ConsistentHashKind, amqp.Table{c.argument: c.value})
		d.bindAll("by-key", "a:1 b:1 c:1")
		d.bindAll("x", "a:1 b:1 c:1")
		for n := range 30 {
			key, m := fmt.Sprint(n), c.message(n)
			if n == 0 {
				key, m = "", Message{Key: []byte("ignored")}
			}
			want, _ := d.routeMessage("by-key", Message{Key: []byte(key)})
			if got, varies := d.routeMessage("x", m); got != want || !varies {
				t.Errorf("%s: the value %q goes to %q, and varies is %v; want %q and true", name, key, got, varies, want)
			}
		}
	}
}
