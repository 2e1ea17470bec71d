// Package login decides who may log in, for every protocol and for the HTTP API. It checks passwords
// against the topology's users, keeps the user "guest" on loopback, and slows down an address that sends
// wrong passwords. Another source of users belongs in Checker.verify, behind that throttle. The topology
// decides what a user may do after the login.
package login

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// An address may send freeGuesses wrong passwords, and one more each second. Beyond that, each
	// login from the address waits for a turn, that is, for permission to check its password. At most
	// maxGuesses logins have a turn at a time. A turn ends at once if the password is correct, and
	// otherwise after guessPause. Logins with correct passwords wait for a turn too. Otherwise any
	// delay would reveal a wrong guess, and an attacker could hang up at once and guess again.
	freeGuesses = 20
	guessPause  = time.Second
	maxGuesses  = 32
	// Limits on waiting logins: per user name and address, per address, and per broker.
	maxWaitingByName    = 512
	maxWaitingByAddress = 1024
	maxWaiting          = 4096
	// The first freeLines refusals for an address are logged. After that, one is logged per lineInterval.
	freeLines    = 5
	lineInterval = 10 * time.Second
	// maxGuessers bounds the addresses that are remembered.
	maxGuessers = 10_000
)

var (
	errPassword = errors.New("no such user, or wrong password")
	errLoopback = errors.New("the user guest may log in only from a loopback address")
)

// guesser is an address that has sent a wrong password.
type guesser struct {
	guesses, lines *rate.Limiter
	turns          chan struct{}           // holds an element for each turn in use
	names          map[string]*userWaiters // the waiting logins, by user name
	waiting        int
	suppressed     int // refusals since the last log line
}

// userWaiters holds the waiting logins that have the same address and user name. Only one of them at
// a time asks for a turn, so that many wrong passwords for one user don't delay the other users.
type userWaiters struct {
	asking  chan struct{} // holds an element while a login is asking for a turn
	waiting int
}

// Checker checks the logins at one broker. Its methods are safe from any goroutine.
type Checker struct {
	Topology func(func(*topology.State)) // runs a function under the topology's read lock
	Stopping context.Context             // ends when the broker stops
	Log      *slog.Logger

	remoteGuest atomic.Bool // see AdmitRemoteGuest
	mu          sync.Mutex  // guards the fields below
	guessers    map[netip.Prefix]*guesser
	waiting     int
}

// Authenticate checks a user's password. It also checks that the user "guest" connects from loopback.
// If the address has sent too many wrong passwords, Authenticate first waits until the login gets a
// turn or ctx ends. Errors are marked with base.Logged, and wrap base.ErrLoginUnchecked if the
// password was not checked.
func (c *Checker) Authenticate(ctx context.Context, user, password string, remote net.Addr) error {
	from := networkOf(remote)
	endTurn, err := c.awaitTurn(ctx, from, user)
	if err == nil {
		err = c.verify(user, password, remote)
	}
	if endTurn != nil {
		if err != nil {
			_ = base.Sleep(c.Stopping, guessPause) // Don't use ctx: a disconnect must not shorten the turn.
		}
		endTurn()
	}
	if err == nil {
		return nil
	}
	if more, say := c.refused(from); say {
		c.Log.Warn("login refused", "user", user, "remote", remote, "err", err, "unlogged refusals", more)
	}
	return base.Logged(err)
}

func (c *Checker) verify(user, password string, remote net.Addr) error {
	ok := false
	c.Topology(func(s *topology.State) { ok = s.VerifyPassword(user, password) })
	if !ok {
		return errPassword
	}
	return c.Admit(user, remote)
}

// Admit returns nil if the user may connect from remote.
func (c *Checker) Admit(user string, remote net.Addr) error {
	if user == topology.Guest && !c.remoteGuest.Load() && !cluster.IsLoopback(remote) {
		return errLoopback
	}
	return nil
}

// AdmitRemoteGuest lets guest log in at this broker from any address, and logs a warning.
func (c *Checker) AdmitRemoteGuest() {
	c.remoteGuest.Store(true)
	var exists, known bool
	c.Topology(func(t *topology.State) { exists, known = t.User(topology.Guest) != nil, t.GuestHasDefaultPassword() })
	switch {
	case known:
		c.Log.Warn("guest can log in from other hosts, with the well-known password: create another administrator, and delete guest")
	case exists:
		c.Log.Warn("guest can log in from other hosts")
	default:
		c.Log.Warn("guest can log in from other hosts if that user is created")
	}
}

// networkOf returns the network whose logins share a rate limit with remote. For IPv4 this is the
// single address. For IPv6 it is the /64 network, since one machine may own a whole /64.
func networkOf(remote net.Addr) netip.Prefix {
	at, err := netip.ParseAddrPort(remote.String())
	if err != nil {
		return netip.Prefix{}
	}
	ip, bits := at.Addr().Unmap(), 32
	if ip.Is6() {
		bits = 64
	}
	network, _ := ip.Prefix(bits)
	return network
}

// awaitTurn waits until a password may be checked. It returns the function that ends the
// turn, or nil if the address needs no turns.
func (c *Checker) awaitTurn(ctx context.Context, from netip.Prefix, user string) (end func(), err error) {
	g, same, err := c.beginWaiting(from, user)
	if g == nil {
		return nil, err
	}
	defer c.endWaiting(g, user)
	select {
	case same.asking <- struct{}{}:
		defer func() { <-same.asking }()
	case <-ctx.Done():
		return nil, base.ErrLoginUnchecked
	}
	select {
	case g.turns <- struct{}{}:
		return func() { <-g.turns }, nil
	case <-ctx.Done():
		return nil, base.ErrLoginUnchecked
	}
}

// beginWaiting registers a waiting login. It returns a nil guesser if the login need not wait.
func (c *Checker) beginWaiting(from netip.Prefix, user string) (*guesser, *userWaiters, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.guessers[from]
	if g == nil || g.guesses.Tokens() >= 1 {
		return nil, nil, nil
	}
	same := g.names[user]
	if same == nil {
		same = &userWaiters{asking: make(chan struct{}, 1)}
	}
	if same.waiting == maxWaitingByName || g.waiting == maxWaitingByAddress || c.waiting == maxWaiting {
		return nil, nil, base.ErrLoginUnchecked
	}
	g.names[user] = same
	same.waiting++
	g.waiting++
	c.waiting++
	return g, same, nil
}

func (c *Checker) endWaiting(g *guesser, user string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting--
	g.waiting--
	if g.names[user].waiting--; g.names[user].waiting == 0 {
		delete(g.names, user)
	}
}

// refused counts a refusal. It returns the number of refusals suppressed since the last
// log line, and whether to log this refusal.
func (c *Checker) refused(from netip.Prefix) (more int, say bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.guessers[from]
	if g == nil {
		c.makeRoom()
		g = &guesser{
			guesses: rate.NewLimiter(1, freeGuesses), lines: rate.NewLimiter(rate.Every(lineInterval), freeLines),
			turns: make(chan struct{}, maxGuesses), names: make(map[string]*userWaiters),
		}
		c.guessers[from] = g
	}
	g.guesses.Allow()
	if !g.lines.Allow() {
		g.suppressed++
		return 0, false
	}
	more, g.suppressed = g.suppressed, 0
	return more, true
}

// makeRoom shrinks c.guessers if it is full. It drops the addresses that have regained all their free
// guesses. It also drops arbitrary addresses until at most half remain. It costs O(maxGuessers), which
// is amortized O(1) per new address.
func (c *Checker) makeRoom() {
	if c.guessers == nil {
		c.guessers = make(map[netip.Prefix]*guesser)
	}
	if len(c.guessers) < maxGuessers {
		return
	}
	for from, g := range c.guessers {
		if len(c.guessers) > maxGuessers/2 || g.guesses.Tokens() >= freeGuesses {
			delete(c.guessers, from)
		}
	}
}
