package clusters

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Regression: a broker without a majority rejected correct passwords with 401, took 30 seconds to
// answer a declare, and reported that it was ready. Also, a broker that started while the others were
// down let clients wait forever.
func TestBrokerReportsMissingMajority(t *testing.T) {
	t.Parallel()
	taken := make(map[string]string)
	address := func(name string) string {
		taken[name] = bt.FreeAddress(t)
		return taken[name]
	}
	c := bt.StartCluster(t, 3, func(config *broker.Config) {
		config.AMQP, config.HTTP = address(config.Name+" amqp"), address(config.Name+" http")
		bt.KeepingClients(config) // Otherwise the broker would send them away before their requests fail.
	})
	const missing = "b1 has no majority of the brokers: it can't reach b2, b3"
	get := func(user, path string) (code int, text string) {
		return bt.Fetch(t, user+":guest", "GET", "http://"+taken["b1 http"]+path, "")
	}
	expect := func(user, path string, want int, text string) {
		t.Helper()
		if code, got := get(user, path); code != want || (text != "" && got != text) {
			t.Errorf("GET %s as user %s answered %d %s, want %d %s", path, user, code, got, want, text)
		}
	}

	expect("nobody", "/readyz", 200, "ok\n")
	declaring, getting := bt.OpenChannelRaw(t, taken["b1 amqp"]), bt.OpenChannelRaw(t, taken["b1 amqp"])
	declaring.Declare("q", bt.DurableQueue)
	c.Stop("b2", "b3")
	declaring.Send(1, &amqp.QueueDeclare{Queue: "new", Durable: true})
	getting.Send(1, &amqp.BasicGet{Queue: "q"})
	for _, client := range []*bt.Raw{declaring, getting} {
		client.ExpectConnectionError(541, "INTERNAL_ERROR - "+missing)
	}
	expect("nobody", "/readyz", 503, missing+"\n")
	c.Stop("b1")

	type result struct {
		broker *broker.Broker
		err    error
	}
	started, alone := make(chan result, 1), make(chan *broker.Broker, 1)
	config := c.Configs["b1"]
	config.OnCutOff = func(b *broker.Broker) { alone <- b }
	go func() {
		b, err := broker.Start(t.Context(), config)
		started <- result{b, err}
	}()
	c.Eventually("b1 to report the missing majority", func() bool {
		code, text := get("nobody", "/readyz")
		return code == 503 && text == missing+"\n"
	})
	c.Eventually("clients to be refused", func() bool {
		conn, err := net.Dial("tcp", taken["b1 amqp"])
		if err == nil {
			conn.Close()
		}
		return err != nil
	})
	waiting := <-alone
	if condition := waiting.Condition(); condition != "clients have to wait: "+missing {
		t.Errorf("Condition is %q, want it to name the missing brokers", condition)
	}
	bt.Must(t, waiting.CheckProgress(t.Context()))
	expect("guest", "/api/cluster", 200, "")
	expect("nobody", "/api/cluster", 503, fmt.Sprintf(`{"error":"not_ready","reason":%q,"kind":"no_majority"}`, missing))
	c.Start("b2")
	r := <-started
	bt.Must(t, r.err)
	c.Brokers["b1"] = r.broker
	bt.OpenChannelRaw(t, taken["b1 amqp"])
}

func TestAnswersWithoutAMajorityHaveItsKind(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	b := c.Brokers["b1"]
	for _, queue := range []string{"own", "other"} {
		bt.NewClient(t, b).Declare(queue, nil)
	}
	c.Transfer(bt.GroupOf(t, b, "other"), "b2")
	c.Transfer(bt.GroupOf(t, b, "own"), "b1")
	c.Stop("b2", "b3")
	c.Eventually("b1 to miss the majority", func() bool {
		_, text := bt.Try(t, b, bt.Guest, "GET", "health/checks/is-in-service", "")
		return strings.Contains(text, `"kind":"no_majority"`)
	})
	var requests sync.WaitGroup // Each request waits for seconds.
	for _, r := range []struct{ method, path, body string }{
		{"PUT", "queues/%2f/new", `{}`},
		{"POST", "queues/%2f/own/get", `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`},
		{"DELETE", "queues/%2f/own/contents", ``},
		{"POST", "exchanges/%2f/amq.default/publish", `{"properties":{},"routing_key":"own","payload":"x","payload_encoding":"string"}`},
		{"GET", "queues/%2f/other/messages", ``},
	} {
		requests.Go(func() {
			if code, text := bt.Try(t, b, bt.Guest, r.method, r.path, r.body); code != 503 || !strings.Contains(text, `"kind":"no_majority"`) {
				t.Errorf("%s %s answered %d %s, want 503 with the kind no_majority", r.method, r.path, code, text)
			}
		})
	}
	requests.Wait()
	c.Eventually("the former leader to refuse browsing", func() bool {
		_, text := bt.Try(t, b, bt.Guest, "GET", "queues/%2f/own/messages", "")
		return strings.Contains(text, `"kind":"no_majority"`)
	})
}

// Regression: a broker that was stopped while waiting for the others warned of unfinished work in
// every group, although the broker had never served a client.
func TestAbortedStartDoesNotWarnOfUnfinishedWork(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	addresses := make(map[string]string)
	for _, name := range []string{"b1", "b2"} {
		addresses[name] = bt.FreeAddress(t)
	}
	var warnings bytes.Buffer
	_, err := broker.Start(ctx, broker.Config{
		Name: "b1", Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Fsync: "never", Cluster: addresses, ClusterSecret: "the one of this test",
		Logger:   slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
		OnCutOff: func(*broker.Broker) { stop() },
	})
	if err == nil {
		t.Fatal("Start succeeded without a majority")
	}
	// On a loaded machine, the broker also logs warnings about pauses of its process.
	if said := warnings.String(); strings.Count(said, "\n") != 1+strings.Count(said, " was paused") || !strings.Contains(said, "clients are refused") {
		t.Errorf("want only the warning that clients are refused, got:\n%s", said)
	}
}

// Regression: the publish was confirmed, although the other brokers could have declared its queue.
func TestAPartitionedBrokerDoesNotConfirmThatAMessageHasNoQueue(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3, bt.KeepingClients)
	confirming, committing := bt.NewClient(t, c.Brokers["b1"]), bt.NewClient(t, c.Brokers["b1"])
	bt.Must(t, confirming.Confirm(false))
	bt.Must(t, committing.Tx())
	confirmed := func() bool {
		confirmation, err := confirming.PublishWithDeferredConfirm("", "unknown", false, false, amqp091.Publishing{})
		bt.Must(t, err)
		return confirmation.Wait()
	}
	if !confirmed() {
		t.Error("with a majority, an unroutable publish got a nack, want an ack")
	}
	c.Stop("b2", "b3")
	c.Eventually("an unroutable publish to get a nack", func() bool { return !confirmed() })
	committing.Send("", "unknown", amqp091.Publishing{})
	if err := committing.TxCommit(); err == nil {
		t.Error("a transaction with an unroutable publish was committed without a majority, want an error")
	}
}

// Regression: a declare got 404 if another client declared and deleted the queue meanwhile.
func TestADeclareThatRacesWithDeletesSucceeds(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	var clients sync.WaitGroup
	for i := range 9 {
		client := bt.NewClient(t, c.Brokers[c.Names[i%3]])
		clients.Go(func() {
			for range bt.Size(60, 10) {
				_, err := client.QueueDeclare("q", true, false, false, false, nil)
				if err == nil {
					_, err = client.QueueDelete("q", false, false, false)
				}
				if err != nil {
					t.Errorf("got %v, want every declare and delete to succeed", err)
					return
				}
			}
		})
	}
	clients.Wait()
}
