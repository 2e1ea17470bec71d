package backbone

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// marked is the Exceptions of a broker whose cluster may get its id later.
type marked struct {
	noExceptions
	address string
	cluster atomic.Uint64
}

func (m *marked) Mark() Mark {
	mark := Mark{Cluster: m.cluster.Load()}
	mark.AddFounder("b1", m.address)
	return mark
}

// newMarkedCluster configures brokers that have no secret. The function returns the mark for a name.
func newMarkedCluster(t *testing.T, s *server.Server, n int, mark func(name string) *marked) *cluster {
	return newCluster(t, n, func(c *Config) {
		onNATS(s, "")(c)
		c.Exceptions = mark(c.Name)
	})
}

func (r *recorder) awaitKin(t *testing.T, set uint64) {
	t.Helper()
	r.await(t, "the peers to be known as kin", func() bool { return r.b.gate.kin.Load() == set })
}

func TestANamesakeGetsNoMessageOfAnotherCluster(t *testing.T) {
	t.Parallel()
	s := newNATS(t, server.Options{})
	var clusters []*cluster
	for id, address := range []string{"here", "there"} {
		mark := &marked{address: address}
		c := newMarkedCluster(t, s, 2, func(string) *marked { return mark })
		c.startAll()
		mark.cluster.Store(uint64(id + 1))
		c.live["b1"].awaitKin(t, 1<<1)
		clusters = append(clusters, c)
	}
	// This client has the subscription that b2 shares with its namesakes.
	nc, err := nats.Connect(s.ClientURL())
	testsupport.Must(t, err)
	defer nc.Close()
	shared, err := nc.SubscribeSync(clusters[0].live["b2"].b.ownSubject(Replication))
	testsupport.Must(t, err)
	testsupport.Must(t, nc.Flush())
	for i, c := range clusters {
		c.live["b1"].deliver(t, []byte{byte(i)}, c.live["b2"])
	}
	testsupport.Must(t, nc.Flush())
	if n, _, _ := shared.Pending(); n != 0 {
		t.Errorf("the shared subject has carried %d frames, want none", n)
	}
}

func TestOneMessageReachesKinAndAnEmptyBroker(t *testing.T) {
	t.Parallel()
	c := newMarkedCluster(t, newNATS(t, server.Options{}), 3, func(name string) *marked {
		mark := &marked{address: "here"}
		if name != "b3" {
			mark.cluster.Store(1)
		}
		return mark
	})
	c.startAll()
	c.live["b1"].awaitKin(t, 1<<1)
	c.live["b1"].deliver(t, []byte("for both"), c.live["b2"], c.live["b3"])
}

func TestAnEmptyNamesakeDisplacesNoRunningBroker(t *testing.T) {
	t.Parallel()
	s, member := newNATS(t, server.Options{}), &marked{address: "here"}
	member.cluster.Store(1)
	c := newMarkedCluster(t, s, 2, func(string) *marked { return member })
	c.startAll()
	empty := newMarkedCluster(t, s, 2, func(string) *marked { return &marked{address: "here"} }).start("b2")
	wait.For(t, "many hellos of the namesake", func() bool {
		link := empty.b.uplink.remotes[Beats].link.Load()
		return link != nil && link.Stats().OutMsgs > 20
	})
	c.expectTraffic(t)
	if downs, ups := c.live["b1"].count("down", "b2"), empty.count("up", "b1"); downs != 0 || ups != 0 {
		t.Errorf("b1 has lost b2 %d times, and has come up at the namesake %d times, want neither", downs, ups)
	}
}

func TestAnEmptyNamesakeDisplacesNoBrokerDuringAPause(t *testing.T) {
	t.Parallel()
	s, member := newNATS(t, server.Options{}), &marked{address: "here"}
	member.cluster.Store(1)
	var pause sync.RWMutex // While it is held, the members send no hellos, and their timeouts rest.
	c := newCluster(t, 2, func(c *Config) {
		onNATS(s, "")(c)
		c.Exceptions, c.Silence = member, time.Second
		c.Beat = func() []byte {
			pause.RLock()
			defer pause.RUnlock()
			return nil
		}
	})
	c.startAll()
	empty := newCluster(t, 2, func(c *Config) {
		onNATS(s, "")(c)
		c.Exceptions, c.Silence = &marked{address: "here"}, time.Hour // So its hellos go on echoing b1's epoch.
	}).start("b2")
	awaitMessages := func(n uint64) {
		wait.For(t, "the namesake to connect", func() bool { return empty.b.uplink.remotes[Beats].link.Load() != nil })
		link := empty.b.uplink.remotes[Beats].link.Load()
		n += link.Stats().OutMsgs
		wait.For(t, "many hellos of the namesake", func() bool { return link.Stats().OutMsgs > n })
	}
	awaitMessages(10)
	func() {
		pause.Lock()
		defer pause.Unlock()
		awaitMessages(4 * uint64(c.live["b1"].b.config.Silence/helloEvery)) // With their padding, these take twice the Silence.
	}()
	awaitMessages(10)
	if downs := c.live["b1"].count("down", "b2"); downs != 0 {
		t.Fatalf("b1 has lost b2 %d times, want never", downs)
	}
	c.expectTraffic(t)
}
