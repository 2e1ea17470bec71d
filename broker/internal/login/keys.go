package login

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

const (
	// providerTime is the timeout of a request to the identity provider.
	providerTime = 4 * time.Second
	// A token with an unknown key makes the broker fetch the keys. After refetchBurst such fetches, tokens
	// wait for one that they share, every refetchEvery.
	refetchBurst = 5
	refetchEvery = time.Second
	// retryAfter is the pause after a fetch has failed.
	retryAfter = 10 * time.Second
	// The broker also fetches the keys every refreshEvery, so that a withdrawn key stops working.
	refreshEvery = 5 * time.Minute
	// maxDocument bounds a key's file, and each answer of the provider.
	maxDocument  = 1 << 20
	maxRedirects = 5
	// minSecret is the size of the shortest shared secret, in bytes (RFC 7518, 3.2).
	minSecret = 32
)

var errShortSecret = errors.New("a shared secret of fewer than 32 bytes can be guessed: give the provider and the broker a longer one")

// keys holds the keys that sign tokens.
type keys struct {
	config    *loginconf.Tokens
	client    *http.Client
	log       *slog.Logger
	stopping  context.Context
	given     []jose.JSONWebKey // from the settings
	refetches *rate.Limiter
	flights   singleflight.Group

	mu struct {
		sync.Mutex
		fetched []jose.JSONWebKey // the last good keys; they stay while the provider is down
		failure error             // of the last fetch
		retry   time.Time         // until then, no token starts a fetch, because such a fetch has failed
		// Fetches have numbers. Invariant: applied <= begun.
		begun, applied uint64
		skipped        string // why the last answer's unreadable keys were skipped
	}
}

func openKeys(stopping context.Context, config *loginconf.Tokens, client *http.Client, log *slog.Logger) (*keys, error) {
	k := &keys{config: config, client: client, log: log, stopping: stopping, refetches: rate.NewLimiter(rate.Every(refetchEvery), refetchBurst)}
	for id, path := range base.InKeyOrder(config.KeyFiles) {
		text, err := savedtext.ReadFile(path, maxDocument)
		if err != nil {
			return k, fmt.Errorf("logins: auth_oauth2.signing_keys.%s: %w", id, err)
		}
		if err := k.add(id, text); errors.Is(err, errShortSecret) { // Such a file must not prevent the start.
			log.Warn("a key for tokens is skipped", "file", path, "err", err)
		} else if err != nil {
			return k, fmt.Errorf("logins: auth_oauth2.signing_keys.%s: %s: %w", id, path, err)
		}
	}
	for id, text := range base.InKeyOrder(config.KeyTexts) {
		if err := k.add(id, []byte(text)); err != nil {
			return k, fmt.Errorf("logins: auth_oauth2.key_config.signing_keys.%s: %w", id, err)
		}
	}
	return k, nil
}

// add adds a key from the settings.
func (k *keys) add(id string, text []byte) error {
	key, err := parseKey(text)
	if err != nil {
		return err
	}
	if secret, is := key.Key.([]byte); is && len(secret) < minSecret {
		return errShortSecret
	}
	key.KeyID = id
	k.given = append(k.given, key)
	return nil
}

func (k *keys) hasProvider() bool { return k.config.KeysURL != "" || k.config.Discovery != "" }

// find returns the keys that may have signed a token with the given key id.
func (k *keys) find(ctx context.Context, id string) ([]jose.JSONWebKey, error) {
	id = cmp.Or(id, k.config.DefaultKey)
	k.mu.Lock()
	earlier := k.mu.begun
	k.mu.Unlock()
	for k.mustFetch(id, earlier) {
		select {
		case <-k.flights.DoChan("", k.refetch):
		case <-ctx.Done():
			return nil, unavailable{ctx.Err()}
		}
	}
	switch found, failure := k.known(id); {
	case len(found) > 0:
		return found, nil
	case failure != nil:
		return nil, unavailable{failure}
	}
	return nil, fmt.Errorf("the token is signed with the unknown key %.64q", id)
}

// known returns the keys with an id, or all keys for the id "". It also returns why the last fetch failed.
func (k *keys) known(id string) ([]jose.JSONWebKey, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(k.given, k.mu.fetched), func(key jose.JSONWebKey) bool { return id != "" && key.KeyID != id }), k.mu.failure
}

// mustFetch reports whether a key is unknown, and a fetch may bring it. The fetches up to the number
// earlier began before the token came, so they may have missed a new key.
func (k *keys) mustFetch(id string, earlier uint64) bool {
	if found, _ := k.known(id); len(found) > 0 || !k.hasProvider() {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	pausing := k.mu.failure != nil && time.Now().Before(k.mu.retry)
	return k.mu.applied <= earlier && !pausing
}

// refetch waits for its turn, and fetches the keys. The caller finds an error in k.mu.failure.
func (k *keys) refetch() (any, error) {
	_ = k.refetches.Wait(k.stopping) // If the broker stops, the fetch fails too.
	if k.update(k.stopping) != nil {
		k.mu.Lock()
		k.mu.retry = time.Now().Add(retryAfter)
		k.mu.Unlock()
	}
	return nil, nil
}

// follow fetches the keys now and then until ctx ends.
func (k *keys) follow(ctx context.Context) {
	for pause := time.Duration(0); k.hasProvider() && base.Sleep(ctx, pause) == nil; {
		pause = refreshEvery
		if k.update(ctx) != nil {
			pause = retryAfter
		}
	}
}

func (k *keys) update(ctx context.Context) error {
	k.mu.Lock()
	k.mu.begun++
	number := k.mu.begun
	k.mu.Unlock()
	fetched, err := k.fetch(ctx)
	k.mu.Lock()
	if number < k.mu.applied { // A later fetch has overtaken this one.
		k.mu.Unlock()
		return err
	}
	k.mu.applied = number
	changed := (err == nil) != (k.mu.failure == nil)
	k.mu.failure = err
	if err == nil {
		k.mu.fetched = fetched
	}
	k.mu.Unlock()
	switch {
	case !changed || ctx.Err() != nil:
	case err != nil:
		k.log.Error("a backend for logins is unavailable: tokens with known keys still work", "err", err)
	default:
		k.log.Info("a backend for logins answers again")
	}
	return err
}

// fetch returns the provider's public keys for signatures. It skips the keys that it can't read.
func (k *keys) fetch(ctx context.Context) (usable []jose.JSONWebKey, _ error) {
	at := k.config.KeysURL
	if at == "" {
		found, err := k.discover(ctx, k.config.Discovery)
		if err != nil {
			return nil, err
		}
		at = found.Keys
	}
	var set struct{ Keys []json.RawMessage }
	if err := k.get(ctx, at, &set); err != nil {
		return nil, err
	}
	var skipped []string
	for i, text := range set.Keys {
		switch key, err := parseWebKey(text); {
		case err != nil:
			skipped = append(skipped, fmt.Sprintf("key %d: %v", i+1, err))
		case !key.IsPublic():
			skipped = append(skipped, fmt.Sprintf("key %d is a secret, which anybody can read there", i+1))
		case key.Use != "enc":
			usable = append(usable, key)
		}
	}
	k.noteSkipped(at, fmt.Sprintf("%.1000s", strings.Join(skipped, "; ")))
	if usable == nil {
		return nil, fmt.Errorf("%s: the answer has no public key for signatures", at)
	}
	return usable, nil
}

// noteSkipped logs why keys were skipped, unless the last fetch had the same reasons.
func (k *keys) noteSkipped(at, why string) {
	k.mu.Lock()
	changed := why != k.mu.skipped
	k.mu.skipped = why
	k.mu.Unlock()
	if changed && why != "" {
		k.log.Warn("a key for tokens is skipped", "url", at, "err", why)
	}
}

// checkProviderRedirect lets the requests for public documents follow redirects. A POST carries secrets.
func checkProviderRedirect(next *http.Request, earlier []*http.Request) error {
	switch {
	case earlier[0].Method != http.MethodGet:
		return http.ErrUseLastResponse
	case len(earlier) > maxRedirects:
		return fmt.Errorf("there are more than %d redirects", maxRedirects)
	case earlier[len(earlier)-1].URL.Scheme == "https" && next.URL.Scheme != "https":
		return errors.New("a redirect leads to a URL without https://")
	}
	return loginconf.CheckProviderURL(next.URL.String())
}

// endpoints is the part of an OpenID provider's configuration that the broker uses.
type endpoints struct {
	Keys      string `json:"jwks_uri"`
	Authorize string `json:"authorization_endpoint"`
	Token     string `json:"token_endpoint"`
}

func (k *keys) discover(ctx context.Context, at string) (found endpoints, _ error) {
	err := k.get(ctx, at, &found)
	return found, err
}

func (k *keys) get(ctx context.Context, at string, into any) error {
	err := loginconf.CheckProviderURL(at)
	var r *http.Request
	var text []byte
	if err == nil {
		r, err = http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	}
	if err == nil {
		text, err = fetch(k.client, r, maxDocument)
	}
	if err == nil && json.Unmarshal(text, into) != nil {
		err = errors.New("the answer is not the expected JSON")
	}
	if err != nil {
		return fmt.Errorf("the identity provider at %q: %w", at, err)
	}
	return nil
}
