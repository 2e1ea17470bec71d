package backbone

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// late makes the named brokers latecomers: they are no longer founders, and can join later. They
// must be the brokers with the highest numbers. Call this method before the cluster starts.
func (c *cluster) late(names ...string) {
	c.joining = map[string]Config{}
	founders := slices.DeleteFunc(slices.Sorted(maps.Keys(c.configs)), func(name string) bool { return slices.Contains(names, name) })
	for name, config := range c.configs {
		c.joining[name] = config
		config.Founders, config.Slots, config.Peers = founders, map[string]uint8{}, maps.Clone(config.Peers)
		for k, other := range names {
			if other == name {
				config.Slots[name] = uint8(len(founders) + k)
			} else {
				delete(config.Peers, other)
			}
		}
		c.configs[name] = config
	}
}

// join starts a broker and adds it to the running cluster.
func (c *cluster) join(name string, prepare ...func(r *recorder)) *recorder {
	c.t.Helper()
	own := c.configs[name]
	for other := range c.live {
		c.introduce(name, other)
		if slot, joined := c.configs[other].Slots[other]; joined {
			own.Peers[other], own.Slots[other] = c.joining[name].Peers[other], slot
		}
	}
	return c.start(name, prepare...)
}

// introduce adds a joining broker to a running broker's peers.
func (c *cluster) introduce(name, to string) {
	c.t.Helper()
	config, slot, address := c.configs[to], c.configs[name].Slots[name], c.joining[to].Peers[name]
	config.Peers[name], config.Slots[name] = address, slot // For the running broker's next start.
	testsupport.Must(c.t, c.live[to].b.AddPeer(name, slot, address))
}

// traffic sends messages between the brokers in all classes.
type traffic struct {
	*ledger
	stop    chan struct{}
	senders sync.WaitGroup
	mu      sync.Mutex
	names   []string
}

// watch forwards a broker's handler calls to the ledger.
func (x *traffic) watch(name string) func(r *recorder) {
	return func(r *recorder) {
		r.forget = true
		r.watch = func(h happening) { x.heard(name, h) }
	}
}

func (x *traffic) add(name string, r *recorder) {
	x.mu.Lock()
	x.names = append(x.names, name)
	x.mu.Unlock()
	x.senders.Go(func() { x.send(name, r) })
}

func (x *traffic) send(from string, r *recorder) {
	ticker := time.NewTicker(30 * time.Millisecond)
	defer ticker.Stop()
	for k := 0; ; k++ {
		x.mu.Lock()
		to := slices.DeleteFunc(slices.Clone(x.names), func(name string) bool { return name == from })
		x.mu.Unlock()
		if k%3 == 0 && len(to) > 1 {
			to = to[k/3%len(to):][:1]
		}
		class, size := Class(k%classes), 100
		if k%15 == 0 {
			size = 40_000 // More than a frame.
		}
		head := x.sending(class, from, to)
		x.sent(class, from, to, head, r.b.SendLane(class, to, head, make([]byte, size)))
		select {
		case <-ticker.C:
		case <-x.stop:
			return
		}
	}
}

// between returns how many messages the broker "to" has received from the broker "from".
func (x *traffic) between(from, to string) (n uint64) {
	x.ledger.mu.Lock()
	defer x.ledger.mu.Unlock()
	for class := range Class(classes) {
		n += x.last[way{class, from, to}]
	}
	return n
}

// An overloaded machine can also break lanes, so the test makes several attempts.
func TestJoinsAndRemovalsDoNotDisturbOtherLanes(t *testing.T) {
	t.Parallel()
	const attempts = 4
	for attempt := range attempts {
		lost := 0
		if !t.Run(fmt.Sprint(attempt), func(t *testing.T) { lost = joinAndLeave(t) }) || lost == 0 {
			return
		}
	}
	t.Errorf("links lost messages in all %d attempts, want one attempt without loss", attempts)
}

// joinAndLeave returns the number of losses reported to the brokers.
func joinAndLeave(t *testing.T) (lost int) {
	var malformed malformedFrames
	// Many brokers in one busy process are slow. A slow broker must not be taken for a lost peer.
	c := newCluster(t, 5, func(c *Config) { c.Silence, c.Logger = 20*time.Second, malformed.logger() })
	c.late("b4", "b5")
	x := &traffic{ledger: newLedger(), stop: make(chan struct{})}
	for _, name := range []string{"b1", "b2", "b3"} {
		c.start(name, x.watch(name))
	}
	c.awaitNew("b1", "b2", "b3")
	for _, name := range []string{"b1", "b2"} {
		x.add(name, c.live[name])
	}
	for _, name := range []string{"b4", "b5"} {
		r := c.join(name, x.watch(name))
		c.awaitNew(name)
		x.add(name, r)
	}
	b3 := c.live["b3"]
	delete(c.live, "b3")
	defer b3.b.Close()
	for _, r := range c.live {
		r.b.RemovePeer("b3")
		r.awaitNoDials(t, "b3")
	}
	before := map[way]uint64{}
	c.eachPair(func(name string, _ *recorder, peer string) { before[way{from: peer, to: name}] = x.between(peer, name) })
	c.eachPair(func(name string, r *recorder, peer string) {
		r.await(t, "messages from "+peer, func() bool { return x.between(peer, name) > before[way{from: peer, to: name}]+20 })
	})
	close(x.stop)
	x.senders.Wait()
	c.awaitIdle()
	x.report(t)
	c.eachPair(func(name string, r *recorder, peer string) {
		if n := r.count("broken", peer) + r.count("reset", peer) + r.count("down", peer); n != 0 {
			t.Logf("%s got %d reports of lost messages on its links with %s", name, n, peer)
			lost += n
		}
	})
	if lost != 0 {
		return lost
	}
	if missing := x.unexplained(); missing != "" {
		t.Errorf("messages did not arrive: %s", missing)
	}
	b1 := c.live["b1"]
	if peers := len(b1.b.roster().others); peers != 3 || malformed.Load() != 0 {
		t.Errorf("b1 has %d peers, and %d frames were malformed; want 3 and 0", peers, malformed.Load())
	}
	frames := b1.frames.Load()
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2", "b4", "b5"}, x.sending(Gateway, "b1", nil)))
	c.awaitIdle()
	if n := b1.frames.Load() - frames; n != 1 {
		t.Errorf("one message to a founder and two brokers that joined later took %d frames, want 1", n)
	}
	return 0
}

// eachPair calls f for each ordered pair of running brokers.
func (c *cluster) eachPair(f func(name string, r *recorder, peer string)) {
	for name, r := range c.live {
		for peer := range c.live {
			if peer != name {
				f(name, r, peer)
			}
		}
	}
}

// awaitIdle waits until all sent messages have been consumed.
func (c *cluster) awaitIdle() {
	c.t.Helper()
	wait.Until(c.t, "all messages to be consumed", c.owed)
}

func TestARemovedBrokerIsIgnored(t *testing.T) {
	// Not parallel: other clusters in this process would make this test's brokers time out.
	c := newCluster(t, 3, func(c *Config) {
		c.Window = 1 << 20
		if c.Name == "b3" {
			shortSilence(c)
		}
	})
	w := c.wire()
	c.startAll()
	b1, b2, b3 := c.live["b1"], c.live["b2"], c.live["b3"]
	w.between("b1", "b3", proxy.Silent)
	for b1.b.SendLane(Transfer, []string{"b2", "b3"}, make([]byte, 100_000)) == nil {
	}
	b1.b.RemovePeer("b3")
	b2.b.RemovePeer("b3")
	w.between("b1", "b3", proxy.Passes)
	if n := b1.count("down", "b3"); n != 1 {
		t.Errorf("b1 was told %d times that b3 is down, want 1", n)
	}
	testsupport.ExpectError(t, "sending to a removed broker", b1.b.SendLane(Transfer, []string{"b3"}, nil), errUnknownPeer)
	if l := b1.b.conns[Transfer].out.status(2); l != (laneStatus{}) {
		t.Errorf("the removed link's status is %+v, want the zero value", l)
	}
	// b3 is unaware of its removal. It keeps sending until it sees its peers as down.
	for b3.b.SendLane(Gateway, []string{"b1", "b2"}, []byte("still here")) == nil {
	}
	b3.awaitCount(t, "down", "b1", 1)
	b3.awaitCount(t, "down", "b2", 1)
	for _, r := range []*recorder{b1, b2} {
		if ups, messages := r.count("up", "b3"), r.count("message", "b3"); ups != 1 || messages != 0 {
			t.Errorf("%s was told %d times that b3 is up, and got %d messages; want 1 and 0", r.b.config.Name, ups, messages)
		}
	}

	for _, r := range []*recorder{b1, b2} {
		r.awaitNoDials(t, "b3")
	}

	// b3 comes back at its old slot, with fresh state.
	c.stop("b3")
	for _, r := range []*recorder{b1, b2} {
		testsupport.Must(t, r.b.AddPeer("b3", 2, r.b.config.Peers["b3"]))
	}
	c.start("b3")
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Transfer, []string{"b3"}, []byte("again")))
	c.live["b3"].awaitCount(t, "message", "b1", 1)
}

// awaitNoDials waits until r's server no longer dials the named broker.
func (r *recorder) awaitNoDials(t *testing.T, name string) {
	t.Helper()
	r.await(t, "the end of the dials to "+name, func() bool {
		v, err := embeddedOf(r.b).Varz(nil)
		testsupport.Must(t, err)
		return !slices.Contains(v.Cluster.URLs, r.b.config.Peers[name])
	})
}

// b3 is removed and does not know it. b4 takes over b3's slot.
func TestReusedSlotExcludesTheRemovedBroker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4, func(c *Config) {
		if c.Name == "b3" {
			shortSilence(c)
		}
	})
	c.late("b3", "b4")
	c.configs["b4"].Slots["b4"] = 2
	c.start("b1")
	c.start("b2")
	b3 := c.join("b3")
	c.awaitMesh()
	for _, name := range []string{"b1", "b2"} {
		c.live[name].b.RemovePeer("b3")
	}
	delete(c.live, "b3")
	defer b3.b.Close()
	b4 := c.join("b4")
	c.awaitNew("b4")
	for _, name := range []string{"b1", "b2"} {
		r := c.live[name]
		testsupport.Must(t, r.b.SendLane(Gateway, []string{"b4"}, []byte("for b4")))
		b4.awaitCount(t, "message", name, 1)
	}
	for _, name := range []string{"b1", "b2"} {
		b3.awaitDown(t, name)
		if n := b3.count("message", name); n != 0 {
			t.Errorf("b3 got %d messages from %s, want 0", n, name)
		}
		if ups, downs := c.live[name].count("up", "b4"), c.live[name].count("down", "b4"); ups != 1 || downs != 0 {
			t.Errorf("%s saw b4 come up %d times and go down %d times, want 1 and 0", name, ups, downs)
		}
	}
}

func TestRestartedFounderReconnectsToJoinedBrokers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, nil)
	c.late("b3")
	c.start("b1")
	c.start("b2")
	b3 := c.join("b3")
	c.awaitMesh()
	c.stop("b1")
	b3.awaitDown(t, "b1")
	b1 := c.start("b1")
	c.awaitMesh()
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2", "b3"}, []byte("back")))
	b3.awaitCount(t, "message", "b1", 1)
	c.live["b2"].awaitCount(t, "message", "b1", 1)
}

func TestJoinedBrokerRelaysBetweenFounders(t *testing.T) {
	// Not parallel: other clusters in this process would make this test's brokers time out.
	c := newCluster(t, 3, func(config *Config) { config.Detours = func() bool { return true } })
	w := c.wire()
	c.late("b3")
	b1, b2 := c.start("b1"), c.start("b2")
	c.join("b3")
	c.awaitMesh()
	w.between("b1", "b2", proxy.Broken)
	b1.awaitDetour(t, "b2")
	b2.awaitDetour(t, "b1")
	b1.awaitOpen(t, Gateway, "b2")
	testsupport.Must(t, b1.b.SendLane(Gateway, []string{"b2", "b3"}, []byte("around")))
	b2.awaitCount(t, "message", "b1", 1)
	c.live["b3"].awaitCount(t, "message", "b1", 1)
	// Without b3 there is no relay.
	b1.b.RemovePeer("b3")
	b1.awaitDirect(t, "b2")
	b1.awaitDown(t, "b2")
}

func TestInvalidSlotsAreRejected(t *testing.T) {
	good := Config{Name: "a", Handler: newRecorder(), Founders: []string{"a", "c"}, Slots: map[string]uint8{"b": 2}, Peers: map[string]string{"a": "127.0.0.1:0", "b": "127.0.0.1:0"}}
	testsupport.Must(t, good.withDefaults().validate())
	for what, change := range map[string]func(c *Config){
		"unsorted founders":                   func(c *Config) { c.Founders = []string{"c", "a"} },
		"a founder listed twice":              func(c *Config) { c.Founders = []string{"a", "a"} },
		"a joined broker without a slot":      func(c *Config) { c.Slots = nil },
		"a joined broker in a founder's slot": func(c *Config) { c.Slots = map[string]uint8{"b": 1} },
		"a slot number that is too high":      func(c *Config) { c.Slots = map[string]uint8{"b": 64} },
		"a founder listed in Slots":           func(c *Config) { c.Slots = map[string]uint8{"b": 2, "a": 3} },
		"two brokers in one slot": func(c *Config) {
			c.Peers = map[string]string{"a": "127.0.0.1:0", "b": "127.0.0.1:0", "d": "127.0.0.1:0"}
			c.Slots = map[string]uint8{"b": 2, "d": 2}
		},
	} {
		config := good
		change(&config)
		testsupport.ExpectError(t, what+": validate", config.withDefaults().validate(), errConfig)
	}

	b := newBackbone(good.withDefaults())
	for _, row := range []struct {
		name    string
		slot    uint8
		address string
		fits    bool
	}{
		{"d", 1, "127.0.0.1:1", false},
		{"d", 2, "127.0.0.1:1", false},
		{"d", 64, "127.0.0.1:1", false},
		{"d", 3, "127.0.0.1", false},
		{"d", 3, "127.0.0.1:1", true},
		{"d", 3, "127.0.0.1:2", true},
		{"d", 4, "127.0.0.1:2", false},
		{"c", 3, "127.0.0.1:1", false},
		{"c", 1, "127.0.0.1:1", true},
		{"a", 0, "127.0.0.1:1", true},
	} {
		err := b.AddPeer(row.name, row.slot, row.address)
		if fits := err == nil; fits != row.fits || (err != nil && !errors.Is(err, errConfig)) {
			t.Errorf("%+v: AddPeer returned %v, want nil if the slot fits and ErrConfig otherwise", row, err)
		}
	}
	want := map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:0", "c": "127.0.0.1:1", "d": "127.0.0.1:2"}
	if got := b.roster().peers(); !maps.Equal(got, want) {
		t.Errorf("the peers are %v, want %v", got, want)
	}
}
