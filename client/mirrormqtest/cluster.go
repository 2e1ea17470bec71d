package mirrormqtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const (
	clusterSize = 3
	// patience is how long a method of a Cluster or a Broker waits before it fails the test.
	patience = time.Minute
	// pollPause is the time between two looks at the cluster.
	pollPause = 25 * time.Millisecond
)

// Cluster is three brokers, each with a replica of every durable queue. Its methods and those of its brokers fail
// the test if they have waited for a minute. So call them on the test's goroutine.
type Cluster struct {
	t       TB
	network *network
	brokers []*Broker
	api     http.Client
}

// StartCluster runs three brokers until the test ends. It takes all options but Address, and each broker serves HTTP.
func StartCluster(t TB, options ...Option) *Cluster {
	t.Helper()
	shared := configOf(append([]Option{Dir(t.TempDir())}, options...))
	if shared.AMQP != anyPort {
		t.Fatalf("mirrormqtest: a cluster picks its own addresses: leave out the option Address")
	}
	c := &Cluster{t: t, network: newNetwork(), api: http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	t.Cleanup(c.stop)
	if err := c.place(shared); err != nil {
		t.Fatalf("mirrormqtest: %v", err)
	}
	for _, b := range c.brokers {
		b.start()
	}
	c.awaitReady()
	return c
}

// place gives each broker its configuration and its wires.
func (c *Cluster) place(shared broker.Config) error {
	shared.Machine.Scale.FoundingDelay = time.Millisecond // No former cluster has these addresses.
	for i := range clusterSize {
		ports, err := freeport.Addresses(3)
		if err != nil {
			return err
		}
		name := fmt.Sprint("b", i+1)
		b := &Broker{cluster: c, config: shared}
		b.config.Name, b.config.Data = name, filepath.Join(shared.Data, name)
		b.config.AMQP, b.config.HTTP, b.config.Backbone = ports[0], ports[1], ports[2]
		if shared.Logger != nil {
			b.config.Logger = shared.Logger.With("at", name)
		}
		c.brokers = append(c.brokers, b)
	}
	var errs []error
	lay := func(w wire) string {
		address, err := c.network.lay(w)
		errs = append(errs, err)
		return address
	}
	for _, b := range c.brokers {
		b.amqp, b.http = lay(wire{to: b.Name(), target: b.config.AMQP}), lay(wire{to: b.Name(), target: b.config.HTTP})
		b.config.AdvertiseAMQP = b.amqp
		b.config.Cluster = map[string]string{b.Name(): b.config.Backbone}
		for _, other := range c.brokers {
			if other != b {
				b.config.Cluster[other.Name()] = lay(wire{from: b.Name(), to: other.Name(), target: other.config.Backbone})
			}
		}
	}
	return errors.Join(errs...)
}

func (c *Cluster) stop() {
	for _, b := range c.brokers { // All at once, so that none begins an election.
		c.network.set(b.Name(), killed)
	}
	for _, b := range c.brokers {
		b.Kill()
	}
	c.network.close()
}

// URL returns the URLs of all brokers, for client.Dial.
func (c *Cluster) URL() string {
	var urls []string
	for _, b := range c.brokers {
		urls = append(urls, b.URL())
	}
	return strings.Join(urls, ",")
}

// Brokers returns b1, b2 and b3, in the order of URL. So a client with Config.InOrder begins at the first.
func (c *Cluster) Brokers() []*Broker { return slices.Clone(c.brokers) }

// Leader waits until a running broker leads a queue of the vhost "/", and returns that broker.
func (c *Cluster) Leader(queue string) (leader *Broker) {
	c.t.Helper()
	c.await(fmt.Sprintf("a leader of the queue %q", queue), func(ctx context.Context) error {
		var q queueState
		if err := c.askAny(ctx, "queues/%2F/"+url.PathEscape(queue), &q); err != nil {
			return err
		}
		for _, leader = range c.running() {
			if leader.Name() == q.Leader {
				return nil
			}
		}
		return errors.New("no running broker leads it")
	})
	return leader
}

// queueState is a part of a queue in the HTTP API.
type queueState struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	Leader    string `json:"node"`
	Consumers int    `json:"consumers"`
	Ready     int    `json:"messages_ready"`
	Unacked   int    `json:"messages_unacknowledged"`
	Delayed   int    `json:"messages_delayed"`
	Unknown   bool   `json:"counts_unknown"`
	Totals    struct {
		Published int `json:"publish"`
	} `json:"message_stats"`
}

// WaitIdle waits until the named queues of the vhost "/" have no ready, unacked or delayed message. So their handlers
// and retries have ended. Without names it waits for all queues but streams; name them if messages stay in one, such as
// dead letters. A message that a producer has yet to send doesn't count, so call Flush after PublishAsync.
func (c *Cluster) WaitIdle(queues ...string) {
	c.t.Helper()
	var before []queueState
	c.await("idle queues", func(ctx context.Context) error {
		now, err := c.emptyQueues(ctx, queues)
		// The queues are not counted at one instant, so a message may pass from one to another unseen. It then changes the totals.
		if err == nil && !slices.Equal(before, now) {
			err = errors.New("they still get messages")
		}
		before = now
		return err
	})
}

// emptyQueues returns the queues that WaitIdle waits for, or an error unless all are empty.
func (c *Cluster) emptyQueues(ctx context.Context, names []string) (empty []queueState, err error) {
	var all []queueState
	if err := c.askAny(ctx, "queues/%2F", &all); err != nil {
		return nil, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(q queueState) bool { return q.Name == name }) {
			return nil, fmt.Errorf("there is no queue %q", name)
		}
	}
	for _, q := range all {
		switch {
		case q.Type == "stream", len(names) > 0 && !slices.Contains(names, q.Name):
		case q.Unknown:
			return nil, fmt.Errorf("%q has no leader", q.Name)
		case q.Ready+q.Unacked+q.Delayed > 0:
			return nil, fmt.Errorf("%q has %d ready, %d unacked and %d delayed messages, and %d consumers", q.Name, q.Ready, q.Unacked, q.Delayed, q.Consumers)
		default:
			empty = append(empty, q)
		}
	}
	return empty, nil
}

// running returns the brokers that are neither killed nor paused.
func (c *Cluster) running() []*Broker {
	return slices.DeleteFunc(c.Brokers(), func(b *Broker) bool { return c.network.conditionOf(b.Name()) != running })
}

// awaitReady waits until the running brokers serve clients and reach each other, unless they are a minority.
func (c *Cluster) awaitReady() {
	c.t.Helper()
	brokers := c.running()
	if len(brokers) <= clusterSize/2 {
		return
	}
	c.await("the brokers to be ready", func(ctx context.Context) error {
		var errs []error
		for _, b := range brokers {
			hasStarted, err := b.process.hasStarted()
			switch {
			case err != nil:
				c.t.Fatalf("mirrormqtest: %s: %v", b.Name(), err)
			case hasStarted:
				errs = append(errs, c.checkReady(ctx, b, brokers))
			default:
				errs = append(errs, fmt.Errorf("%s is starting", b.Name()))
			}
		}
		return errors.Join(errs...)
	})
}

func (c *Cluster) checkReady(ctx context.Context, b *Broker, others []*Broker) error {
	var status apitypes.Cluster
	if err := errors.Join(c.get(ctx, b, "/readyz", nil), c.get(ctx, b, "/api/cluster", &status)); err != nil {
		return err
	}
	if status.FormatLevel < broker.FormatLevel {
		return fmt.Errorf("%s lacks the newest features", b.Name())
	}
	for _, other := range others {
		if !slices.ContainsFunc(status.Brokers, func(m apitypes.Broker) bool { return m.Name == other.Name() && m.Running }) {
			return fmt.Errorf("%s doesn't reach %s", b.Name(), other.Name())
		}
	}
	return nil
}

// await repeats a check until it returns nil.
func (c *Cluster) await(what string, check func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	why := context.DeadlineExceeded
	for {
		err := check(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			c.t.Fatalf("mirrormqtest: waited %v for %s: %v", patience, what, why)
		}
		why = err
		time.Sleep(pollPause)
	}
}

// askAny reads a resource of the HTTP API at a running broker.
func (c *Cluster) askAny(ctx context.Context, resource string, answer any) error {
	brokers := c.running()
	if len(brokers) == 0 {
		return errors.New("no broker runs")
	}
	return c.get(ctx, brokers[0], "/api/"+resource, answer)
}

// get decodes a broker's JSON, unless the answer is nil.
func (c *Cluster) get(ctx context.Context, b *Broker, path string, answer any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, b.HTTPURL()+path, nil)
	if err != nil {
		return err
	}
	response, err := c.api.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s answers %s with %s", b.Name(), path, response.Status)
	case answer == nil:
		return nil
	}
	return json.NewDecoder(response.Body).Decode(answer)
}
