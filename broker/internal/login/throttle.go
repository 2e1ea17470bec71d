package login

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/internal/base"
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

// throttle slows down the addresses that send wrong passwords.
type throttle struct {
	mu       sync.Mutex // guards the fields below
	guessers map[netip.Prefix]*guesser
	waiting  int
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

// awaitSlot waits until a password may be checked. It returns the function that ends the
// turn, or nil if the address needs no turns.
func (t *throttle) awaitSlot(ctx context.Context, from netip.Prefix, user string) (end func(), err error) {
	g, same, err := t.beginWaiting(from, user)
	if g == nil {
		return nil, err
	}
	defer t.endWaiting(g, user)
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
func (t *throttle) beginWaiting(from netip.Prefix, user string) (*guesser, *userWaiters, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.guessers[from]
	if g == nil || g.guesses.Tokens() >= 1 {
		return nil, nil, nil
	}
	same := g.names[user]
	if same == nil {
		same = &userWaiters{asking: make(chan struct{}, 1)}
	}
	if same.waiting == maxWaitingByName || g.waiting == maxWaitingByAddress || t.waiting == maxWaiting {
		return nil, nil, base.ErrLoginUnchecked
	}
	g.names[user] = same
	same.waiting++
	g.waiting++
	t.waiting++
	return g, same, nil
}

func (t *throttle) endWaiting(g *guesser, user string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting--
	g.waiting--
	if g.names[user].waiting--; g.names[user].waiting == 0 {
		delete(g.names, user)
	}
}

// refused counts a refusal, and also a guess if the password was wrong. It returns the number of refusals
// suppressed since the last log line, and whether to log this refusal.
func (t *throttle) refused(from netip.Prefix, wrong bool) (more int, say bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	g := t.guessers[from]
	if g == nil {
		t.makeRoom()
		g = &guesser{
			guesses: rate.NewLimiter(1, freeGuesses), lines: rate.NewLimiter(rate.Every(lineInterval), freeLines),
			turns: make(chan struct{}, maxGuesses), names: make(map[string]*userWaiters),
		}
		t.guessers[from] = g
	}
	if wrong {
		g.guesses.Allow()
	}
	if !g.lines.Allow() {
		g.suppressed++
		return 0, false
	}
	more, g.suppressed = g.suppressed, 0
	return more, true
}

// makeRoom shrinks t.guessers if it is full. It drops the addresses that have regained all their free
// guesses. It also drops arbitrary addresses until at most half remain. It costs O(maxGuessers), which
// is amortized O(1) per new address.
func (t *throttle) makeRoom() {
	if t.guessers == nil {
		t.guessers = make(map[netip.Prefix]*guesser)
	}
	if len(t.guessers) < maxGuessers {
		return
	}
	for from, g := range t.guessers {
		if len(t.guessers) > maxGuessers/2 || g.guesses.Tokens() >= freeGuesses {
			delete(t.guessers, from)
		}
	}
}
