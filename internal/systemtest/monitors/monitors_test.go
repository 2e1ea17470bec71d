package monitors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/peer"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// subject is one of the two brokers.
type subject struct {
	*launch.Broker
	metrics string // the URL of the port for Prometheus
	node    string
}

// view maps each thing that a monitor sees to its value.
type view map[string]string

func TestMonitorsSeeTheSameAtBothBrokers(t *testing.T) {
	systemtest.Suite(t)
	rabbit := peer.RabbitMQ(t)
	if peer.Major() != "4" {
		testsupport.Impossible(t, "the list of differences is for RabbitMQ 4")
	}
	theirs, ours := start(t, rabbit), start(t, launch.MirrorMQ{Binary: systemtest.Binary(t)})
	for _, part := range []struct {
		name string
		look func(*testing.T, *subject) view
	}{
		{"series", seriesOf}, {"counts", countsOf}, {"http", answersOf}, {"nagios", verdictsOf}, {"telegraf", pointsOf},
	} {
		t.Run(part.name, func(t *testing.T) {
			known := readDifferences(t, part.name)
			// RabbitMQ collects its figures in the background, so the first looks may differ.
			wait.Until(t, "the same view", func() error { return compare(part.look(t, theirs), part.look(t, ours), known) })
		})
	}
}

// readDifferences returns the patterns of one section of the file "differences".
func readDifferences(t *testing.T, section string) (patterns []string) {
	text, err := os.ReadFile("differences")
	testsupport.Must(t, err)
	for line := range strings.Lines(string(text)) {
		if first, pattern, _ := strings.Cut(strings.TrimSpace(line), " "); first == section {
			patterns = append(patterns, strings.TrimSpace(pattern))
		}
	}
	return patterns
}

// compare demands that ours has all of theirs, except for the known patterns. It also demands that each pattern is needed.
func compare(theirs, ours view, known []string) error {
	if len(theirs) == 0 {
		return errors.New("the monitor sees nothing at RabbitMQ")
	}
	var errs []error
	used := map[string]bool{}
	plain := strings.NewReplacer("/", "|") // The * of path.Match stops at a slash.
	for _, key := range slices.Sorted(maps.Keys(theirs)) {
		got, has := ours[key]
		if has && got == theirs[key] {
			continue
		}
		i := slices.IndexFunc(known, func(pattern string) bool {
			matches, _ := path.Match(plain.Replace(pattern), plain.Replace(key))
			return matches
		})
		switch {
		case i >= 0:
			used[known[i]] = true
		case has:
			errs = append(errs, fmt.Errorf("%s: got %q, want %q", key, got, theirs[key]))
		default:
			errs = append(errs, fmt.Errorf("%s: missing, want %q", key, theirs[key]))
		}
	}
	for _, pattern := range known {
		if !used[pattern] {
			errs = append(errs, fmt.Errorf("%s: no such difference: remove it from the list", pattern))
		}
	}
	return errors.Join(errs...)
}

const settings = `collect_statistics_interval = 500
message_interceptors.incoming.set_header_timestamp.overwrite = false
message_interceptors.incoming.set_header_routing_node.overwrite = true
prometheus.tcp.ip = 127.0.0.1
prometheus.tcp.port = `

// start starts a broker with clients that stay connected.
func start(t *testing.T, program launch.Program) *subject {
	free, err := freeport.Addresses(1)
	testsupport.Must(t, err)
	_, port, _ := net.SplitHostPort(free[0])
	config := launch.Config{
		Dir: t.TempDir(), HTTP: true, Settings: settings + port + "\n",
		Plugins: []string{"rabbitmq_shovel_management", "rabbitmq_shovel_prometheus", "rabbitmq_federation_management", "rabbitmq_federation_prometheus"},
	}
	if _, isOurs := program.(launch.MirrorMQ); isOurs {
		dir := t.TempDir()
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, "rabbitmq.conf"), []byte(config.Settings), 0o600))
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, "enabled_plugins"), []byte("["+strings.Join(config.Plugins, ",")+"]."), 0o600))
		config.Args = []string{"--rabbitmq-config", dir}
	} else { // Nagios's checks know no other name.
		config.Enter = func() []string { return []string{"env", "RABBITMQ_NODENAME=rabbit@localhost"} }
	}
	b := systemtest.Start(t, program, config)
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	s := &subject{Broker: b, metrics: "http://" + free[0]}
	var overview struct{ Node string }
	testsupport.Must(t, s.api().Get(ctx, "overview", &overview))
	s.node = overview.Node
	s.work(t)
	s.link(t)
	return s
}

func (s *subject) api() systemtest.API { return systemtest.API{URL: s.HTTPURL() + "/api/"} }

// published is the timestamp that the client gives its messages to the queue "orders".
var published = time.Unix(1_700_000_000, 0)

// work makes each of a channel's counters rise, for more than one exchange and queue.
func (s *subject) work(t *testing.T) {
	must := func(err error) {
		t.Helper()
		testsupport.Must(t, err)
	}
	if _, err := amqp091.Dial(strings.Replace(s.URL(), ":guest@", ":wrong@", 1)); err == nil {
		t.Fatal("a wrong password was accepted")
	}
	connection, err := amqp091.Dial(s.URL())
	must(err)
	t.Cleanup(func() { connection.Close() })
	ch, err := connection.Channel()
	must(err)
	must(ch.Confirm(false))
	must(ch.ExchangeDeclare("shop", "direct", true, false, false, false, nil))
	for name, arguments := range map[string]amqp091.Table{"orders": nil, "mail": nil, "empty": nil, "audit": {"x-queue-type": "quorum"}} {
		_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
		must(err)
		must(ch.QueueBind(name, name, "shop", false, nil))
	}
	var confirms []*amqp091.DeferredConfirmation
	publish := func(exchange, key string, mandatory bool, timestamp time.Time) {
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, mandatory, false, amqp091.Publishing{DeliveryMode: 2, Timestamp: timestamp, Body: []byte("body")})
		must(err)
		confirms = append(confirms, confirm)
	}
	for i := range 5 { // The exchanges alternate, so that one batch has both.
		publish("shop", "orders", false, published.Add(time.Duration(i)*time.Second))
		publish("", "mail", false, time.Time{})
	}
	publish("shop", "audit", false, time.Time{})
	publish("shop", "nowhere", true, time.Time{})
	publish("amq.topic", "nowhere", false, time.Time{})
	for _, confirm := range confirms {
		confirm.Wait()
	}

	get := func(queue string, noAck bool) amqp091.Delivery {
		d, _, err := ch.Get(queue, noAck)
		must(err)
		return d
	}
	get("empty", false)
	get("orders", true)
	must(get("orders", false).Reject(true))
	must(get("orders", false).Ack(false))
	get("orders", false) // It stays unacked, and is the queue's head.
	deliveries, err := ch.Consume("mail", "", false, false, false, false, nil)
	must(err)
	for range 5 {
		d := <-deliveries
		s.checkStamps(t, d)
		must(d.Ack(false))
	}
}

func (s *subject) checkStamps(t *testing.T, d amqp091.Delivery) {
	t.Helper()
	millis, _ := d.Headers["timestamp_in_ms"].(int64)
	if time.Since(d.Timestamp).Abs() > time.Hour || millis/1000 != d.Timestamp.Unix() || d.Headers["x-routed-by"] != s.node {
		t.Errorf("%s: got the timestamp %v and the headers %v, want the time of arrival and the name %s", s.Program.Name(), d.Timestamp, d.Headers, s.node)
	}
}

// link starts an idle shovel and an idle federation link, in a vhost of their own.
func (s *subject) link(t *testing.T) {
	for _, request := range [][2]string{
		{"vhosts/links", `{}`},
		{"permissions/links/guest", `{"configure":".*","write":".*","read":".*"}`},
		{"queues/links/from", `{"durable":true}`},
		{"queues/links/to", `{"durable":true}`},
		{"parameters/shovel/links/one", `{"value":{"src-uri":"amqp:///links","src-queue":"from","dest-uri":"amqp:///links","dest-queue":"to"}}`},
		{"parameters/federation-upstream/links/up", `{"value":{"uri":"` + s.URL() + `links","queue":"from"}}`},
		{"policies/links/federate", `{"pattern":"^to$","apply-to":"queues","definition":{"federation-upstream":"up"}}`},
	} {
		testsupport.Must(t, s.api().Call(t.Context(), "PUT", request[0], request[1], nil))
	}
}
