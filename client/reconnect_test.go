package client_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// Connections break while messages flow, and confirms and acks get lost. No caller sees an error,
// and every message is handled.
func TestProducersAndConsumersOutliveTheirConnections(t *testing.T) {
	parallel(t)
	cutter, url := newProxy(t, start(t))
	c := dial(t, url, quick())
	declare(t, c, client.Queue{Name: "q"}, client.Queue{Name: "kept"})
	const n = 2000
	p := producer(t, c, client.ProducerConfig{Window: 50})
	var mu sync.Mutex
	seen := map[string]bool{}
	all := make(chan struct{})
	stop := consume(t, c, "q", client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		mu.Lock()
		defer mu.Unlock()
		if body := string(d.Body); !seen[body] {
			seen[body] = true
			if len(seen) == n {
				close(all)
			}
		}
		return nil
	})
	for i := range n {
		for _, queue := range []string{"q", "kept"} {
			if _, err := p.PublishAsync(deadline(t), client.Message{RoutingKey: queue, Body: fmt.Append(nil, i)}); err != nil {
				t.Fatal(err)
			}
		}
		if i%250 == 100 {
			cutter.Set(proxy.Drops, proxy.Drops)
			time.AfterFunc(2*time.Millisecond, cutter.Cut)
		}
	}
	if err := p.Flush(deadline(t)); err != nil {
		t.Fatal(err)
	}
	awaitConfirmed(t, all)
	if err := stop(); err != nil {
		t.Error(err)
	}
	s := c.Stats()
	if s.Confirmed != 2*n || s.Reconnects < 8 {
		t.Errorf("the stats are %+v, want all messages confirmed and at least 8 reconnects", s)
	}
	t.Logf("%+v", s)
	// The queue without consumers holds each message once, in order. (The order can't be checked on the
	// consumed queue, because a redelivery arrives after later messages.)
	kept := once(take(t, c, "kept"))
	for i, d := range kept {
		if string(d.Body) != fmt.Sprint(i) {
			t.Fatalf("BROKEN PROMISE: the next message in the queue is %s, want %d", d.Body, i)
		}
	}
	if len(kept) != n {
		t.Errorf("BROKEN PROMISE: the queue holds %d messages, want %d", len(kept), n)
	}
}

func TestReconnectRepeatsDeclarations(t *testing.T) {
	parallel(t)
	cutter, url := newProxy(t, start(t))
	c := dial(t, url, logged(t))
	exclusive := client.Queue{Name: client.UniqueName("mine-"), Exclusive: true, Transient: true}
	declare(t, c, exclusive,
		client.Exchange{Name: "events", Kind: "topic", Transient: true, AutoDelete: true},
		client.Binding{Exchange: "events", Queue: exclusive.Name, RoutingKey: "a.*"},
		client.Queue{Name: "gone"})
	if err := c.Delete(deadline(t), client.Queue{Name: "gone"}, client.Queue{Name: "never there"}); err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 10)
	stop := consume(t, c, exclusive.Name, client.ConsumerConfig{}, func(_ context.Context, d *client.Delivery) error {
		got <- string(d.Body)
		return nil
	})
	p := producer(t, c, client.ProducerConfig{})
	states := c.Watch()
	for i := range 4 {
		if err := p.Publish(deadline(t), client.Message{Exchange: "events", RoutingKey: "a.b", Body: fmt.Append(nil, i)}); err != nil {
			t.Error(err)
		}
		if body := await(t, got, "a message"); body != fmt.Sprint(i) {
			t.Errorf("BROKEN PROMISE: received message %s, want %d", body, i)
		}
		cutter.Cut()
		// Wait for the reconnect. A message sent earlier would be deleted along with the exclusive queue
		// of the old connection.
		for s := range states {
			if s.Role == client.Consuming && s.State == client.Connected {
				break
			}
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	var missing *client.BrokerError
	if _, err := c.Inspect(deadline(t), "gone"); !errors.As(err, &missing) || missing.Code != 404 {
		t.Errorf("Inspect of the deleted queue = %v, want 404", err)
	}
}

func TestClientFailsOverToAnotherBroker(t *testing.T) {
	parallel(t)
	a, b := startFake(t, confirmAll), startFake(t, confirmAll)
	c := dial(t, "amqp://127.0.0.1:1,"+a.url()+", "+b.url(), logged(t))
	states := c.Watch()
	p := producer(t, c, client.ProducerConfig{})
	if err := p.Publish(deadline(t), client.Message{}); err != nil {
		t.Fatal(err)
	}
	a.stop()
	if err := p.Publish(deadline(t), client.Message{}); err != nil {
		t.Fatal(err)
	}
	// The client loses its publishing and consuming connections, and reopens both to broker b.
	connected := map[client.Role]bool{}
	for s := range states {
		if s.State == client.Connected && strings.Contains(b.url(), s.Broker) {
			connected[s.Role] = true
		}
		if len(connected) == 2 {
			break
		}
	}
}

// confirmAll makes a fake broker confirm every publish.
func confirmAll(ch *fakeChannel, p published) { ch.ack(p.tag) }

// A broker advertises the other brokers of its cluster, so the client needs only one URL.
func TestAClientLearnsOfOtherBrokers(t *testing.T) {
	parallel(t)
	a, b := startFake(t, confirmAll), startFake(t, confirmAll)
	a.properties["cluster_nodes"] = []any{"amqp://" + a.listener.Addr().String(), "amqp://" + b.listener.Addr().String()}
	c := dial(t, a.url(), logged(t))
	p := producer(t, c, client.ProducerConfig{})
	a.stop()
	if err := p.Publish(deadline(t), client.Message{}); err != nil {
		t.Fatal(err)
	}
}

func TestDialSaysWhatIsWrong(t *testing.T) {
	parallel(t)
	url := start(t)
	for _, test := range []struct {
		urls string
		code int // the broker's reply code
		want string
	}{
		{"amqp://127.0.0.1:1,amqp://127.0.0.1:2", 0, "127.0.0.1:2"},
		{strings.Replace(url, "guest:guest", "guest:wrong", 1), 403, `as "guest"`},
		{strings.TrimSuffix(url, "/") + "/nowhere", 530, `vhost "nowhere"`},
		{"http://127.0.0.1", 0, "amqp://user:password@host:5672/vhost"},
		{"", 0, "URL"},
		{"amqp://user:sec%zzret@127.0.0.1", 0, "URL"},
	} {
		_, err := client.Dial(deadline(t), test.urls, quick())
		if err == nil {
			t.Errorf("Dial(%s) succeeded, want an error", test.urls)
			continue
		}
		var refused *client.BrokerError
		if errors.As(err, &refused) && refused.Server && refused.Code != test.code {
			t.Errorf("Dial(%s) failed with reply code %d, want %d", test.urls, refused.Code, test.code)
		}
		if !strings.Contains(err.Error(), test.want) || strings.Contains(err.Error(), "ret@") {
			t.Errorf("Dial(%s) = %v, want %q and no password", test.urls, err, test.want)
		}
	}
	if _, err := client.Dial(deadline(t), url, client.Config{MinBackoff: 2, MaxBackoff: 1}); err == nil {
		t.Error("a MinBackoff above MaxBackoff was accepted")
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := client.Dial(ended, url, quick()); !errors.Is(err, context.Canceled) {
		t.Errorf("Dial with a cancelled context = %v, want context.Canceled", err)
	}
}
