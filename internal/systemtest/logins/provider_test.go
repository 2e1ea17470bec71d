package logins

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

const providerKeys = `[{rabbitmq_auth_backend_oauth2, [{key_config, [{cacertfile, %q}, {default_key, <<"shared">>}, {signing_keys, #{
  <<"inline">> => {pem, <<%q>>},
  <<"shared">> => {map, #{<<"kty">> => <<"MAC">>, <<"alg">> => <<"HS256">>, <<"value">> => <<%q>>}}}}]}]}].
`

func TestBothBrokersTakeTheKeysAndTokensOfRealProviders(t *testing.T) {
	systemtest.Suite(t)
	ca, inline, secret := testcert.NewAuthority(t), tl.NewIssuer(t, "inline"), strings.Repeat("s", 32)
	public, err := os.ReadFile(inline.KeyFile)
	must(t, err)
	var published atomic.Value
	published.Store(tl.NewIssuer(t, "first").WebKey(nil))
	mux := http.NewServeMux()
	mux.Handle("/old", http.RedirectHandler("/keys", http.StatusFound))
	mux.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(tl.Claims{"keys": []any{published.Load()}})
	})
	provider := httptest.NewUnstartedServer(mux)
	provider.TLS = &tls.Config{Certificates: []tls.Certificate{ca.IssueForHost("localhost").TLS}}
	provider.StartTLS()
	defer provider.Close()
	settings := "auth_backends.1 = internal\nauth_backends.2 = oauth2\nauth_oauth2.resource_server_id = rabbitmq\n" +
		"auth_oauth2.jwks_uri = " + strings.Replace(provider.URL, "127.0.0.1", "localhost", 1) + "/old\n"
	onBoth(t, func(t *testing.T, program launch.Program, _ bool) {
		b := start(t, program, settings, withAdvanced(t, fmt.Sprintf(providerKeys, ca.CAFile, public, secret)))
		expect := func(what, token string) {
			t.Helper()
			if got := whoIs(t, b, "", token); got != "a[management]" {
				t.Errorf("%s: got %s, want a[management]", what, got)
			}
		}
		shared := jose.SigningKey{Algorithm: jose.HS256, Key: []byte(secret)}
		expect("a shared secret", tl.Sign(t, shared, "a", "tag:management"))
		permissions := []tl.Claims{{"scopes": []string{"rabbitmq.tag:management"}}}
		expect("Keycloak's permissions", inline.Token("a", "", tl.Claims{"authorization": tl.Claims{"permissions": permissions}}))
		for _, id := range []string{"second", "third"} {
			next := tl.NewIssuer(t, id)
			published.Store(next.WebKey(tl.Claims{"x5c": [][]byte{next.NegativeCertificate()}, "x5t": make([]byte, 20)}))
			expect("the "+id+" key", next.Token("a", "tag:management"))
		}
	})
}
