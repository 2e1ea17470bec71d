package metadata

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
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

// logins tracks the addresses that send wrong passwords.
type logins struct {
	mu       sync.Mutex
	guessers map[netip.Prefix]*guesser
	waiting  int
}

// Authenticate checks a user's password. It also checks that the user "guest" connects from loopback.
// If the address has sent too many wrong passwords, Authenticate first waits until the login gets a
// turn or ctx ends. Errors are marked with base.Logged, and wrap base.ErrLoginUnchecked if the
// password was not checked.
func (m *Store) Authenticate(ctx context.Context, user, password string, remote net.Addr) error {
	from := networkOf(remote)
	endTurn, err := m.logins.awaitTurn(ctx, from, user)
	if err == nil {
		err = m.verify(user, password, remote)
	}
	if endTurn != nil {
		if err != nil {
			_ = base.Sleep(m.Context, guessPause) // Don't use ctx: a disconnect must not shorten the turn.
		}
		endTurn()
	}
	if err == nil {
		return nil
	}
	if more, say := m.logins.refused(from); say {
		m.Logger.Warn("login refused", "user", user, "remote", remote, "err", err, "unlogged refusals", more)
	}
	return base.Logged(err)
}

func (m *Store) verify(user, password string, remote net.Addr) error {
	ok := false
	m.View(func(s *topology.State) { ok = s.VerifyPassword(user, password) })
	if !ok {
		return errPassword
	}
	return m.Admit(user, remote)
}

// Admit returns nil if the user may connect from remote.
func (m *Store) Admit(user string, remote net.Addr) error {
	if user == topology.Guest && !m.remoteGuest.Load() && !cluster.IsLoopback(remote) {
		return errLoopback
	}
	return nil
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
func (l *logins) awaitTurn(ctx context.Context, from netip.Prefix, user string) (end func(), err error) {
	g, same, err := l.beginWaiting(from, user)
	if g == nil {
		return nil, err
	}
	defer l.endWaiting(g, user)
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
func (l *logins) beginWaiting(from netip.Prefix, user string) (*guesser, *userWaiters, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.guessers[from]
	if g == nil || g.guesses.Tokens() >= 1 {
		return nil, nil, nil
	}
	same := g.names[user]
	if same == nil {
		same = &userWaiters{asking: make(chan struct{}, 1)}
	}
	if same.waiting == maxWaitingByName || g.waiting == maxWaitingByAddress || l.waiting == maxWaiting {
		return nil, nil, base.ErrLoginUnchecked
	}
	g.names[user] = same
	same.waiting++
	g.waiting++
	l.waiting++
	return g, same, nil
}

func (l *logins) endWaiting(g *guesser, user string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waiting--
	g.waiting--
	if g.names[user].waiting--; g.names[user].waiting == 0 {
		delete(g.names, user)
	}
}

// refused counts a refusal. It returns the number of refusals suppressed since the last
// log line, and whether to log this refusal.
func (l *logins) refused(from netip.Prefix) (more int, say bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.guessers[from]
	if g == nil {
		l.makeRoom()
		g = &guesser{
			guesses: rate.NewLimiter(1, freeGuesses), lines: rate.NewLimiter(rate.Every(lineInterval), freeLines),
			turns: make(chan struct{}, maxGuesses), names: make(map[string]*userWaiters),
		}
		l.guessers[from] = g
	}
	g.guesses.Allow()
	if !g.lines.Allow() {
		g.suppressed++
		return 0, false
	}
	more, g.suppressed = g.suppressed, 0
	return more, true
}

// makeRoom shrinks l.guessers if it is full. It drops the addresses that have regained all their free
// guesses. It also drops arbitrary addresses until at most half remain. It costs O(maxGuessers), which
// is amortized O(1) per new address.
func (l *logins) makeRoom() {
	if l.guessers == nil {
		l.guessers = make(map[netip.Prefix]*guesser)
	}
	if len(l.guessers) < maxGuessers {
		return
	}
	for from, g := range l.guessers {
		if len(l.guessers) > maxGuessers/2 || g.guesses.Tokens() >= freeGuesses {
			delete(l.guessers, from)
		}
	}
}
