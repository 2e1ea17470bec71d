package login

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	// refusalTime is how long a refusal or a failure is remembered.
	refusalTime = time.Second
	// A backend gets at most maxRequests requests at a time. Others wait for at most slotTime.
	maxRequests = 64
	slotTime    = 5 * time.Second
	// downTime is how long a backend counts as down after a failed request, unless another one succeeds.
	downTime = 15 * time.Second
	// maxAnswers bounds the cache of one backend.
	maxAnswers = 32_768
)

var (
	errBusy          = unavailable{fmt.Errorf("%d requests are waiting for their answers", maxRequests)}
	errEmptyPassword = errors.New("the password is empty")
	errName          = fmt.Errorf("a user's name must have 1 to %d bytes of text", maxName)
)

// slots bounds the requests that run at a time.
type slots chan struct{}

// run calls f once a slot is free.
func (s slots) run(ctx context.Context, f func() error) error {
	timeout := time.NewTimer(slotTime)
	defer timeout.Stop()
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return f()
	case <-timeout.C:
		return errBusy
	case <-ctx.Done():
		return unavailable{ctx.Err()}
	}
}

// remote protects a backend on another machine. Equal questions share one request, and its answer is cached.
type remote struct {
	backend
	stopping  context.Context // a request outlives the client that began it, because others may wait for it
	cacheTime time.Duration
	log       *slog.Logger
	secret    []byte // the cache's keys are keyed hashes, so that they reveal no password
	flights   singleflight.Group
	slots     slots
	// ignoresClients is set if no answer depends on an MQTT client's id. A user's clients then share answers.
	ignoresClients bool
	// failedQueries limits the log lines about queries that are neither true nor false.
	failedQueries rate.Sometimes

	mu struct {
		sync.Mutex
		answers map[string]answer
		failed  time.Time // of the last request, if it failed
	}
}

type answer struct {
	id    *Identity
	err   error
	until time.Time
}

func newRemote(stopping context.Context, b backend, cacheTime time.Duration, log *slog.Logger) *remote {
	r := &remote{backend: b, stopping: stopping, cacheTime: cacheTime, log: log, secret: []byte(rand.Text()), slots: make(slots, maxRequests)}
	r.failedQueries.Interval = time.Minute
	r.mu.answers = map[string]answer{}
	return r
}

func (r *remote) login(ctx context.Context, given Credentials) (*Identity, error) {
	switch {
	case given.Password == "" && !given.vouched: // LDAP would bind anonymously, and report success.
		return nil, errEmptyPassword
	case !isName(given.User):
		return nil, foreign{errName}
	}
	if r.ignoresClients {
		given.Client = ""
	}
	key := r.key("login", given.User, given.Password, given.vouched, given.Client, given.Vhost)
	if given.uncached {
		r.remember(key, answer{})
	}
	return r.ask(ctx, key, func() (*Identity, error) { return r.backend.login(r.stopping, given) })
}

func (r *remote) may(ctx context.Context, id *Identity, q Question) error {
	q.Client = cmp.Or(q.Client, id.client)
	if r.ignoresClients {
		q.Client = ""
	}
	if !r.waits(q) {
		return r.backend.may(ctx, id, q)
	}
	from := ""
	if q.Kind == "" { // Only this question names the client's address.
		from = id.From
	}
	key := r.key("may", id.Name, id.DN, id.Password, id.GivenTags, from, q)
	_, err := r.ask(ctx, key, func() (*Identity, error) {
		err := r.backend.may(r.stopping, id, q)
		if err != nil && !errors.Is(err, errDenied) && !errors.Is(err, ErrUnavailable) {
			r.failedQueries.Do(func() { r.log.Warn("a right is refused, because its query failed", "user", id.Name, "err", err) })
		}
		return nil, err
	})
	return err
}

// key returns a question's key. The parts are quoted, so two lists of parts never give the same text.
func (r *remote) key(parts ...any) string {
	mac := hmac.New(sha256.New, r.secret)
	_, _ = fmt.Fprintf(mac, "%#v", parts) // A hash never fails.
	return string(mac.Sum(nil))
}

func (r *remote) ask(ctx context.Context, key string, request func() (*Identity, error)) (*Identity, error) {
	if a, known := r.cached(key); known {
		return a.id, a.err
	}
	shared := r.flights.DoChan(key, func() (any, error) {
		a, known := r.cached(key) // Another request may have ended just now.
		if known {
			return a, nil
		}
		a.err = r.slots.run(r.stopping, func() (err error) {
			a.id, err = request()
			return err
		})
		a.until = time.Now().Add(r.cacheTime)
		if a.err != nil {
			a.until = time.Now().Add(min(refusalTime, r.cacheTime))
		}
		r.remember(key, a)
		r.noteState(a.err)
		return a, nil
	})
	select {
	case result := <-shared:
		a := result.Val.(answer)
		return a.id, a.err
	case <-ctx.Done():
		return nil, unavailable{ctx.Err()}
	}
}

func (r *remote) cached(key string) (a answer, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a = r.mu.answers[key]
	return a, time.Now().Before(a.until)
}

// remember stores an answer. A full cache first drops the expired answers, and others until half remain.
func (r *remote) remember(key string, a answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if len(r.mu.answers) >= maxAnswers {
		maps.DeleteFunc(r.mu.answers, func(_ string, a answer) bool { return !now.Before(a.until) })
		maps.DeleteFunc(r.mu.answers, func(string, answer) bool { return len(r.mu.answers) > maxAnswers/2 })
	}
	r.mu.answers[key] = a
}

// noteState logs when the backend fails, and when it answers again.
func (r *remote) noteState(err error) {
	failed := errors.Is(err, ErrUnavailable)
	r.mu.Lock()
	changed := failed == r.mu.failed.IsZero()
	r.mu.failed = (time.Time{})
	if failed {
		r.mu.failed = time.Now()
	}
	r.mu.Unlock()
	switch {
	case !changed || r.stopping.Err() != nil:
	case failed:
		r.log.Error("a backend for logins is unavailable: connected clients go on, and new ones must retry", "err", err)
	default:
		r.log.Info("a backend for logins answers again")
	}
}

func (r *remote) isDown() bool { return time.Since(r.failedAt()) < downTime }

// failedAt returns the time of the last request if that request failed, and otherwise zero.
func (r *remote) failedAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.failed
}
