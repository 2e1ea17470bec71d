package login

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// fakeProvider answers all requests without a network.
type fakeProvider http.HandlerFunc

func (p fakeProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	p(w, r)
	return w.Result(), nil
}

func oauthSettings(more ...string) map[string]string {
	return tl.With(map[string]string{"auth_backends.1": "oauth2", "auth_oauth2.resource_server_id": "rabbitmq"}, more...)
}

// checkerWithProvider also returns a function that returns the log.
func checkerWithProvider(t *testing.T, p fakeProvider, more ...string) (*Checker, func() string) {
	c, lines := checkerWith(t, tl.With(oauthSettings(more...), "auth_oauth2.jwks_uri", "https://provider.test/keys"))
	c.Backends.tokens.keys.client.Transport = p
	return c, lines.String
}

func writeKeys(w http.ResponseWriter, keys ...tl.Claims) {
	_ = json.NewEncoder(w).Encode(tl.Claims{"keys": keys})
}

func TestKeysWithProvidersQuirksWorkAndOthersAreLoggedOnce(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	x, err := base64.RawURLEncoding.DecodeString(issuer.WebKey(nil)["x"].(string))
	testsupport.Must(t, err)
	for name, fields := range map[string]tl.Claims{ // JSON writes bytes in base64 with padding.
		"a negative serial":    {"x5c": [][]byte{issuer.NegativeCertificate()}},
		"a padded thumbprint":  {"x5t": make([]byte, 20)},
		"a padded number":      {"x": x},
		"a number with a sign": {"x": append([]byte{0}, x...)},
	} {
		c, log := checkerWithProvider(t, func(w http.ResponseWriter, _ *http.Request) {
			writeKeys(w, tl.Claims{"kty": "future"}, issuer.WebKey(fields))
		})
		if _, err := logIn(t, c, "", issuer.Token("a", "")); err != nil {
			t.Errorf("%s: got %v, want a login", name, err)
		}
		testsupport.Must(t, c.Backends.tokens.keys.update(t.Context()))
		if strings.Count(log(), "is skipped") != 1 {
			t.Errorf("%s: got the log %s, want one line about the first key", name, log())
		}
	}
}

func TestAPublishedSecretSignsNothing(t *testing.T) {
	secret := strings.Repeat("s", minSecret)
	c, _ := checkerWithProvider(t, func(w http.ResponseWriter, _ *http.Request) { writeKeys(w, tl.Claims{"kty": "MAC", "value": secret}) })
	if _, err := logIn(t, c, "", tl.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: []byte(secret)}, "a", "")); err == nil {
		t.Error("got a login, want none")
	}
}

func TestTheKeysMayMoveButKeepTLS(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	for to, want := range map[string]string{"/new": "accepted", "https://other.test/new": "accepted", "http://localhost/new": "unavailable", "/keys": "unavailable"} {
		c, _ := checkerWithProvider(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/keys" {
				http.Redirect(w, r, to, http.StatusFound)
				return
			}
			writeKeys(w, issuer.WebKey(nil))
		})
		if _, err := logIn(t, c, "", issuer.Token("a", "")); answerOf(err) != want {
			t.Errorf("a redirect to %s: got %v, want %s", to, err, want)
		}
	}
}

func TestANewKeyWorksAtOnceWhileOthersSendUnknownKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var published atomic.Pointer[tl.Issuer]
		var fetches atomic.Int64
		published.Store(tl.NewIssuer(t, "old"))
		c, _ := checkerWithProvider(t, func(w http.ResponseWriter, r *http.Request) {
			fetches.Add(1)
			writeKeys(w, published.Load().WebKey(nil))
			_ = base.Sleep(r.Context(), 100*time.Millisecond)
		})
		began := time.Now()
		var others sync.WaitGroup
		for range 10 {
			others.Go(func() {
				for range 20 {
					_, _ = c.Backends.tokens.keys.find(t.Context(), "unknown")
				}
			})
		}
		for _, id := range strings.Fields("a b c d e f") {
			synctest.Wait() // A fetch with the earlier key is under way, or waits for its turn.
			published.Store(tl.NewIssuer(t, id))
			if _, err := logIn(t, c, "", published.Load().Token("a", "")); err != nil {
				t.Errorf("the key %s: got %v, want a login", id, err)
			}
		}
		others.Wait()
		if most := refetchBurst + int64(time.Since(began)/refetchEvery); fetches.Load() > most {
			t.Errorf("got %d fetches, want at most %d", fetches.Load(), most)
		}
	})
}

func TestTheSettingsMayHoldAKey(t *testing.T) {
	const p = "auth_oauth2.key_config.signing_keys.k.1."
	issuer, secret := tl.NewIssuer(t, "k.1"), strings.Repeat("s", minSecret)
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.NegativeCertificate()}))
	web, err := json.Marshal(issuer.WebKey(nil))
	testsupport.Must(t, err)
	for token, settings := range map[string][]string{
		issuer.Token("a", ""): {p + "pem", strings.ReplaceAll(certificate, "\n", "\n  ")},
		issuer.Token("b", ""): {p + "json", string(web)},
		issuer.Token("c", ""): {p + "pem_file", issuer.KeyFile},
		tl.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: []byte(secret)}, "d", ""): {
			p + "map.kty", "MAC", p + "map.alg", "HMACSHA256", p + "map.value", secret,
		},
	} {
		c, _ := checkerWith(t, oauthSettings(settings...))
		if _, err := logIn(t, c, "", token); err != nil {
			t.Errorf("%s: got %v, want a login", settings[0], err)
		}
	}
	testsupport.ExpectError(t, "a short secret", Check(oauthSettings(p+"map.kty", "MAC", p+"map.value", "short"), false), errShortSecret)
}

func FuzzAParsedKeyIsNotEmpty(f *testing.F) {
	f.Add([]byte(`{"kty":"RSA","n":"AQ+/AQ==","e":"AQAB"}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if key, err := parseKey(text); err == nil && key.Key == nil {
			t.Error("got neither a key nor an error")
		}
	})
}
