package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// settleTime is how long after a fault a broker still counts as unhealthy, because earlier traffic
// may still be in flight.
const settleTime = 2 * time.Second

// Config says what cluster to start.
type Config struct {
	Binary  string
	Dir     string // holds all files that the brokers write
	Brokers int
	Args    []string // added to each broker's command line
	// ByLoad leaves the placement of queues at its default. Otherwise systemtest.EvenPlacement applies.
	ByLoad bool
	// If Alone is set, one standalone broker starts. Others can join it after POST /api/cluster/open.
	Alone bool
	// Direct connects the brokers without wires. A wire is a proxy in this process that normally
	// carries the traffic between two brokers. Without wires, Cut has no effect.
	Direct bool
	// Records makes the wires keep all bytes: see Cluster.Recordings.
	Records bool
	// MQTT gives each broker a listener for MQTT. It needs brokers on loopback.
	MQTT bool
	// Stream does the same for the stream protocol.
	Stream bool
	// STOMP does the same for STOMP.
	STOMP bool
	// Hosts lists one host for each broker. By default all brokers run on loopback, connected by
	// wires.
	Hosts []Host
	// Serve, if set, returns each broker's name and whole command line, instead of the defaults.
	Serve func(broker int) (name string, args []string)
	// Launched, if set, is called when all processes have started, before Start waits for readiness.
	Launched func(context.Context, *Cluster) error
	// User and Password are the clients' credentials. Default: guest.
	User, Password string
	Log            func(string)
}

// Cluster runs brokers b1…bN as local processes. Only one goroutine at a time may inject faults.
type Cluster struct {
	Brokers  []*Broker
	Timeline *Timeline
	Ledger   *Ledger

	config Config
	wires  map[[2]int]*proxy.Proxy // keyed by the dialing broker and its target
	mu     struct {
		sync.Mutex
		problems []string
	}
}

// prepare chooses the brokers' addresses and command lines.
func prepare(config Config) (*Cluster, error) {
	c := &Cluster{config: config, Timeline: newTimeline(config.Log), wires: make(map[[2]int]*proxy.Proxy)}
	c.Ledger = newLedger(c.Timeline, config.Brokers)
	host := loopback()
	addresses := hostAddresses(config.Hosts)
	if len(config.Hosts) == 0 {
		// Get all ports in one call: a second call might return a port that the first has released.
		var err error
		if addresses, err = freeport.On(host, 6*config.Brokers); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(config.Dir, 0o755); err != nil {
		return nil, err
	}
	for i := range config.Brokers {
		b := c.place(config, addresses[3*i:], i)
		if len(config.Hosts) > 0 {
			b.mu.host = config.Hosts[i]
		}
		if config.MQTT {
			b.MQTT = addresses[3*config.Brokers+i]
		}
		if config.Stream {
			b.Stream = addresses[4*config.Brokers+i]
		}
		if config.STOMP {
			b.STOMP = addresses[5*config.Brokers+i]
		}
		c.Brokers = append(c.Brokers, b)
	}
	for i, b := range c.Brokers {
		if config.Serve != nil {
			b.Name, b.args = config.Serve(i)
		} else if err := c.connect(config, host, b); err != nil {
			c.Close()
			return nil, err
		}
	}
	return c, nil
}

// Start starts a cluster and returns when all its brokers serve.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	c, err := prepare(config)
	if err != nil {
		return nil, err
	}
	err = c.launch(c.Brokers)
	if err == nil && config.Launched != nil {
		err = config.Launched(ctx, c)
	}
	if err == nil {
		err = c.awaitReady(ctx, c.Brokers)
	}
	if err != nil {
		c.Close()
		if problems := c.Problems(); len(problems) > 0 {
			// A crash makes the other brokers time out. The error must not count as a mere timeout.
			return nil, fmt.Errorf("%v\n%s", err, strings.Join(problems, "\n"))
		}
		return nil, err
	}
	return c, nil
}

// place creates broker i with the first three addresses and a data directory.
func (c *Cluster) place(config Config, addresses []string, i int) *Broker {
	name := fmt.Sprintf("b%d", i+1)
	return &Broker{
		Name: name, index: i, binary: config.Binary, byLoad: config.ByLoad, timeline: c.Timeline, problem: c.problem,
		AMQP: addresses[0], HTTP: addresses[1], Backbone: addresses[2],
		user: cmp.Or(config.User, "guest"), password: cmp.Or(config.Password, "guest"),
		Data: filepath.Join(config.Dir, name), Output: filepath.Join(config.Dir, name+".log"),
	}
}

// connect creates b's wires to its peers and builds its command line.
func (c *Cluster) connect(config Config, host string, b *Broker) error {
	var list []string
	for _, other := range c.Brokers {
		address := other.Backbone
		if other != b && !config.Direct && len(config.Hosts) == 0 {
			w, err := proxy.Listen(host, other.Backbone)
			if err != nil {
				return err
			}
			if config.Records {
				w.Record()
			}
			c.wires[[2]int{b.index, other.index}] = w
			address = w.Address()
		}
		list = append(list, other.Name+"="+address)
	}
	b.args = b.serve(config.Args...)
	if config.MQTT {
		b.args = append(b.args, "--mqtt", b.MQTT)
	}
	if config.Stream {
		b.args = append(b.args, "--stream", b.Stream)
	}
	if config.STOMP {
		b.args = append(b.args, "--stomp", b.STOMP)
	}
	if !config.Alone {
		b.args = append(b.args, "--cluster", strings.Join(list, ","))
	}
	return nil
}

// Recordings returns the connections between the brokers so far. REQUIRES: Config.Records.
func (c *Cluster) Recordings() (all []proxy.Recording) {
	for _, w := range c.wires {
		all = append(all, w.Recordings()...)
	}
	return all
}

// Join launches one more broker, which joins the others, and does not wait until it serves. The new
// broker has no wires, so Cut can't cut it off.
func (c *Cluster) Join() (*Broker, error) {
	host, _, err := net.SplitHostPort(c.Brokers[0].Backbone)
	if err != nil {
		return nil, err
	}
	addresses, err := freeport.On(host, 3)
	if err != nil {
		return nil, err
	}
	var others []string
	for _, other := range c.Brokers {
		if other.answers() {
			others = append(others, other.Backbone)
		}
	}
	b := c.place(c.config, addresses, len(c.Brokers))
	b.args = append(b.serve("--backbone", b.Backbone, "--join", strings.Join(others, ",")), c.config.Args...)
	c.Brokers = append(c.Brokers, b)
	c.Ledger.joined()
	return b, b.Launch()
}

// Remove permanently removes b from the cluster, and waits until b's process has exited. The
// request goes to the broker given as "asked". Afterwards, b's clients have no broker to connect to.
func (c *Cluster) Remove(ctx context.Context, b, asked *Broker) error {
	c.fault("removed", b)
	ended := b.expectEnd()
	if err := asked.post(ctx, "/api/cluster/remove", map[string]string{"broker": b.Name}); err != nil {
		return err
	}
	select {
	case <-ended:
		c.Timeline.Note("%s has left", b.Name)
		return nil
	case <-ctx.Done():
		return fmt.Errorf("testcluster: %s was removed but is still running: %w", b.Name, ctx.Err())
	}
}

// Close kills all brokers.
func (c *Cluster) Close() {
	for _, b := range c.Brokers {
		b.kill()
	}
	for _, w := range c.wires {
		w.Close()
	}
}

func (c *Cluster) problem(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.problems = append(c.mu.problems, fmt.Sprintf(format, args...))
}

// Problems returns the brokers' unexpected exits and the data races that they reported.
func (c *Cluster) Problems() []string {
	c.mu.Lock()
	problems := append([]string(nil), c.mu.problems...)
	c.mu.Unlock()
	for _, b := range c.Brokers {
		text, err := os.ReadFile(b.Output)
		if err != nil {
			continue // The broker never started.
		}
		if at := strings.Index(string(text), "WARNING: DATA RACE"); at >= 0 {
			problems = append(problems, b.Name+": "+string(text[at:min(at+4000, len(text))]))
		}
	}
	return problems
}

// Restart starts brokers that are down, and returns when all of them serve.
func (c *Cluster) Restart(ctx context.Context, brokers ...*Broker) error {
	if err := c.launch(brokers); err != nil {
		return err
	}
	return c.awaitReady(ctx, brokers)
}

func (c *Cluster) launch(brokers []*Broker) error {
	for _, b := range brokers {
		if err := b.Launch(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) awaitReady(ctx context.Context, brokers []*Broker) error {
	for _, b := range brokers {
		if err := b.AwaitReady(ctx); err != nil {
			return err
		}
		c.Ledger.healed(b.index)
	}
	return nil
}

// Kill ends brokers with SIGKILL, all at once.
func (c *Cluster) Kill(brokers ...*Broker) {
	c.fault("killed", brokers...)
	var all sync.WaitGroup
	for _, b := range brokers {
		all.Go(b.kill)
	}
	all.Wait()
}

// Stop ends a broker with SIGTERM.
func (c *Cluster) Stop(ctx context.Context, b *Broker) error {
	c.fault("told to stop", b)
	err := b.terminate(ctx)
	c.Timeline.Note("%s has stopped", b.Name)
	return err
}

// Pause suspends a broker's process.
func (c *Cluster) Pause(b *Broker) error {
	c.fault("paused", b)
	defer c.Ledger.standsStill(b.index)
	return b.pause(true)
}

// Resume continues a paused broker.
func (c *Cluster) Resume(b *Broker) error {
	c.Timeline.Note("%s resumes", b.Name)
	defer c.Ledger.healed(b.index)
	c.Ledger.goesOn(b.index)
	return b.pause(false)
}

// Cut sets the modes of the wires between b and all other brokers. The first mode applies to bytes
// that b sends, and the second to bytes that are sent to b.
func (c *Cluster) Cut(b *Broker, out, in proxy.Mode) {
	c.fault(fmt.Sprintf("partitioned (out %v, in %v)", out, in), b)
	c.setWires(b, out, in)
}

// Heal undoes Cut.
func (c *Cluster) Heal(b *Broker) {
	c.Timeline.Note("%s is connected again", b.Name)
	c.setWires(b, proxy.Passes, proxy.Passes)
	c.Ledger.healed(b.index)
}

func (c *Cluster) setWires(b *Broker, out, in proxy.Mode) {
	for pair, w := range c.wires {
		switch b.index {
		case pair[0]:
			w.Set(out, in)
		case pair[1]:
			w.Set(in, out)
		}
	}
}

// LinksFail records that links between brokers lose data. The brokers still count as healthy, so
// nacks and duplicates remain errors. But a message in flight to a client may arrive late, marked
// as redelivered.
func (c *Cluster) LinksFail() { c.Ledger.faulted(len(c.Brokers)) }

// LinksHeal records that all links work again.
func (c *Cluster) LinksHeal() { c.Ledger.healed(len(c.Brokers)) }

func (c *Cluster) fault(what string, brokers ...*Broker) {
	for _, b := range brokers {
		c.Timeline.Note("%s is %s", b.Name, what)
		c.Ledger.faulted(b.index)
	}
}

// group is a group's status in the HTTP API.
type group struct {
	ID      uint32 `json:"id"`
	Role    string `json:"role"`
	Term    uint64 `json:"term"`
	Commit  uint64 `json:"commit"`
	Applied uint64 `json:"applied"`
	Last    uint64 `json:"last"`
}

// groups returns b's status in each of its groups.
func (b *Broker) groups(ctx context.Context) ([]group, error) {
	var nodes []struct {
		Name   string  `json:"name"`
		Groups []group `json:"groups"`
	}
	err := b.get(ctx, "/api/nodes", &nodes)
	for _, n := range nodes {
		if n.Name == b.Name {
			return n.Groups, err
		}
	}
	return nil, errors.Join(err, fmt.Errorf("GET /api/nodes of %s does not list that broker", b.Name))
}

// queueView is a queue's status in the HTTP API.
type queueView struct {
	Group    uint32 `json:"group"`
	Messages int    `json:"messages"`
	Ready    int    `json:"messages_ready"`
	Unacked  int    `json:"messages_unacknowledged"`
}

func (b *Broker) queue(ctx context.Context, name string) (queueView, error) {
	var q queueView
	err := b.get(ctx, "/api/queues/%2F/"+url.PathEscape(name), &q)
	return q, err
}

// Leader waits until a queue's group has a leader, and returns that broker. If several brokers
// claim to lead, Leader returns the one with the highest term. Any brokers that are passed as the
// last arguments are not asked.
func (c *Cluster) Leader(ctx context.Context, queue string, without ...*Broker) (*Broker, error) {
	var b *Broker
	if err := wait.Poll(ctx, wait.True(func() bool { b = c.leader(ctx, queue, without); return b != nil })); err != nil {
		return nil, fmt.Errorf("testcluster: no leader of %s: %w", queue, err)
	}
	return b, nil
}

func (c *Cluster) leader(ctx context.Context, queue string, without []*Broker) *Broker {
	var leader *Broker
	var term uint64
	for _, b := range c.Brokers {
		if !b.answers() || slices.Contains(without, b) {
			continue
		}
		q, err := b.queue(ctx, queue)
		if err != nil {
			continue
		}
		groups, err := b.groups(ctx)
		if err != nil {
			continue
		}
		for _, g := range groups {
			if g.ID == q.Group && g.Role == "leader" && g.Term > term {
				leader, term = b, g.Term
			}
		}
	}
	return leader
}

// Lead transfers the leadership of a queue's group to b.
func (c *Cluster) Lead(ctx context.Context, queue string, b *Broker) error {
	leader, err := c.Leader(ctx, queue)
	if err != nil || leader == b {
		return err
	}
	q, err := leader.queue(ctx, queue)
	if err != nil {
		return err
	}
	return leader.Transfer(ctx, q.Group, b)
}

// Mirrors returns all brokers except for b.
func (c *Cluster) Mirrors(b *Broker) []*Broker {
	return slices.DeleteFunc(slices.Clone(c.Brokers), func(other *Broker) bool { return other == b })
}
