package backbone

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// natsCluster is three NATS servers. All their connections pass through proxies.
type natsCluster struct {
	t       *testing.T
	servers [3]*server.Server
	clients [3]*proxy.Proxy
	routes  map[[2]int]*proxy.Proxy // from a server to one with a lower index
	log     keptLog                 // of the brokers
}

// newNATSCluster starts servers that announce each other to their clients, unless they are hidden.
func newNATSCluster(t *testing.T, isHidden bool) *natsCluster {
	n := &natsCluster{t: t, routes: map[[2]int]*proxy.Proxy{}}
	// The servers advertise this dead end for routes, so that none finds a way around the proxies.
	deadEnd := proxy.Start(t, freePorts(t, 1)[0])
	deadEnd.Break()
	for i := range n.servers {
		address := freePorts(t, 1)[0]
		n.clients[i] = proxy.Start(t, address)
		options := server.Options{
			Port: int(netip.MustParseAddrPort(address).Port()), ClientAdvertise: n.clients[i].Address(),
			Username: "broker", Password: "hidden",
			Cluster: server.ClusterOpts{Name: "nats", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1, Advertise: deadEnd.Address(), NoAdvertise: isHidden},
		}
		for j := range i {
			route := proxy.Start(t, n.servers[j].ClusterAddr().String())
			n.routes[[2]int{i, j}] = route
			options.Routes = append(options.Routes, &url.URL{Scheme: "nats", Host: route.Address()})
		}
		n.servers[i] = newNATS(t, options)
	}
	wait.For(t, "the routes of NATS", func() bool {
		return !slices.ContainsFunc(n.servers[:], func(s *server.Server) bool { return s.NumRoutes() != 2 })
	})
	return n
}

// startBrokers starts a broker for each address, which is the only one in that broker's settings.
func (n *natsCluster) startBrokers(addresses ...string) *cluster {
	c := newCluster(n.t, len(addresses), func(c *Config) {
		c.NATS = "nats://broker:hidden@" + addresses[c.Name[1]-'1']
		c.Logger = slog.New(slog.NewTextHandler(&n.log, nil)).With("self", c.Name)
	})
	n.t.Cleanup(func() {
		if n.t.Failed() {
			n.t.Logf("the brokers' log:\n%s", n.log.String())
		}
	})
	c.startAll()
	return c
}

// place starts a broker on each of the given servers.
func (n *natsCluster) place(servers ...int) *cluster {
	var addresses []string
	for _, i := range servers {
		addresses = append(addresses, n.clients[i].Address())
	}
	return n.startBrokers(addresses...)
}

// isolate sets the mode of a server's routes.
func (n *natsCluster) isolate(i int, mode proxy.Mode) {
	for ends, route := range n.routes {
		if slices.Contains(ends[:], i) {
			route.Set(mode, mode)
		}
	}
}

func (n *natsCluster) freeze(i int) {
	n.isolate(i, proxy.Silent)
	n.clients[i].Set(proxy.Silent, proxy.Silent)
}

// expectTraffic waits until new datagrams of all classes pass between all live brokers, and then new messages.
func (c *cluster) expectTraffic(t *testing.T) {
	t.Helper()
	began := time.Now()
	wait.For(t, "all brokers to reach each other", func() bool {
		isComplete := true
		for from, sender := range c.live {
			for to, receiver := range c.live {
				for class := range Class(classes) {
					if from != to && !receiver.hasDatagram(class, from, began.String()) {
						_ = sender.b.Send(class, to, []byte(began.String())) // The peer may be down.
						isComplete = false
					}
				}
			}
		}
		return isComplete
	})
	for from, sender := range c.live {
		for to, receiver := range c.live {
			if from != to {
				sender.deliver(t, []byte(to+began.String()), receiver)
			}
		}
	}
	took := time.Since(began)
	t.Logf("the pause took %v", took)
	if limit := 5 * time.Second; *suite && took > limit {
		t.Errorf("the pause took %v, want at most %v", took, limit)
	}
}

func (r *recorder) hasDatagram(class Class, from, payload string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.ContainsFunc(r.events, func(h happening) bool {
		return h.what == "datagram" && h.class == class && h.peer == from && string(h.payload) == payload
	})
}

const movedText = "the NATS servers don't reach each other"

func TestAllBrokersGoOnWhenANATSServerLosesItsRoutes(t *testing.T) {
	t.Parallel()
	for k := range 27 {
		if testing.Short() && k%5 != 0 { // Each placement runs three servers and three brokers.
			continue
		}
		placement, mode := []int{k / 9, k / 3 % 3, k % 3}, []proxy.Mode{proxy.Broken, proxy.Silent}[k%2]
		t.Run(fmt.Sprint(placement, mode), func(t *testing.T) {
			t.Parallel()
			n := newNATSCluster(t, false)
			c := n.place(placement...)
			n.isolate(0, mode)
			c.expectTraffic(t)
			isSplit := slices.Min(placement) == 0 && slices.Max(placement) > 0
			log := n.log.String()
			// On a starved machine, a broker can lose its server, and so leave it before a scout has found a better one.
			mayHaveLeft := isSplit && strings.Contains(log, "lost the connection to NATS")
			if strings.Contains(log, movedText) != isSplit && !mayHaveLeft {
				t.Errorf("want %q in the log exactly if the brokers were split: %v", movedText, isSplit)
			}
			if strings.Contains(log, "MTU") || strings.Contains(log, "hidden") {
				t.Error("want no MTU and no password in the log")
			}
		})
	}
}

func TestAllBrokersGoOnAfterOtherFaultsOfNATS(t *testing.T) {
	t.Parallel()
	kill := func(n *natsCluster) { n.servers[0].Shutdown() }
	freeze := func(n *natsCluster) { n.freeze(0) }
	isolate := func(n *natsCluster) { n.isolate(0, proxy.Broken) }
	for name, row := range map[string]struct {
		placement []int
		fault     func(*natsCluster)
	}{
		"a killed server":                  {[]int{0, 1, 2}, kill},
		"a killed server with all brokers": {[]int{0, 0, 0}, kill},
		"a frozen server":                  {[]int{0, 0, 2}, freeze},
		"a frozen server with all brokers": {[]int{0, 0, 0}, freeze},
		"one cut route":                    {[]int{0, 1, 2}, func(n *natsCluster) { n.routes[[2]int{2, 0}].Break() }},
		"one cut direction":                {[]int{0, 1, 2}, func(n *natsCluster) { n.routes[[2]int{2, 0}].Set(proxy.Silent, proxy.Passes) }},
		"one against one":                  {[]int{0, 1}, isolate},
		"two against two":                  {[]int{0, 1, 0, 2}, isolate},
		"no routes at all":                 {[]int{0, 1, 2}, func(n *natsCluster) { isolate(n); n.isolate(1, proxy.Broken) }},
		"only the first broker can move":   {[]int{0, 1}, func(n *natsCluster) { isolate(n); n.clients[0].Rewrite(silence) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNATSCluster(t, false)
			c := n.place(row.placement...)
			row.fault(n)
			c.expectTraffic(t)
		})
	}
}

// silence ends a connection before its first byte.
func silence(io.Reader) io.Reader { return strings.NewReader("") }

func TestAFrozenNATSServerIsLeftAlthoughTheSocketsAreFull(t *testing.T) {
	t.Parallel()
	n := newNATSCluster(t, false)
	c := n.place(0, 0)
	n.freeze(0)
	for range 64 {
		for class := range Class(classes) {
			_ = c.live["b1"].b.Send(class, "b2", make([]byte, mebibyte/4)) // The queue may be full.
		}
	}
	c.expectTraffic(t)
}

// The test runs alone. Other tests' floods can stall this process for seconds, and a broker rightly leaves a silent server.
func TestNoBrokerChangesItsNATSServerForAPeerThatIsDown(t *testing.T) {
	n := newNATSCluster(t, false)
	c := n.place(0, 1, 2)
	connections := func() (total uint64) {
		for _, s := range n.servers {
			figures, err := s.Varz(nil)
			testsupport.Must(t, err)
			total += figures.TotalConnections
		}
		return total
	}
	for _, name := range []string{"b3", "b2"} { // b1 ends up without a majority.
		c.stop(name)
		twoRounds := connections() + uint64(2*len(c.live)*len(n.servers))
		wait.For(t, "the brokers to look for "+name, func() bool { return connections() >= twoRounds })
		c.expectTraffic(t)
	}
	if log := n.log.String(); strings.Contains(log, "WARN") {
		t.Error("want no warning in the log")
	}
}

// balance returns the address of a load balancer, which gives its connections to the servers in turn.
func (n *natsCluster) balance() string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(n.t, err)
	var running sync.WaitGroup
	carry := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		to.Close()
	}
	running.Go(func() {
		for i := 0; ; i++ {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", n.clients[i%len(n.clients)].Address())
			if err != nil {
				near.Close()
				continue
			}
			running.Go(func() { carry(near, far) })
			running.Go(func() { carry(far, near) })
		}
	})
	n.t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return listener.Addr().String()
}

func TestBrokersBehindALoadBalancerGoOnWhenNATSLosesItsRoutes(t *testing.T) {
	t.Parallel()
	n := newNATSCluster(t, true)
	balancer := n.balance()
	c := n.startBrokers(balancer, balancer, balancer)
	n.isolate(0, proxy.Broken)
	n.isolate(1, proxy.Broken)
	c.expectTraffic(t)
}
