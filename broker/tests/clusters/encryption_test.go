package clusters

import (
	"context"
	"maps"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

// recordRoutes puts a recording proxy in front of each broker's backbone address, and returns a function that
// reads them all. Call it before the brokers start.
func recordRoutes(c *bt.Cluster) (recordings func() []proxy.Recording) {
	listens, dialed := c.Configs["b1"].Cluster, map[string]string{}
	var proxies []*proxy.Proxy
	for name, address := range listens {
		p := proxy.Start(c.T, address)
		p.Record()
		proxies, dialed[name] = append(proxies, p), p.Address()
	}
	for name, config := range c.Configs {
		config.Backbone, config.Cluster = listens[name], maps.Clone(dialed)
		c.Configs[name] = config
	}
	return func() (all []proxy.Recording) {
		for _, p := range proxies {
			all = append(all, p.Recordings()...)
		}
		return all
	}
}

// publishAt stores a message in the replicated queue "orders" through a broker.
func publishAt(t *testing.T, b *broker.Broker, body string) {
	t.Helper()
	bt.Request(t, b, bt.Guest, http.MethodPut, "queues/%2F/orders", `{"durable":true}`, http.StatusCreated, http.StatusNoContent)
	message := `{"routing_key":"orders","properties":{},"payload_encoding":"string","payload":"` + body + `"}`
	if answer := bt.Request(t, b, bt.Guest, http.MethodPost, "exchanges/%2F/amq.default/publish", message, http.StatusOK); !strings.Contains(answer, "true") {
		t.Fatalf("the publish returned %s, want it routed", answer)
	}
}

func TestACaptureBetweenBrokersShowsNothingAndAdmitsNobody(t *testing.T) {
	t.Parallel()
	const body, password = "a private body", "the-shovels-password"
	c := bt.NewCluster(t, 3)
	recordings := recordRoutes(c)
	c.SetUpFormed()
	shovel := `{"value":{"src-uri":"amqp://","src-queue":"in","dest-queue":"out","dest-uri":"amqp://shop:` + password + `@` + bt.FreeAddress(t) + `"}}`
	bt.Request(t, c.Brokers["b1"], bt.Guest, http.MethodPut, "parameters/shovel/%2F/s", shovel, http.StatusCreated)
	c.Stop("b2")
	c.Start("b2")
	c.Join("b4")
	for _, b := range c.Brokers {
		publishAt(t, b, body)
	}

	captured := 0
	all := recordings()
	for _, r := range all {
		captured += len(r.Sent) + len(r.Received)
		for _, text := range []string{body, password, `"pass"`, "INFO {"} {
			if r.Shows(text) {
				t.Errorf("a connection to %s shows %q, want it encrypted", r.Target, text)
			}
		}
	}
	if captured < 10_000 {
		t.Fatalf("the capture has %d bytes, want the brokers' traffic", captured)
	}
	if t.Failed() {
		return
	}
	for _, r := range all {
		if len(r.Sent) == 0 {
			continue
		}
		// A server that admits a caller also sends its INFO, which alone is longer than the margin.
		const handshake, margin = 700, 200
		if answer := r.Replay(t).Received; len(answer) > handshake+margin {
			t.Errorf("%s answers a replay with %d bytes, want only its part of a handshake", r.Target, len(answer))
		}
	}
}

func TestTheSecretChangesBrokerByBroker(t *testing.T) {
	t.Parallel()
	const next = "the next secret of this test"
	c := bt.NewCluster(t, 3)
	recordings := recordRoutes(c)
	c.SetUpFormed()
	outsider := c.Configs["b1"]
	for _, b := range c.Brokers {
		bt.Must(t, b.Reload(broker.Config{ClusterSecret: next}))
	}
	for _, name := range c.Names {
		c.Stop(name)
		config := c.Configs[name]
		config.ClusterSecret = next
		c.Configs[name] = config
		c.Start(name)
		for _, other := range c.Names {
			c.Eventually(name+" and "+other+" to reach each other", func() bool { return other == name || (c.Reaches(name, other) && c.Reaches(other, name)) })
			publishAt(t, c.Brokers[other], "a private body")
		}
	}
	for _, r := range recordings() {
		if r.Shows("a private body") || r.Shows(`"pass"`) {
			t.Fatalf("a connection to %s is plain text, want it encrypted", r.Target)
		}
	}

	outsider.Name, outsider.Data, outsider.Backbone = "b4", t.TempDir(), bt.FreeAddress(t)
	outsider.Join, outsider.Cluster = []string{outsider.Cluster["b1"]}, nil
	if _, err := broker.Start(t.Context(), outsider); err == nil || !strings.Contains(err.Error(), "different secret") {
		t.Errorf("a join with the former secret returned %v, want a refusal that names the secret", err)
	}
}

func TestAShortSecretFoundsNoClusterBeyondLoopback(t *testing.T) {
	t.Parallel()
	toWildcard := func(c *broker.Config) {
		_, port, _ := net.SplitHostPort(c.Cluster[c.Name])
		c.Backbone = ":" + port
	}
	for _, brokers := range []int{1, 2} {
		c := bt.NewCluster(t, brokers, toWildcard)
		ctx, cancel := context.WithCancel(t.Context())
		results := make(chan error)
		for _, config := range c.Configs {
			go func() {
				b, err := broker.Start(ctx, config)
				if err == nil {
					_ = b.Stop(ctx)
				}
				results <- err
			}()
		}
		if err := <-results; err == nil || !strings.Contains(err.Error(), "a new cluster needs 16") {
			t.Errorf("with %d brokers, the first start returned %v, want an error about the secret's length", brokers, err)
		}
		cancel() // The other founder may wait for the first.
		for range brokers - 1 {
			<-results
		}
	}

	existing := bt.StartFormedCluster(t, 2)
	existing.Stop("b1")
	config := existing.Configs["b1"]
	toWildcard(&config)
	existing.Configs["b1"] = config
	existing.Start("b1")
}
