package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/slownet"
	"github.com/mirrormq/mirrormq/internal/host/launch"
)

// Peer describes a broker to compare.
type Peer struct {
	// Program is started for each measurement. It is nil if the brokers are already running. In that
	// case Peer.running describes those brokers, and the load generator neither starts nor stops them.
	Program launch.Program
	running *Target
	// driver returns the driver for a cluster of the given size. It is nil if any AMQP driver works.
	driver func(brokers int) driver.Driver
	// isNull marks a broker that forms no clusters and stores nothing. One instance stands in for a
	// cluster of any size.
	isNull bool
	// mqtt has the settings for the scenarios of MQTT. It is nil if the peer doesn't take part in them.
	mqtt *launch.Config
	// onlyMQTT marks a broker that has no AMQP and forms no clusters.
	onlyMQTT bool
	// leader returns the index of the broker that leads a queue. The queue must have been declared at
	// the first broker.
	leader func(ctx context.Context, c *launch.Cluster, queue string) (int, error)
	// counters reads the broker's counters. It is nil if the broker exposes none.
	counters func(context.Context, *launch.Cluster) (Counters, error)
}

// peerNames lists the names that peerOf accepts.
var peerNames = []string{"mirrormq", "rabbitmq", "jetstream", "jetstream-sync", "null", "mosquitto", "with-secret"}

// peerOf returns the named peer. binary is the path of the mirrormq program, which contains every
// peer except RabbitMQ and mosquitto.
func peerOf(name, binary string) (Peer, error) {
	switch name {
	case "mirrormq":
		return mirrorMQ(launch.MirrorMQ{Binary: binary}), nil
	case "with-secret":
		return mirrorMQ(launch.MirrorMQ{Binary: binary, Label: name, HasSecret: true}), nil
	case "rabbitmq":
		// A quorum queue's first leader is the broker at which the queue was declared.
		first := func(context.Context, *launch.Cluster, string) (int, error) { return 0, nil }
		settings := fmt.Sprintf("mqtt.durable_queue_type = quorum\nmqtt.prefetch = %d\nmqtt.tcp_listen_options.backlog = 4096\n", maxMQTTWindow)
		return Peer{Program: launch.RabbitMQ{}, leader: first, mqtt: &launch.Config{MQTT: true, Settings: settings}}, nil
	case "mosquitto":
		// By default it drops a session's messages when 1,000 wait.
		settings := fmt.Sprintf("max_inflight_messages %d\nmax_queued_messages 0\n", maxMQTTWindow)
		return Peer{Program: launch.Mosquitto{}, onlyMQTT: true, mqtt: &launch.Config{MQTT: true, Settings: settings}}, nil
	case "jetstream", "jetstream-sync":
		return Peer{
			Program: launch.JetStream{Binary: binary, SyncAlways: name == "jetstream-sync"},
			driver:  func(brokers int) driver.Driver { return driver.JetStream{Replicas: min(brokers, 3)} },
			leader:  jetStreamLeader,
		}, nil
	case "null":
		return Peer{Program: launch.Null{Binary: binary}, isNull: true}, nil
	default:
		return Peer{}, fmt.Errorf("bench: unknown broker %q: use one of %s", name, strings.Join(peerNames, ", "))
	}
}

func mirrorMQ(build launch.MirrorMQ) Peer {
	args := []string{"--protocols", fmt.Sprintf("{mqtt.prefetch: %d}", maxMQTTWindow)}
	return Peer{Program: build, leader: mirrorLeader, counters: mirrorCounters, mqtt: &launch.Config{MQTT: true, Args: args}}
}

// Name returns the peer's name in reports.
func (p Peer) Name() string {
	if p.running != nil {
		return p.running.Name
	}
	return p.Program.Name()
}

// version returns the version that the peer reports, or "". It fails if a running broker can't be
// reached.
func (p Peer) version(ctx context.Context) (string, error) {
	if p.running != nil {
		return p.running.greet(ctx)
	}
	return launch.Version(ctx, p.Program), nil
}

// supports reports whether the peer can run the scenario. The null broker supports neither backlog
// nor failover scenarios. Brokers that were already running must not be killed, which excludes failover.
// The patterns, topics and AMQP 1.0 need a complete AMQP broker. Only builds of mirrormq can be started far apart,
// or get vhosts.
func (p Peer) supports(s Scenario) bool {
	if s.Distance > 0 || s.Delay > 0 || s.HasVhosts {
		return p.isBuild()
	}
	if s.MQTT != 0 || p.onlyMQTT {
		return s.MQTT != 0 && p.mqtt != nil
	}
	if s.Streams {
		return !p.isNull
	}
	if s.Patterns || s.AMQP10 || s.Topics > 0 {
		return !p.isNull && p.driver == nil
	}
	return !(p.isNull && s.Backlog) && !((p.isNull || p.running != nil) && s.KillAfter > 0)
}

// use passes the peer's brokers to the callback. It starts them first, unless they are already
// running.
func (p Peer) use(ctx context.Context, dir string, s Named, do func(Target) error) error {
	if p.running != nil {
		return do(*p.running)
	}
	if p.isNull || p.onlyMQTT {
		s.Brokers = 1
	}
	var config launch.Config
	if s.MQTT != 0 {
		config = *p.mqtt
	}
	config.Dir, config.Stream = dir, s.Streams && p.driver == nil
	return p.withBrokers(ctx, config, s.Brokers, max(s.Distance, s.Delay), func(c *launch.Cluster, target Target) error {
		if err := s.addVhosts(ctx, c.Brokers[0]); err != nil {
			return err
		}
		if s.countsOutside {
			target.outside = func(ctx context.Context) outsideCounts { return countOutside(ctx, c) }
		}
		return do(target)
	})
}

// withBrokers is like withCluster, and puts a delay into each round trip between the brokers.
func (p Peer) withBrokers(ctx context.Context, config launch.Config, brokers int, delay time.Duration, do func(*launch.Cluster, Target) error) error {
	if delay > 0 {
		network := slownet.New(delay)
		defer network.Close()
		config.Relay = network.Relay
	}
	return withCluster(ctx, p.Program, config, brokers, func(c *launch.Cluster) error {
		target := p.target(c)
		target.setup.Delay = delay
		return do(c, target)
	})
}

// target returns the Target for a started cluster of the peer.
func (p Peer) target(cluster *launch.Cluster) Target {
	t := Target{Name: p.Program.Name(), URLs: cluster.URLs(), PIDs: cluster.PIDs(), Stream: map[string]string{}, api: apiOf(cluster.Brokers...)}
	t.Kill = func(broker int) { cluster.Brokers[broker].Kill() }
	for _, b := range cluster.Brokers {
		if b.Config.MQTT {
			t.MQTT = append(t.MQTT, b.Config.MQTTAddress())
		}
		if b.Config.Stream {
			t.Stream[b.URL()] = b.Config.StreamAddress()
		}
	}
	if p.driver != nil {
		t.Driver = p.driver(len(cluster.Brokers))
	}
	if p.leader != nil {
		t.Leader = func(ctx context.Context, queue string) (int, error) { return p.leader(ctx, cluster, queue) }
	}
	if p.counters != nil {
		t.Counters = func(ctx context.Context) (Counters, error) { return p.counters(ctx, cluster) }
	}
	return t
}

// mirrorLeader gets a queue's leader from the management API.
func mirrorLeader(ctx context.Context, c *launch.Cluster, queue string) (int, error) {
	var answer struct{ Leader string }
	body, err := get(ctx, c.Brokers[0].HTTPURL()+"/api/queues/%2F/"+url.PathEscape(queue))
	if err != nil {
		return 0, err
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return 0, err
	}
	return indexOf(answer.Leader, len(c.Brokers))
}

// indexOf converts a broker name (b1, b2, …) to its index.
func indexOf(name string, brokers int) (int, error) {
	number, err := strconv.Atoi(strings.TrimPrefix(name, "b"))
	if err != nil || number < 1 || number > brokers {
		return 0, fmt.Errorf("bench: the queue's leader is %q, not one of the %d brokers", name, brokers)
	}
	return number - 1, nil
}

// jetStreamLeader gets a stream's leader from the server's monitoring endpoint.
func jetStreamLeader(ctx context.Context, c *launch.Cluster, queue string) (int, error) {
	body, err := get(ctx, c.Brokers[0].HTTPURL()+"/jsz?streams=true")
	if err != nil {
		return 0, err
	}
	var answer struct {
		Accounts []struct {
			Streams []struct {
				Name    string
				Cluster struct{ Leader string }
			} `json:"stream_detail"`
		} `json:"account_details"`
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return 0, err
	}
	for _, account := range answer.Accounts {
		for _, stream := range account.Streams {
			if stream.Name == queue {
				return indexOf(stream.Cluster.Leader, len(c.Brokers))
			}
		}
	}
	return 0, fmt.Errorf("bench: no stream %q", queue)
}

// mirrorCounters sums the counters in the brokers' metrics.
func mirrorCounters(ctx context.Context, c *launch.Cluster) (Counters, error) {
	var total Counters
	for _, b := range c.Brokers {
		body, err := get(ctx, b.HTTPURL()+"/metrics")
		if err != nil {
			return Counters{}, err
		}
		total.Fsyncs = plus(total.Fsyncs, metric(string(body), "mirrormq_log_fsync_duration_seconds_count"))
		total.Allocations = plus(total.Allocations, metric(string(body), "go_memstats_mallocs_total"))
	}
	return total, nil
}

// plus returns the sum of two counters, or -1 if either is unknown.
func plus(a, b int64) int64 {
	if a < 0 || b < 0 {
		return -1
	}
	return a + b
}

// metric finds an unlabelled counter in Prometheus' text format. It returns -1 if the counter is
// missing, which can happen with another build of mirrormq.
func metric(text, name string) int64 {
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 2 && fields[0] == name {
			if value, err := strconv.ParseFloat(fields[1], 64); err == nil {
				return int64(value)
			}
		}
	}
	return -1
}

// get fetches a URL as the user guest and returns the body.
func get(ctx context.Context, url string) ([]byte, error) { return call(ctx, http.MethodGet, url) }

// call is like get, with any method.
func call(ctx context.Context, method, url string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, method, url, nil)
	if err != nil {
		return nil, err
	}
	request.Close = true // leave no idle connection open during the measurement
	request.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, 16<<20))
	if err != nil {
		return nil, err
	}
	if response.StatusCode != http.StatusOK && response.StatusCode != http.StatusCreated {
		return nil, fmt.Errorf("bench: %s %s: %s", method, url, response.Status)
	}
	return body, nil
}

// peersOf returns our build of mirrormq, followed by the peers in the list. An item NAME=PATH is
// another mirrormq build, and an item NAME=URL is a running broker. peersOf skips peers that are not
// installed. It returns the reasons in missing.
func peersOf(ctx context.Context, list, binary string) (peers []Peer, missing []error, err error) {
	named, err := splitAgainst(list)
	if err != nil {
		return nil, nil, err
	}
	ours := mirrorMQ(launch.MirrorMQ{Binary: binary})
	peers = []Peer{ours}
	for _, items := range named {
		peer, err := peerNamed(ctx, items, binary, peers)
		switch {
		case errors.Is(err, launch.ErrAbsent):
			missing = append(missing, fmt.Errorf("%s: %w", items[0], err))
		case err != nil:
			return nil, nil, err
		case peer.Name() != ours.Name():
			peers = append(peers, peer)
		}
	}
	return peers, missing, nil
}

// peerNamed returns the peer for one group of items from splitAgainst. The error wraps
// launch.ErrAbsent if the peer's program is not installed.
func peerNamed(ctx context.Context, items []string, binary string, others []Peer) (Peer, error) {
	name, value, hasValue := strings.Cut(items[0], "=")
	switch {
	case isURL(value):
		return runningOf(items, others)
	case hasValue:
		return buildOf(ctx, name, value, others)
	}
	peer, err := peerOf(name, binary)
	if err != nil {
		return Peer{}, fmt.Errorf("%w, or NAME=PATH for another build of mirrormq, or NAME=URL for a running broker", err)
	}
	return peer, launch.Installed(peer.Program)
}
