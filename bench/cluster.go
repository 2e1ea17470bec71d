package bench

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Cluster holds the running brokers that a user has named.
type Cluster struct {
	// URLs holds their AMQP URLs.
	URLs []string
	// API may be nil.
	API API
}

// API fetches a path below /api/ from any broker of a cluster, and decodes the JSON into v.
type API func(ctx context.Context, path string, v any) error

// Finder returns the brokers that a command line or its environment names. It returns nil if the command should start
// its own.
type Finder func(*cli.Context) (*Cluster, error)

// apiOf returns the API of brokers that the load generator has started, or nil unless they are MirrorMQ's.
func apiOf(brokers ...*launch.Broker) API {
	if _, is := brokers[0].Program.(launch.MirrorMQ); !is {
		return nil
	}
	return func(ctx context.Context, path string, v any) (err error) {
		for _, b := range brokers {
			var body []byte
			if body, err = get(ctx, b.HTTPURL()+"/api/"+path); err == nil {
				return json.Unmarshal(body, v)
			}
		}
		return err
	}
}

// ourProduct begins the product of a MirrorMQ broker.
const ourProduct = "MirrorMQ"

// greeting is what a broker tells a client that connects.
type greeting struct {
	url     string
	product string // with the version
	cluster string // the id of a MirrorMQ cluster
	// brokers holds a URL for each broker that this one advertises, with the login and the vhost of url.
	brokers []string
	err     error
}

// greet connects to a broker once.
func greet(ctx context.Context, at string) greeting {
	conn, release, err := dial(ctx, at)
	if err != nil {
		return greeting{url: at, err: err}
	}
	defer release()
	return greetingOf(at, conn.Properties)
}

func greetingOf(at string, properties amqp091.Table) greeting {
	text := func(key string) string {
		value, _ := properties[key].(string)
		return value
	}
	g := greeting{url: at, product: strings.TrimSpace(text("product") + " " + text("version")), cluster: text("mirrormq_cluster_id")}
	if text("broker") == ourProduct { // It poses as RabbitMQ, because clients choose their behaviour by the product.
		g.product = strings.TrimSpace(ourProduct + " " + text("mirrormq_version"))
	}
	own, err := url.Parse(at)
	nodes, _ := properties["cluster_nodes"].([]any)
	for _, node := range nodes {
		if other, unreadable := url.Parse(fmt.Sprint(node)); err == nil && unreadable == nil && other.Scheme == own.Scheme {
			own.Host = other.Host
			g.brokers = append(g.brokers, own.String())
		}
	}
	return g
}

// dial opens a connection that breaks after greetingTimeout, or when ctx ends. The caller must call release.
func dial(ctx context.Context, at string) (_ *amqp091.Connection, release func(), _ error) {
	ctx, cancel := context.WithTimeout(ctx, greetingTimeout)
	conn, err := amqp091.DialConfig(at, amqp091.Config{Dial: func(network, address string) (net.Conn, error) {
		socket, err := new(net.Dialer).DialContext(ctx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = socket.Close() }) // The connection has usually closed it.
		}
		return socket, err
	}})
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return conn, func() {
		_ = conn.Close() // The caller has its answer.
		cancel()
	}, nil
}

// greetAll greets all brokers at once.
func greetAll(ctx context.Context, urls []string) []greeting {
	all := make([]greeting, len(urls))
	var asking sync.WaitGroup
	for i, at := range urls {
		asking.Go(func() { all[i] = greet(ctx, at) })
	}
	asking.Wait()
	return all
}

// addressOf returns HOST:PORT of a valid AMQP URL.
func addressOf(at string) string {
	uri, _ := amqp091.ParseURI(at)
	return net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port))
}

// target returns the Target for those of the brokers that answer. It describes each of the others in absent.
func (c *Cluster) target(ctx context.Context, pids []int) (t Target, absent []error, _ error) {
	if err := (Target{URLs: c.URLs, PIDs: pids}).check(); err != nil {
		return t, nil, fmt.Errorf("bench: running broker (--url, --pid): %w", err)
	}
	t = Target{PIDs: pids, api: c.API}
	var first greeting
	for _, g := range greetAll(ctx, c.URLs) {
		switch {
		case ctx.Err() != nil:
			return t, nil, context.Cause(ctx)
		case g.err != nil && !driver.IsLost(g.err):
			return t, nil, fmt.Errorf("bench: %s: %w", addressOf(g.url), g.err)
		case g.err != nil:
			absent = append(absent, fmt.Errorf("cannot reach %s: %w", addressOf(g.url), g.err))
			continue
		case len(t.URLs) == 0:
			first = g
		case g.cluster != first.cluster:
			return t, nil, fmt.Errorf("bench: %s and %s belong to different clusters", addressOf(first.url), addressOf(g.url))
		}
		t.URLs = append(t.URLs, g.url)
		t.setup.Addresses = append(t.setup.Addresses, addressOf(g.url))
	}
	if len(t.URLs) == 0 {
		return t, nil, errors.Join(absent...)
	}
	name, _, _ := strings.Cut(first.product, " ")
	t.Name = cmp.Or(strings.ToLower(name), "broker")
	t.setup.Product, t.setup.Brokers = first.product, len(first.brokers)
	t.spares = withoutRepeats(slices.Concat(t.URLs, first.brokers))
	return t, absent, nil
}

// withoutRepeats keeps the first URL of each address.
func withoutRepeats(urls []string) (kept []string) {
	for _, at := range urls {
		if !slices.ContainsFunc(kept, func(other string) bool { return addressOf(other) == addressOf(at) }) {
			kept = append(kept, at)
		}
	}
	return kept
}

// isUsers reports whether the brokers were already running, and so outlive the run.
func (t Target) isUsers() bool { return len(t.setup.Addresses) > 0 }

func (t Target) isMirrorMQ() bool { return strings.HasPrefix(t.setup.Product, ourProduct) }

// queueView holds the fields of a queue that MirrorMQ and RabbitMQ both show, and the ack quorum.
type queueView struct {
	Node            string
	Members, Online []string
	AckQuorum       string `json:"ack_quorum"`
}

// askQueue asks the HTTP API about a queue.
func (t Target) askQueue(ctx context.Context, name string) (q queueView, _ error) {
	uri, err := amqp091.ParseURI(t.URLs[0])
	if err != nil || t.api == nil {
		return q, errors.New("bench: the HTTP API is unknown")
	}
	err = t.api(ctx, "queues/"+url.PathEscape(uri.Vhost)+"/"+url.PathEscape(name), &q)
	return q, err
}

// describe returns what is known about the brokers, and about a queue unless its name is "". The quorum is the one
// that the run has asked for, or "". A user may lack the rights for the HTTP API, so a failed request only leaves a
// field unknown.
func (t Target) describe(ctx context.Context, queue, quorum string) report.Setup {
	s := t.setup
	var q queueView
	if queue != "" {
		q, _ = t.askQueue(ctx, queue)
	}
	s.Brokers, s.Copies, s.AckQuorum = max(s.Brokers, len(t.URLs), len(q.Members)), len(q.Members), q.AckQuorum
	var c apitypes.Cluster
	if t.api != nil && t.api(ctx, "cluster", &c) == nil && len(c.Brokers) > 0 {
		members := slices.DeleteFunc(c.Brokers, func(b apitypes.Broker) bool { return b.State == "removed" })
		s.Brokers = len(members)
		for _, b := range members {
			if !b.Running && t.isUsers() {
				s.Down = append(s.Down, b.Name)
			}
		}
		s.Copies = cmp.Or(s.Copies, min(c.Replicas, s.Brokers))
		quorum = cmp.Or(quorum, c.AckQuorum, "majority")
	} else if !t.isMirrorMQ() {
		quorum = "" // Other brokers ignore the argument.
	}
	s.AckQuorum = cmp.Or(s.AckQuorum, quorum)
	if s.Brokers == 1 && !t.isUsers() {
		s.Copies = 1
	}
	return s
}

// describe is like Target.describe, and adds the client.
func (r *run) describe(ctx context.Context, target Target, queue string) report.Setup {
	s := target.describe(ctx, queue, r.AckQuorum)
	switch {
	case r.MQTT != 0:
		s.Client = driver.Name(driver.MQTT{})
	case r.Patterns, r.Distance > 0:
		s.Client = driver.Name(driver.AMQP091{})
	case r.AMQP10:
		s.Client = driver.Name(driver.Lean{}) + ", then " + driver.Name(driver.AMQP10{})
	default:
		s.Client = driver.Name(r.Driver)
	}
	return s
}
