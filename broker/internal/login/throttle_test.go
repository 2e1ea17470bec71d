package login

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func newChecker(t *testing.T) (m *Checker, lines *bytes.Buffer) {
	lines = new(bytes.Buffer)
	state := topology.New()
	view := func(f func(*topology.State)) { f(state) }
	return &Checker{Topology: view, Stopping: t.Context(), Log: slog.New(slog.NewTextHandler(lines, nil))}, lines
}

func from(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 4000} }

func authenticate(ctx context.Context, c *Checker, user, password, ip string) error {
	_, err := c.Authenticate(ctx, Credentials{User: user, Password: password, Remote: from(ip)})
	return err
}

func TestOnlyTheGuessingAddressIsThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, lines := newChecker(t)
		var guesses atomic.Int64
		ended := time.Now().Add(10 * time.Second)
		var guessing sync.WaitGroup
		for range 200 {
			guessing.Go(func() {
				for time.Now().Before(ended) {
					err := authenticate(t.Context(), m, "guest", "wrong", "127.0.0.1")
					testsupport.ExpectError(t, "a login with a wrong password", err, errPassword)
					if time.Now().Before(ended) {
						guesses.Add(1)
					}
				}
			})
		}
		_ = base.Sleep(t.Context(), 5*time.Second)
		began := time.Now()
		if err := authenticate(t.Context(), m, "guest", "guest", "127.0.0.2"); err != nil || time.Since(began) > 0 {
			t.Errorf("a valid login from another address returned %v after %v, want immediate success", err, time.Since(began))
		}
		guessing.Wait()
		if n := guesses.Load(); n > freeGuesses+11*(maxGuesses+1) || n < 100 {
			t.Errorf("%d guesses were answered in 10 s, want about %d a second", n, maxGuesses)
		}
		if n := bytes.Count(lines.Bytes(), []byte("\n")); n < freeLines || n > freeLines+2 {
			t.Errorf("the log has %d lines, want %d to %d", n, freeLines, freeLines+2)
		}
		_ = base.Sleep(t.Context(), 30*time.Second)
		began = time.Now()
		if err := authenticate(t.Context(), m, "guest", "guest", "127.0.0.1"); err != nil || time.Since(began) > 0 {
			t.Errorf("a later valid login from the guessing address returned %v after %v, want immediate success", err, time.Since(began))
		}
	})
}

// guess uses up the unthrottled login attempts of 127.0.0.1, then sends n wrong passwords concurrently.
// It returns once each of those logins has either got its answer or begun to wait.
func guess(ctx context.Context, m *Checker, n int, user func(int) string) *sync.WaitGroup {
	for range freeGuesses {
		_ = authenticate(ctx, m, "nobody", "wrong", "127.0.0.1")
	}
	guessing := new(sync.WaitGroup)
	for i := range n {
		guessing.Go(func() { _ = authenticate(ctx, m, user(i), "wrong", "127.0.0.1") })
	}
	synctest.Wait()
	return guessing
}

func TestRightLoginsWaitBehindWrongOnes(t *testing.T) {
	guest, app := func(int) string { return "guest" }, func(int) string { return "app" }
	for _, c := range []struct {
		name    string
		guesses int
		user    func(int) string
		wait    time.Duration // the longest acceptable wait
		want    error
	}{
		{"fewer guesses than turns", maxGuesses - 1, guest, 0, nil},
		{"60 guesses for the same user", 60, guest, guessPause, nil},
		{"400 guesses for the same user", 400, guest, 12 * guessPause, nil},
		{"400 guesses for many users", 400, strconv.Itoa, 12 * guessPause, nil},
		{"2000 guesses for another user", 2000, app, 2 * guessPause, nil},
		{"too many waiting logins for the user", 2000, guest, 0, base.ErrLoginUnchecked},
		{"too many waiting logins from the address", 2000, strconv.Itoa, 0, base.ErrLoginUnchecked},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, _ := newChecker(t)
			all, began := guess(t.Context(), m, c.guesses, c.user), time.Now()
			if err := authenticate(t.Context(), m, "guest", "guest", "127.0.0.1"); !errors.Is(err, c.want) || time.Since(began) > c.wait {
				t.Errorf("%s: got %v after %v, want %v within %v", c.name, err, time.Since(began), c.want, c.wait)
			}
			all.Wait()
			if g := m.guessers[networkOf(from("127.0.0.1"))]; m.waiting+g.waiting+len(g.names)+len(g.turns) != 0 {
				t.Errorf("%s: want no waiting logins at the end, got %d and %+v", c.name, m.waiting, g)
			}
		})
	}
}

func TestDisconnectingDoesNotBypassLoginThrottling(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newChecker(t)
		ctx, hangUp := context.WithCancel(t.Context())
		defer guess(ctx, m, 400, strconv.Itoa).Wait()
		hangUp()
		synctest.Wait()
		began := time.Now()
		if err := authenticate(t.Context(), m, "guest", "guest", "127.0.0.1"); err != nil || time.Since(began) != guessPause {
			t.Errorf("a valid login returned %v after %v, want success after %v", err, time.Since(began), guessPause)
		}
	})
}

func TestOccasionalWrongPasswordsAreNotThrottled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := newChecker(t)
		for range 60 { // A client retries with a wrong password.
			_ = authenticate(t.Context(), m, "app", "old", "127.0.0.1")
			began := time.Now()
			if err := authenticate(t.Context(), m, "guest", "guest", "127.0.0.1"); err != nil || time.Since(began) > 0 {
				t.Fatalf("a valid login returned %v after %v, want immediate success", err, time.Since(began))
			}
			_ = base.Sleep(t.Context(), time.Second)
		}
	})
}

func TestNetworkOfGroupsAddressesByMachine(t *testing.T) {
	if networkOf(from("2001:db8::1")) != networkOf(from("2001:db8::ffff:1")) || networkOf(from("2001:db8::1")) == networkOf(from("2001:db8:0:1::1")) {
		t.Error("want IPv6 addresses grouped by /64 network")
	}
	if networkOf(from("10.0.0.1")) == networkOf(from("10.0.0.2")) || networkOf(from("::ffff:10.0.0.1")) != networkOf(from("10.0.0.1")) {
		t.Error("want one network per IPv4 address, also in its IPv6-mapped form")
	}
}

func TestGuesserTableIsBounded(t *testing.T) {
	m, _ := newChecker(t)
	for i := range 3 * maxGuessers {
		m.refused(networkOf(from(net.IPv4(10, byte(i>>16), byte(i>>8), byte(i)).String())), true)
	}
	if n := len(m.guessers); n > maxGuessers {
		t.Errorf("%d addresses are remembered, want at most %d", n, maxGuessers)
	}
}
