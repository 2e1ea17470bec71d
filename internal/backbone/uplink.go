package backbone

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// natsRetryPause is the time between two rounds of attempts to connect to the external servers.
	natsRetryPause = 100 * time.Millisecond
	// maxStrays bounds the connections that a load balancer may give to other servers than the wanted one.
	maxStrays = 64
)

// uplink keeps the connections of all classes on one external server. So they reach the same peers, and the hellos
// speak for all classes. It changes the server if that fails, or if another one reaches more peers (scout.go).
type uplink struct {
	b       *Backbone
	dialer  *natsDialer
	remotes [classes]*remote
	mark    atomic.Pointer[ownMark]
	lost    chan struct{} // holds a token after a connection in use has closed
	cancel  context.CancelFunc
	running sync.WaitGroup

	// The goroutine of run owns the other fields.
	announced announcedServers
	warned    map[string]bool // the errors that were logged since warnedAt
	warnedAt  time.Time
}

func newUplink(b *Backbone) *uplink {
	u := &uplink{b: b, dialer: newNATSDialer(&b.config), lost: make(chan struct{}, 1), announced: announcedServers{}}
	u.mark.Store(b.newOwnMark(Mark{}))
	for class, c := range b.conns {
		u.remotes[class] = &remote{c: c}
	}
	return u
}

// start connects in the background, because the servers may not be reachable yet.
func (u *uplink) start() {
	ctx, cancel := context.WithCancel(context.Background())
	u.cancel = cancel
	u.running.Go(func() { u.run(ctx) })
}

// stop closes the connections, and waits for that.
func (u *uplink) stop() {
	u.cancel()
	u.running.Wait()
}

func (u *uplink) run(ctx context.Context) {
	defer u.disconnect()
	var left natsServer
	for u.connect(ctx, left) {
		left = u.stay(ctx)
		u.disconnect()
		_ = base.Sleep(ctx, reconnectWait) // connect checks ctx.
	}
}

// connect tries all servers until one has all classes, and tries the one that this broker has just left last. It goes
// on after a refused login, which may be temporary. It returns false if ctx has ended.
func (u *uplink) connect(ctx context.Context, left natsServer) bool {
	for ctx.Err() == nil {
		servers := u.servers(ctx)
		if i := slices.IndexFunc(servers, left.hasAddressOf); i >= 0 {
			servers = slices.Concat(servers[:i], servers[i+1:], servers[i:i+1])
		}
		for _, s := range servers {
			if u.fill(ctx, s) {
				u.b.config.Logger.Info("connected to NATS", "server", s.address())
				return true
			}
			u.disconnect()
		}
		_ = base.Sleep(ctx, natsRetryPause)
	}
	return false
}

// servers returns the configured servers, and then those that NATS has announced.
func (u *uplink) servers(ctx context.Context) []natsServer {
	return u.announced.appendTo(resolve(ctx, u.dialer.urls))
}

// stay moves to better servers, and mends single connections. It returns the server that has failed in the end.
func (u *uplink) stay(ctx context.Context) natsServer {
	for {
		s := u.remotes[Beats].link.Load().server
		better, isFound := u.awaitBetterServer(ctx)
		switch {
		case ctx.Err() != nil:
			return s
		case isFound:
			u.b.config.Logger.Warn("the NATS servers don't reach each other, so this broker moves to one that reaches more brokers: check their routes",
				"from", s.address(), "to", better.address())
			u.disconnect()
			s = better
		case !u.outlivesLoss():
			return s
		}
		if !u.fill(ctx, s) {
			return s
		}
	}
}

// outlivesLoss drops the closed connections, and reports whether the server still answers. A server closes a single
// connection if its client reads too slowly. The peers should not take that for this broker's crash.
func (u *uplink) outlivesLoss() bool {
	beats := u.remotes[Beats].link.Load()
	err := beats.FlushTimeout(u.dialer.timeout() / 2)
	if err != nil {
		u.b.config.Logger.Warn("lost the connection to NATS", "server", beats.server.address(), "err", cmp.Or(beats.LastError(), err))
		return false
	}
	for _, r := range u.remotes {
		if link := r.link.Load(); link.IsClosed() {
			u.b.config.Logger.Warn("lost the connection to NATS", "server", link.server.address(), "class", r.c.class.String(), "err", link.LastError())
			r.drop()
		}
	}
	return true
}

// fill connects the classes that have no connection, and reports whether all have one now. The class Beats comes last,
// because its hellos bring this broker up at its peers.
//
// A load balancer may choose another server for each connection. Those connections stay open until the end, so that
// the wanted server's turn comes even if the balancer prefers the server with the fewest clients.
func (u *uplink) fill(ctx context.Context, s natsServer) bool {
	u.updateMark()
	strays := 0
	for _, r := range slices.Backward(u.remotes[:]) {
		for r.link.Load() == nil {
			link, err := u.dial(ctx, s, r)
			if err == nil {
				s.id = cmp.Or(s.id, link.server.id)
			}
			switch {
			case err != nil:
			case link.server.id == s.id:
				err = r.use(link)
			case strays < maxStrays:
				strays++
				defer link.close()
			default:
				link.close()
				err = errors.New("the address leads to other servers each time: list each server in --nats")
			}
			if err != nil {
				u.warn(ctx, s, err)
				return false
			}
		}
	}
	u.announced.learn(u.remotes[Beats].link.Load(), time.Now())
	return true
}

func (u *uplink) dial(ctx context.Context, s natsServer, r *remote) (*natsLink, error) {
	closed := func(nc *nats.Conn) {
		if link := r.link.Load(); link == nil || link.Conn != nc {
			return
		}
		select {
		case u.lost <- struct{}{}:
		default:
		}
	}
	return u.dialer.dial(ctx, s, r.c.class.String(),
		nats.NoEcho(), nats.SkipSubjectValidation(), nats.ErrorHandler(r.c.failedExternal), nats.ClosedHandler(closed))
}

func (u *uplink) disconnect() {
	for _, r := range u.remotes {
		r.drop()
	}
}

// warn logs a new error at once, and a repeated one once a minute.
func (u *uplink) warn(ctx context.Context, s natsServer, err error) {
	if time.Since(u.warnedAt) > time.Minute {
		u.warned, u.warnedAt = map[string]bool{}, time.Now()
	}
	text := s.address() + ": " + err.Error()
	if ctx.Err() == nil && !u.warned[text] {
		u.warned[text] = true
		u.b.config.Logger.Warn("can't connect to NATS: retrying", "err", text)
	}
}
