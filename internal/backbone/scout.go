package backbone

import (
	"context"
	"math/bits"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Scouting. An external server that loses its routes keeps its clients, and tells them nothing. To a broker, that looks
// like the end of some peers. So a broker that misses a peer listens at each other server for a moment, on an extra
// connection. Peers of every release keep sending their hellos, so these show which peers that server reaches.
//
// The broker moves only to a server that reaches more peers. Smaller groups thus join the largest one, which never
// pauses. A rejected alternative was to try the next server blindly. That would interrupt brokers whose peers are
// simply down, and two brokers could chase each other.

const (
	// missAfter is how long a peer's hellos must be missing before this broker scouts. It checks twice as often.
	missAfter = 5 * helloEvery
	// scoutFor is how long a scout listens.
	scoutFor = 3 * helloEvery
	// The pause between two rounds of scouts begins at missAfter, and doubles up to maxScoutPause.
	maxScoutPause = 4 * time.Second
	// balancedScouts is how many scouts go to an address that is the only one known, and so may be a load balancer's.
	balancedScouts = 3
)

// awaitBetterServer returns a server that reaches more peers. It gives up if a connection closes, or ctx ends.
func (u *uplink) awaitBetterServer(ctx context.Context) (natsServer, bool) {
	ticker := time.NewTicker(missAfter / 2)
	defer ticker.Stop()
	var missed uint64
	connected := time.Now()
	due, pause := connected, missAfter
	for {
		select {
		case <-ticker.C:
		case <-u.lost:
			return natsServer{}, false
		case <-ctx.Done():
			return natsServer{}, false
		}
		now := time.Now()
		u.updateMark()
		u.announced.learn(u.remotes[Beats].link.Load(), now)
		if now.Sub(connected) < missAfter {
			continue
		}
		missing := u.b.roster().set &^ u.b.greetedSince(now.Add(-missAfter))
		if missing&^missed != 0 {
			due, pause = now, missAfter
		}
		missed = missing
		if missing == 0 || now.Before(due) {
			continue
		}
		better, outcome := u.scout(ctx, pause > missAfter)
		if outcome != foundNothing {
			return better, outcome == foundBetter
		}
		// Without jitter, brokers that take turns at a load balancer would each get the same server every time.
		due, pause = time.Now().Add(pause+rand.N(missAfter)), min(2*pause, maxScoutPause)
	}
}

// scoutOutcome says how a round of scouts has ended.
type scoutOutcome uint8

const (
	foundNothing scoutOutcome = iota
	foundBetter
	lostOwnServer
)

// scout listens at all servers at once, and returns the first one that is better than this broker's.
func (u *uplink) scout(ctx context.Context, hasWaited bool) (natsServer, scoutOutcome) {
	type report struct {
		server natsServer
		peers  uint64
	}
	var scouts sync.WaitGroup
	defer scouts.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	servers, began := u.servers(ctx), time.Now()
	if len(servers) == 1 {
		servers = slices.Repeat(servers, balancedScouts)
	}
	reports := make(chan report, len(servers))
	for _, s := range servers {
		scouts.Go(func() {
			s, peers := u.listenAt(ctx, s)
			reports <- report{s, peers}
		})
	}
	for range servers {
		select {
		case r := <-reports:
			if isBetter(u.b.self, u.b.greetedSince(began), r.peers, hasWaited) {
				return r.server, foundBetter
			}
		case <-u.lost:
			return natsServer{}, lostOwnServer
		}
	}
	return natsServer{}, foundNothing
}

// listenAt returns a server with its id, and the set of peers whose hellos arrive there. The set is empty if the server
// fails, or is this broker's own.
func (u *uplink) listenAt(ctx context.Context, s natsServer) (natsServer, uint64) {
	b := u.b
	link, err := u.dialer.dial(ctx, s, "looks for other brokers", nats.ErrorHandler(b.conns[Beats].failedExternal))
	if err != nil {
		return s, 0
	}
	defer link.close()
	if link.server.id == u.remotes[Beats].link.Load().server.id {
		return s, 0
	}
	var peers atomic.Uint64
	_, err = link.Subscribe(b.ownSubject(Beats), func(m *nats.Msg) { peers.Or(b.greeterOf(link.Conn, m)) })
	if err != nil || base.Sleep(ctx, scoutFor) != nil {
		return s, 0
	}
	heard := peers.Load()
	_ = base.Sleep(ctx, helloEvery) // The hello of a peer that has just started must have time to pass the own server too.
	return link.server, heard & b.roster().set
}

// isBetter reports whether a broker that hears one set of peers here should move to where another set is heard.
//
// Two groups of the same size would swap their servers. So the group with the lowest broker number stays at first.
// If the other group has not come after a round of scouts, it may be unable to.
func isBetter(self uint8, here, there uint64, hasWaited bool) bool {
	gain := bits.OnesCount64(there) - bits.OnesCount64(here)
	if gain != 1 || hasWaited {
		return gain > 0
	}
	lowest := bits.TrailingZeros64((here | 1<<self) ^ there)
	return hasBit(there, uint8(lowest))
}
