package backbone

import (
	"bytes"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/testdns"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// dns is the DNS server that resolves all host names for this process.
var dns *testdns.Server

// suite turns on the checks that a busy machine would fail.
var suite = flag.Bool("suite", false, "check the upper bounds on real time; this needs a quiet machine")

func TestMain(m *testing.M) {
	if config := os.Getenv(externalConfig); config != "" {
		runExternalServer(config)
	}
	// Most tests wait for timers, so more of them can run at once than there are cores. Tests that
	// measure time or keep the cores busy don't call Parallel.
	err := flag.Set("test.parallel", "6")
	if err == nil {
		dns, err = testdns.Listen("127.0.0.1:0")
	}
	if err != nil {
		panic(err)
	}
	net.DefaultResolver = dns.Resolver()
	goleak.VerifyTestMain(m, goleak.IgnoreCurrent())
}

const patience = wait.Patience

// A happening is the record of one call of a handler.
type happening struct {
	what    string
	class   Class
	peer    string
	payload []byte
	at      time.Time

	incarnation uint64 // of a peer that came up
}

// recorder is a Handler that records its calls and lets tests wait for a condition.
type recorder struct {
	b        *Backbone
	take     bool // if set, Consumed is called immediately for every message
	forget   bool // if set, payloads are not recorded
	onArrive func(c Class, from string, payload []byte)
	watch    func(h happening)
	drop     func(i item) bool // reports whether to drop a published item
	echo     chan struct{}     // if set, datagrams are echoed and replies are signaled here
	frames   atomic.Int64      // number of data frames written; a frame for several peers counts once

	mu     sync.Mutex
	events []happening
	up     map[string]uint64
	bytes  int
}

func newRecorder() *recorder {
	return &recorder{take: true, up: map[string]uint64{}}
}

func (r *recorder) note(h happening) {
	h.at = time.Now()
	if r.watch != nil {
		r.watch(h)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bytes += len(h.payload)
	if r.forget {
		h.payload = nil
	}
	if !r.forget || h.what != "message" {
		r.events = append(r.events, h)
	}
	switch h.what {
	case "down":
		delete(r.up, h.peer)
	}
}

func (r *recorder) Datagram(c Class, from string, payload []byte) {
	if r.echo != nil && string(payload) == "beat" {
		r.b.Send(c, from, []byte("back"))
	} else if r.echo != nil {
		r.echo <- struct{}{}
	}
	r.note(happening{what: "datagram", class: c, peer: from, payload: payload})
}

func (r *recorder) Message(c Class, from string, payload []byte) {
	if r.onArrive != nil {
		r.onArrive(c, from, payload)
	}
	r.note(happening{what: "message", class: c, peer: from, payload: payload})
	if r.take {
		r.b.Consumed(c, from, len(payload))
	}
}

func (r *recorder) LaneReset(c Class, from string) {
	r.note(happening{what: "reset", class: c, peer: from})
}

func (r *recorder) LaneBroken(c Class, to string) {
	r.note(happening{what: "broken", class: c, peer: to})
}

func (r *recorder) LaneWritable(c Class, to string) {
	r.note(happening{what: "writable", class: c, peer: to})
}

func (r *recorder) PeerUp(name string, incarnation uint64) {
	r.mu.Lock()
	r.up[name] = incarnation
	r.mu.Unlock()
	r.note(happening{what: "up", peer: name, incarnation: incarnation})
}

func (r *recorder) PeerDown(name string) { r.note(happening{what: "down", peer: name}) }

// await waits until the condition holds.
func (r *recorder) await(t testing.TB, what string, condition func() bool) {
	t.Helper()
	wait.For(t, what+" at "+r.b.config.Name, condition)
}

// count returns the number of events of a kind.
func (r *recorder) count(what, peer string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, h := range r.events {
		if h.what == what && h.peer == peer {
			n++
		}
	}
	return n
}

// last returns the latest event of a kind.
func (r *recorder) last(what, peer string) happening {
	r.mu.Lock()
	defer r.mu.Unlock()
	for n := len(r.events) - 1; n >= 0; n-- {
		if r.events[n].what == what && r.events[n].peer == peer {
			return r.events[n]
		}
	}
	return happening{}
}

func (r *recorder) awaitUp(t testing.TB, peers ...string) {
	t.Helper()
	r.await(t, fmt.Sprintf("the peers %v to come up", peers), func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, p := range peers {
			if _, ok := r.up[p]; !ok {
				return false
			}
		}
		return true
	})
}

// awaitDown waits until a peer is down. A count of calls would not do: the peer may have been down before.
func (r *recorder) awaitDown(t testing.TB, peer string) {
	t.Helper()
	r.await(t, "the peer "+peer+" to go down", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		_, up := r.up[peer]
		return !up
	})
}

// wantDownWithin waits until a peer is down. With the flag -suite, it also checks that this took
// at most the given time since the fault.
func (r *recorder) wantDownWithin(t *testing.T, peer string, fault time.Time, limit time.Duration) {
	t.Helper()
	r.awaitDown(t, peer)
	took := r.last("down", peer).at.Sub(fault)
	t.Logf("%s was reported down after %v", peer, took)
	if *suite && took > limit {
		t.Errorf("%s was reported down after %v, want at most %v", peer, took, limit)
	}
}

func (r *recorder) awaitCount(t testing.TB, what, peer string, n int) {
	t.Helper()
	r.await(t, fmt.Sprintf("%d '%s' events for the peer %s", n, what, peer), func() bool { return r.count(what, peer) >= n })
}

// usedPorts holds the addresses given to tests, so that no other test takes a stopped broker's
// port.
var usedPorts sync.Map

// freePorts returns addresses that were free a moment ago, and that no other test has.
func freePorts(t testing.TB, n int) (addresses []string) {
	t.Helper()
	for len(addresses) < n {
		free, err := freeport.Addresses(1)
		testsupport.Must(t, err)
		if _, used := usedPorts.LoadOrStore(free[0], true); !used {
			addresses = append(addresses, free[0])
		}
	}
	return addresses
}

// cluster is several backbones in this process.
type cluster struct {
	t       testing.TB
	configs map[string]Config
	live    map[string]*recorder
	joining map[string]Config // the original configurations, saved by cluster.late
}

// defaultSilence is the option of newCluster for tests in which a silent peer must go down.
func defaultSilence(c *Config) { c.Silence = 0 }

// shortSilence is like defaultSilence, for tests in which the live peers must stay up meanwhile.
func shortSilence(c *Config) { c.Silence = 2 * time.Second }

// loggerOf returns a logger whose lines are shown if the test fails. They include the NATS server's,
// which say why a route was closed.
func loggerOf(t testing.TB) *slog.Logger {
	if os.Getenv("MIRRORMQ_TEST_LOG") != "" {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	var log bytes.Buffer // The handler has a lock, and the brokers stop before the cleanup reads.
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the brokers' log:\n%s", &log)
		}
	})
	return slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// newCluster configures brokers b1…bn without starting them.
func newCluster(t testing.TB, n int, change func(c *Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, configs: map[string]Config{}, live: map[string]*recorder{}}
	logger, peers := loggerOf(t), map[string]string{}
	for k, address := range freePorts(t, n) {
		peers[fmt.Sprintf("b%d", k+1)] = address
	}
	for name := range peers {
		config := Config{Name: name, Peers: maps.Clone(peers), Incarnation: uint64(name[1]), Secret: "test"}
		if !*suite {
			config.Silence = patience // On a busy machine, a live peer can be silent for seconds.
		}
		config.Logger = logger.With("broker", name)
		if change != nil {
			change(&config)
		}
		c.configs[name] = config
	}
	t.Cleanup(c.stopAll)
	return c
}

func (c *cluster) stopAll() {
	for name := range c.live {
		c.stop(name)
	}
}

func (c *cluster) start(name string, prepare ...func(r *recorder)) *recorder {
	c.t.Helper()
	r := newRecorder()
	for _, p := range prepare {
		p(r)
	}
	config := c.configs[name]
	config.Handler = r
	// The handler may be called before Start returns.
	r.mu.Lock()
	defer r.mu.Unlock()
	b := newBackbone(config.withDefaults())
	for _, conn := range b.conns {
		publish := conn.w.publish
		conn.w.publish = func(i item) {
			if i.frame != nil {
				r.frames.Add(1)
			}
			if r.drop == nil || !r.drop(i) {
				publish(i)
			}
		}
	}
	testsupport.Must(c.t, b.start())
	r.b, c.live[name] = b, r
	return r
}

// startEach starts every broker, but waits for no lane.
func (c *cluster) startEach(prepare ...func(r *recorder)) {
	c.t.Helper()
	for name := range c.configs {
		c.start(name, prepare...)
	}
}

// startAll starts every broker and waits until all lanes between them are open.
func (c *cluster) startAll(prepare ...func(r *recorder)) {
	c.t.Helper()
	c.startEach(prepare...)
	c.awaitNew(slices.Collect(maps.Keys(c.live))...)
}

// awaitNew is like awaitMesh, for brokers that have just started. While their routes are being built,
// they may come up and go down several times. So awaitNew keeps only each pair's last "up".
func (c *cluster) awaitNew(names ...string) {
	c.t.Helper()
	c.awaitMesh()
	for self, r := range c.live {
		for peer := range c.live {
			if peer != self && (slices.Contains(names, self) || slices.Contains(names, peer)) {
				r.forgetStart(peer)
			}
		}
	}
}

func (r *recorder) forgetStart(peer string) {
	up := r.last("up", peer)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = slices.DeleteFunc(r.events, func(h happening) bool {
		return h.peer == peer && (h.what == "up" || h.what == "down" || h.what == "reset")
	})
	r.events = append(r.events, up)
}

func (c *cluster) awaitMesh() {
	c.t.Helper()
	for _, r := range c.live {
		for other := range c.live {
			if other == r.b.config.Name {
				continue
			}
			r.awaitUp(c.t, other)
			for class := range Class(classes) {
				r.awaitOpen(c.t, class, other)
			}
		}
	}
}

// awaitSteady waits until two brokers are up for each other, and stay up. Until a frame has passed their
// route of the class Beats both ways, a late report that this route is missing can take a peer down again.
func (c *cluster) awaitSteady(a, b string) {
	c.t.Helper()
	c.live[a].awaitOpen(c.t, Beats, b)
	c.live[b].awaitOpen(c.t, Beats, a)
}

// awaitOpen waits until a lane accepts messages.
func (r *recorder) awaitOpen(t testing.TB, class Class, to string) {
	t.Helper()
	what := fmt.Sprintf("the %s link from %s to %s to open", class, r.b.config.Name, to)
	wait.For(t, what, func() bool { return r.b.Writable(class, to, 0) })
}

func (c *cluster) stop(name string) {
	if r, ok := c.live[name]; ok {
		delete(c.live, name)
		if err := r.b.Close(); err != nil {
			c.t.Error(err)
		}
	}
}

// laneStatus is the sending end of a lane.
type laneStatus struct {
	Open bool
	// Waiting is the part of the window in use: the bytes that the peer has not consumed, plus 64 for
	// each message. InTransit is the number of bytes that were written but have not arrived. Queued is
	// the number of frames not yet written.
	Waiting, InTransit int64
	Queued             int
}

func (o *outgoing) status(n uint8) laneStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	l := &o.mu.links[n]
	return laneStatus{
		Open: l.state == laneOpen, Waiting: l.cost - l.consumed,
		InTransit: int64(l.sent - l.received), Queued: l.queue.len(),
	}
}

// malformedFrames is a log writer that counts the frames that a backbone could not parse.
type malformedFrames struct{ atomic.Uint64 }

func (m *malformedFrames) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(errFrame.Error())) {
		m.Add(1)
	}
	return len(line), nil
}

func (m *malformedFrames) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(m, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// wires holds a proxy for each pair of brokers and each direction of dialing.
type wires map[[2]string]*proxy.Proxy

// wire puts proxies between all brokers. Call it before they start.
func (c *cluster) wire() wires {
	w := wires{}
	for name, config := range c.configs {
		for peer := range config.Peers {
			if peer != name {
				p := proxy.Start(c.t, c.configs[peer].Peers[peer])
				w[[2]string{name, peer}], config.Peers[peer] = p, p.Address()
			}
		}
	}
	c.t.Cleanup(c.stopAll) // The brokers stop before the proxies do.
	return w
}

func (w wires) between(a, b string, mode proxy.Mode) {
	w[[2]string{a, b}].Set(mode, mode)
	w[[2]string{b, a}].Set(mode, mode)
}
