// Package testlogin gives tests an issuer of tokens and an HTTP service for logins.
package testlogin

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Claims is a token's payload.
type Claims map[string]any

// Issuer signs tokens with one key.
type Issuer struct {
	Key     jose.JSONWebKey
	KeyFile string // holds the public key in PEM
	t       testing.TB
}

// NewIssuer returns an issuer whose key has the given id.
func NewIssuer(t testing.TB, id string) *Issuer {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	testsupport.Must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	testsupport.Must(t, err)
	i := &Issuer{jose.JSONWebKey{Key: key, KeyID: id}, filepath.Join(t.TempDir(), "key.pem"), t}
	testsupport.Must(t, os.WriteFile(i.KeyFile, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), 0o644))
	return i
}

// Settings returns the settings with which a broker takes the issuer's tokens, and then its own users.
func (i *Issuer) Settings() map[string]string {
	return map[string]string{
		"auth_backends.1": "oauth2", "auth_backends.2": "internal",
		"auth_oauth2.resource_server_id": "rabbitmq", "auth_oauth2.signing_keys." + i.Key.KeyID: i.KeyFile,
	}
}

// Token returns a token that lasts an hour. The scopes have blanks between them, and lack the prefix. The
// further claims replace the usual ones.
func (i *Issuer) Token(user, scopes string, more ...Claims) string {
	return Sign(i.t, jose.SigningKey{Algorithm: jose.ES256, Key: i.Key}, user, scopes, more...)
}

// Sign is like Issuer.Token, with any key.
func Sign(t testing.TB, key jose.SigningKey, user, scopes string, more ...Claims) string {
	t.Helper()
	claims := Claims{"sub": user, "aud": "rabbitmq", "exp": time.Now().Add(time.Hour).Unix(), "scope": strings.ReplaceAll(" "+scopes, " ", " rabbitmq.")[1:]}
	for _, c := range more {
		maps.Copy(claims, c)
	}
	payload, err := json.Marshal(claims)
	testsupport.Must(t, err)
	signer, err := jose.NewSigner(key, nil)
	testsupport.Must(t, err)
	signed, err := signer.Sign(payload)
	testsupport.Must(t, err)
	token, err := signed.CompactSerialize()
	testsupport.Must(t, err)
	return token
}

// ExpiresIn returns the claim for a token's lifetime, with a fraction of a second.
func ExpiresIn(d time.Duration) Claims {
	return Claims{"exp": float64(time.Now().Add(d).UnixMilli()) / 1000}
}

// Service is an HTTP service for logins.
type Service struct {
	URL string

	mu     sync.Mutex
	decide Decide
	asked  map[string]int
}

// Decide answers a question of a kind: user, vhost, resource or topic. The answer "" is status 500.
type Decide func(kind string, fields url.Values) string

// NewService starts a service that ends with the test.
func NewService(t testing.TB, decide Decide) *Service {
	s := &Service{decide: decide, asked: map[string]int{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		kind := strings.TrimPrefix(r.URL.Path, "/")
		s.mu.Lock()
		s.asked[kind]++
		decide := s.decide
		s.mu.Unlock()
		_ = r.ParseForm() // A bad form lacks fields, and the test notices that.
		if answer := decide(kind, r.Form); answer == "" {
			w.WriteHeader(http.StatusInternalServerError)
		} else {
			_, _ = io.WriteString(w, answer) // The broker may have given up.
		}
	}))
	t.Cleanup(server.Close)
	s.URL = server.URL
	return s
}

// Settings returns the settings with which a broker asks the service, and then its own users.
func (s *Service) Settings() map[string]string {
	settings := map[string]string{"auth_backends.1": "http", "auth_backends.2": "internal"}
	for _, kind := range []string{"user", "vhost", "resource", "topic"} {
		settings["auth_http."+kind+"_path"] = s.URL + "/" + kind
	}
	return settings
}

// Set replaces the function that answers.
func (s *Service) Set(decide Decide) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.decide = decide
}

// Asked returns the number of questions of a kind so far.
func (s *Service) Asked(kind string) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asked[kind]
}

// Shop knows the user "shop", whose password is "secret". The user may use all vhosts, and the names and
// routing keys that begin with "shop".
func Shop(kind string, f url.Values) string {
	allowed := f.Get("username") == "shop"
	switch kind {
	case "user":
		if allowed && (f.Get("password") == "secret" || !f.Has("password")) {
			return "allow management"
		}
		allowed = false
	case "resource":
		allowed = allowed && (strings.HasPrefix(f.Get("name"), "shop") || strings.HasPrefix(f.Get("name"), "amq."))
	case "topic":
		allowed = allowed && strings.HasPrefix(f.Get("routing_key"), "shop")
	}
	return map[bool]string{true: "allow", false: "deny"}[allowed]
}

// With returns settings with further keys and values, which alternate.
func With(settings map[string]string, more ...string) map[string]string {
	for i := 0; i < len(more); i += 2 {
		settings[more[i]] = more[i+1]
	}
	return settings
}
