package login

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// slowBackend accepts the password "right" after a delay.
type slowBackend struct {
	service
	delay time.Duration
	down  bool
	asked atomic.Int64
}

func (b *slowBackend) login(ctx context.Context, given Credentials) (*Identity, error) {
	b.asked.Add(1)
	_ = base.Sleep(ctx, b.delay)
	if b.down {
		return nil, unavailable{errors.New("timeout")}
	}
	return &Identity{Name: given.User}, allowedIf(given.Password == "right")
}

func checkerWithSlow(t *testing.T, b *slowBackend) *Checker {
	c, _ := checkerWith(t, map[string]string{"auth_backends.1": "http", "auth_backends.2": "internal"})
	c.Backends.remotes["http"] = newRemote(t.Context(), b, 15*time.Second, slog.New(slog.DiscardHandler))
	return c
}

func TestEqualLoginsShareARequestUntilTheAnswerIsOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowBackend{delay: time.Second}
		c := checkerWithSlow(t, b)
		var clients sync.WaitGroup
		for i := range 1000 {
			clients.Go(func() {
				if _, err := logIn(t, c, strconv.Itoa(i%3), "right"); err != nil {
					t.Errorf("got %v, want a login", err)
				}
			})
		}
		clients.Wait()
		for _, step := range []struct {
			after    time.Duration
			password string
			asked    int64
		}{{14 * time.Second, "right", 3}, {0, "wrong", 4}, {0, "wrong", 4}, {refusalTime, "wrong", 5}, {0, "right", 6}, {0, "", 6}} {
			_ = base.Sleep(t.Context(), step.after)
			if _, err := logIn(t, c, "0", step.password); (err == nil) != (step.password == "right") || b.asked.Load() != step.asked {
				t.Errorf("%+v: got %v after %d requests", step, err, b.asked.Load())
			}
		}
	})
}

func TestABackendGetsFewRequestsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slowBackend{delay: 2 * slotTime}
		c := checkerWithSlow(t, b)
		var clients sync.WaitGroup
		var unchecked atomic.Int64
		for i := range 100 {
			clients.Go(func() {
				if _, err := logIn(t, c, strconv.Itoa(i), "right"); errors.Is(err, base.ErrLoginUnchecked) {
					unchecked.Add(1)
				}
			})
		}
		clients.Wait()
		if b.asked.Load() != maxRequests || unchecked.Load() != 100-maxRequests {
			t.Errorf("got %d requests and %d unchecked logins, want %d and the rest", b.asked.Load(), unchecked.Load(), maxRequests)
		}
	})
}

func TestAnOutageIsNoWrongPasswordAndHoldsUpNoInternalUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := checkerWithSlow(t, &slowBackend{delay: 2 * time.Second, down: true})
		for range 3 * freeGuesses {
			_, err := logIn(t, c, "shop", "right")
			testsupport.ExpectError(t, "a login during an outage", err, base.ErrLoginUnchecked)
		}
		guesses := c.guessers[networkOf(from("127.0.0.1"))].guesses
		began := time.Now()
		if _, err := logIn(t, c, "guest", "guest"); err != nil || time.Since(began) > 0 || guesses.Tokens() < freeGuesses {
			t.Errorf("guest got %v after %v, with %v guesses left; want a login at once, and all guesses", err, time.Since(began), guesses.Tokens())
		}
		_, _ = logIn(t, c, "guest", "wrong")
		if guesses.Tokens() >= freeGuesses {
			t.Error("a wrong password of an internal user was free during an outage, want it counted")
		}
	})
}

func TestOnlyAllowLetsAUserIn(t *testing.T) {
	for answer, want := range map[string]string{
		"allow": "accepted", "\ufeffALLOW monitoring\r\n": "accepted", "deny": "refused", "deny hunter2": "refused",
		"": "unavailable", "allowed": "unavailable", "<html>allow": "unavailable", "allow " + strings.Repeat("x", maxServiceAnswer): "unavailable",
	} {
		c, lines := checkerWith(t, tl.NewService(t, func(string, url.Values) string { return answer }).Settings())
		if _, err := logIn(t, c, "shop", "hunter2"); answerOf(err) != want || strings.Contains(lines.String(), "hunter2") {
			t.Errorf("%.20q: got %v and the log %s, want %s and no password", answer, err, lines, want)
		}
	}
}

func TestTheReasonOfADenialIsLogged(t *testing.T) {
	c, lines := checkerWith(t, tl.NewService(t, func(string, url.Values) string { return "deny Account\nlocked" }).Settings())
	if _, err := logIn(t, c, "shop", "hunter2"); answerOf(err) != "refused" || !strings.Contains(lines.String(), "Account locked") {
		t.Errorf("got %v and the log %s, want a refusal with its reason", err, lines)
	}
}

func TestAnUnreachableServiceLogsNoPassword(t *testing.T) {
	c, lines := checkerWith(t, map[string]string{"auth_backends.1": "http", "auth_http.user_path": "http://127.0.0.1:1/user"})
	if _, err := logIn(t, c, "shop", "hunter2"); answerOf(err) != "unavailable" || strings.Contains(lines.String(), "hunter2") {
		t.Errorf("got %v and the log %s, want an unavailable backend and no password", err, lines)
	}
}

func TestAPairNeedsTheUserInBothBackends(t *testing.T) {
	settings := tl.NewService(t, func(string, url.Values) string { return "allow monitoring" }).Settings()
	delete(settings, "auth_backends.2")
	c, _ := checkerWith(t, tl.With(settings, "auth_backends.1.authz", "internal"))
	if _, err := logIn(t, c, "shop", "any"); answerOf(err) != "refused" {
		t.Errorf("a user whom the topology lacks got %v, want a refusal", err)
	}
	id, err := logIn(t, c, "guest", "any")
	testsupport.Must(t, err)
	if tags := strings.Join(id.Tags(), " "); tags != "administrator monitoring" || !may(t, id, Question{Vhost: "/"}) || may(t, id, Question{Vhost: "other"}) {
		t.Errorf("got the tags %s, want those of both backends, and the topology's rights", tags)
	}
	_, err = c.Authenticate(t.Context(), Credentials{User: "guest", Password: "any", Remote: from("192.0.2.1")})
	testsupport.ExpectError(t, "guest from another host", err, errLoopback)
}
