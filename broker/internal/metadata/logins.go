package metadata

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/topology"
)

const (
	// An address may send freeGuesses wrong passwords, and one more each second. Beyond that
	// each login from there waits for one of maxGuesses turns. A right password ends its turn
	// at once, a wrong one after guessPause. Right passwords can't skip the wait: a guesser
	// would take a late answer for a refusal, and try the next password.
	freeGuesses = 20
	guessPause  = time.Second
	maxGuesses  = 32
	// These bound the logins that wait: with one name from one address, from one address, and
	// at the broker.
	maxWaitingByName    = 512
	maxWaitingByAddress = 1024
	maxWaiting          = 4096
	// Of an address's refusals the first few have a line in the log each, and then there is
	// one in so long a time.
	freeLines    = 5
	lineInterval = 10 * time.Second
	// maxGuessers bounds the addresses that are remembered.
	maxGuessers = 10_000
)

var (
	errPassword = errors.New("no such user, or another password")
	errLoopback = errors.New("guest is let in from loopback only")
)

// guesser is an address that has sent a wrong password.
type guesser struct {
	guesses, lines *rate.Limiter
	turns          chan struct{}         // holds an element for each turn in use
	names          map[string]*namesakes // of the logins that wait
	waiting        int
	unsaid         int // refusals since the last line
}

// namesakes are an address's waiting logins with one user name. Only one of them at a time
// asks for a turn, so that many wrong passwords for one user don't hold up the other users.
type namesakes struct {
	asking  chan struct{} // holds an element while one asks
	waiting int
}

// logins knows the addresses that wrong passwords come from.
type logins struct {
	mu       sync.Mutex
	guessers map[netip.Prefix]*guesser
	waiting  int
}

// Authenticate checks a user's password, and that guest comes from loopback. It waits where
// too many wrong ones have come from the address, until ctx ends at most. An error is
// base.Logged, and wraps base.ErrLoginUnchecked if the password may be right.
func (m *Store) Authenticate(ctx context.Context, user, password string, remote net.Addr) error {
	from := networkOf(remote)
	endTurn, err := m.logins.awaitTurn(ctx, from, user)
	if err == nil {
		err = m.verify(user, password, remote)
	}
	if endTurn != nil {
		if err != nil {
			_ = base.Sleep(m.Context, guessPause) // Not ctx: hanging up must not shorten the turn.
		}
		endTurn()
	}
	if err == nil {
		return nil
	}
	if more, say := m.logins.refused(from); say {
		m.Logger.Warn("login refused", "user", user, "remote", remote, "err", err, "more from there", more)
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

// Admit returns nil if a user may come from there.
func (m *Store) Admit(user string, remote net.Addr) error {
	if user == topology.Guest && !cluster.IsLoopback(remote) {
		return errLoopback
	}
	return nil
}

// networkOf is what counts as one address: of IPv6 a network of 64 bits, which one machine
// may have for itself.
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

// beginWaiting counts a login that has to wait. It returns no guesser for one that doesn't.
func (l *logins) beginWaiting(from netip.Prefix, user string) (*guesser, *namesakes, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.guessers[from]
	if g == nil || g.guesses.Tokens() >= 1 {
		return nil, nil, nil
	}
	same := g.names[user]
	if same == nil {
		same = &namesakes{asking: make(chan struct{}, 1)}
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

// refused counts a refusal, and says whether the log is to have it, and how many it has not.
func (l *logins) refused(from netip.Prefix) (more int, say bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.guessers[from]
	if g == nil {
		l.makeRoom()
		g = &guesser{
			guesses: rate.NewLimiter(1, freeGuesses), lines: rate.NewLimiter(rate.Every(lineInterval), freeLines),
			turns: make(chan struct{}, maxGuesses), names: make(map[string]*namesakes),
		}
		l.guessers[from] = g
	}
	g.guesses.Allow()
	if !g.lines.Allow() {
		g.unsaid++
		return 0, false
	}
	more, g.unsaid = g.unsaid, 0
	return more, true
}

// makeRoom forgets addresses of which no more is to be known, and any where there are too
// many all the same. O(maxGuessers), once for as many new ones at most.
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
