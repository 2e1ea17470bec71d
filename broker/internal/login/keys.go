package login

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/sync/singleflight"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

const (
	// providerTime is the timeout of a request to the identity provider.
	providerTime = 4 * time.Second
	// A token with an unknown key makes the broker fetch the keys, at most once in refetchAfter. The
	// broker also fetches them every refreshEvery, so that a withdrawn key stops working.
	refetchAfter = 10 * time.Second
	refreshEvery = 5 * time.Minute
	// maxDocument bounds a key's file, and each answer of the provider.
	maxDocument = 1 << 20
)

// keys holds the keys that sign tokens.
type keys struct {
	config   *loginconf.Tokens
	client   *http.Client
	log      *slog.Logger
	stopping context.Context
	files    []jose.JSONWebKey
	flights  singleflight.Group

	mu struct {
		sync.Mutex
		fetched []jose.JSONWebKey // the last good keys; they stay while the provider is down
		failure error             // of the last fetch
		missed  time.Time         // when a fetch for an unknown key last ended
	}
}

func openKeys(stopping context.Context, config *loginconf.Tokens, client *http.Client, log *slog.Logger) (*keys, error) {
	k := &keys{config: config, client: client, log: log, stopping: stopping}
	for id, path := range base.InKeyOrder(config.KeyFiles) {
		key, err := readKey(path)
		if err != nil {
			return k, fmt.Errorf("logins: auth_oauth2.signing_keys.%s: %w", id, err)
		}
		key.KeyID = id
		k.files = append(k.files, key)
	}
	return k, nil
}

// readKey reads a public key or a certificate in PEM, or a key in JSON (RFC 7517).
func readKey(path string) (key jose.JSONWebKey, _ error) {
	text, err := savedtext.ReadFile(path, maxDocument)
	if err != nil {
		return key, err
	}
	switch block, _ := pem.Decode(bytes.TrimSpace(text)); {
	case block == nil:
		if err = key.UnmarshalJSON(text); err != nil {
			err = errors.New("want a public key or a certificate in PEM, or one key in JSON")
		} else if public := key.Public(); public.Valid() {
			key = public
		}
	case block.Type == "PUBLIC KEY":
		key.Key, err = x509.ParsePKIXPublicKey(block.Bytes)
	case block.Type == "RSA PUBLIC KEY":
		key.Key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	case block.Type == "CERTIFICATE":
		var c *x509.Certificate
		if c, err = x509.ParseCertificate(block.Bytes); err == nil {
			key.Key = c.PublicKey
		}
	default:
		err = fmt.Errorf("it holds a %s: want the provider's public key or certificate", block.Type)
	}
	if err != nil {
		return key, fmt.Errorf("%s: %w", path, err)
	}
	return key, nil
}

func (k *keys) hasProvider() bool { return k.config.KeysURL != "" || k.config.Discovery != "" }

// find returns the keys that may have signed a token with the given key id.
func (k *keys) find(ctx context.Context, id string) ([]jose.JSONWebKey, error) {
	id = cmp.Or(id, k.config.DefaultKey)
	found, _ := k.known(id)
	if len(found) == 0 && k.hasProvider() {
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
	return slices.DeleteFunc(slices.Concat(k.files, k.mu.fetched), func(key jose.JSONWebKey) bool { return id != "" && key.KeyID != id }), k.mu.failure
}

// refetch fetches the keys, unless it has just done so.
func (k *keys) refetch() (any, error) {
	k.mu.Lock()
	recent := time.Since(k.mu.missed) < refetchAfter
	k.mu.Unlock()
	if !recent {
		_ = k.update(k.stopping) // The caller finds the error in k.mu.failure.
		k.mu.Lock()
		k.mu.missed = time.Now()
		k.mu.Unlock()
	}
	return nil, nil
}

// follow fetches the keys now and then until ctx ends.
func (k *keys) follow(ctx context.Context) {
	for pause := time.Duration(0); k.hasProvider() && base.Sleep(ctx, pause) == nil; {
		pause = refreshEvery
		if k.update(ctx) != nil {
			pause = refetchAfter
		}
	}
}

func (k *keys) update(ctx context.Context) error {
	fetched, err := k.fetch(ctx)
	k.mu.Lock()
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
	for _, text := range set.Keys {
		var key jose.JSONWebKey
		if key.UnmarshalJSON(text) == nil && key.IsPublic() && key.Use != "enc" {
			usable = append(usable, key)
		}
	}
	if usable == nil {
		return nil, fmt.Errorf("%s: the answer has no public key for signatures", at)
	}
	return usable, nil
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
