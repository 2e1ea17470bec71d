package broker

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// Regression: a broker without a majority rejected correct passwords with 401, took 30 seconds to
// answer a declare, and reported that it was ready. A broker that started alone let clients wait
// for ever.
func TestABrokerWithoutAMajoritySaysSo(t *testing.T) {
	taken := make(map[string]string)
	address := func(name string) string {
		taken[name] = freeAddress(t, taken)
		return taken[name]
	}
	c := startCluster(t, 3, func(config *Config) {
		config.AMQP, config.HTTP = address(config.Name+" amqp"), address(config.Name+" http")
	})
	const missing = "b1 has no majority of the brokers: it can't reach b2, b3"
	get := func(user, path string) (code int, text string) {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+taken["b1 http"]+path, nil)
		must(t, err)
		request.SetBasicAuth(user, "guest")
		answer, err := http.DefaultClient.Do(request)
		if err != nil {
			return 0, err.Error()
		}
		defer answer.Body.Close()
		body, err := io.ReadAll(answer.Body)
		must(t, err)
		return answer.StatusCode, string(body)
	}
	expect := func(user, path string, want int, text string) {
		t.Helper()
		if code, got := get(user, path); code != want || text != "" && got != text {
			t.Errorf("%s as %s: %d %s, want %d %s", path, user, code, got, want, text)
		}
	}

	expect("nobody", "/readyz", 200, "ok\n")
	declaring, getting := openChannelRaw(t, taken["b1 amqp"]), openChannelRaw(t, taken["b1 amqp"])
	declaring.declare("q", durableQueue)
	c.stop("b2", "b3")
	declaring.send(1, &amqp.QueueDeclare{Queue: "new", Durable: true})
	getting.send(1, &amqp.BasicGet{Queue: "q"})
	for _, client := range []*rawClient{declaring, getting} {
		client.connectionError(541, "INTERNAL_ERROR - "+missing)
	}
	expect("nobody", "/readyz", 503, missing+"\n")
	c.stop("b1")

	type result struct {
		broker *Broker
		err    error
	}
	started, alone := make(chan result, 1), make(chan *Broker, 1)
	config := c.configs["b1"]
	config.OnCutOff = func(b *Broker) { alone <- b }
	go func() {
		b, err := Start(t.Context(), config)
		started <- result{b, err}
	}()
	c.eventually("b1 to say what it waits for", func() bool {
		code, text := get("nobody", "/readyz")
		return code == 503 && text == missing+"\n"
	})
	c.eventually("clients to be refused", func() bool {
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
	must(t, waiting.CheckProgress(t.Context()))
	expect("guest", "/api/cluster", 200, "")
	expect("nobody", "/api/cluster", 503, fmt.Sprintf(`{"error":"not_ready","reason":%q}`, missing))
	c.start("b2")
	r := <-started
	must(t, r.err)
	c.brokers["b1"] = r.broker
	openChannelRaw(t, taken["b1 amqp"])
}

// Regression: a broker that was stopped while waiting for the others warned of unfinished work in
// every group, although it never had clients.
func TestABrokerThatHadNoClientsLeavesNothingUndone(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	addresses := make(map[string]string)
	for _, name := range []string{"b1", "b2"} {
		addresses[name] = freeAddress(t, addresses)
	}
	var warnings bytes.Buffer
	_, err := Start(ctx, Config{
		Name: "b1", Data: t.TempDir(), AMQP: "127.0.0.1:0", HTTP: "-", Fsync: "never", Cluster: addresses, ClusterSecret: "the one of this test",
		Logger:   slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})),
		OnCutOff: func(*Broker) { stop() },
	})
	if err == nil {
		t.Fatal("Start succeeded without a majority")
	}
	if said := warnings.String(); strings.Count(said, "\n") != 1 || !strings.Contains(said, "clients are refused") {
		t.Errorf("want only the warning that clients are refused, got:\n%s", said)
	}
}
