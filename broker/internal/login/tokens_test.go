package login

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestBadTokensAreRefusedAndNotLogged(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	good := strings.Split(issuer.Token("a", ""), ".")
	public, err := os.ReadFile(issuer.KeyFile)
	testsupport.Must(t, err)
	for name, c := range map[string]struct{ token, want string }{
		"expired":                  {issuer.Token("a", "", tl.ExpiresIn(-time.Millisecond)), "has expired"},
		"expired in 1970":          {issuer.Token("a", "", tl.Claims{"exp": 0}), "has expired"},
		"expiry is a text":         {issuer.Token("a", "", tl.Claims{"exp": "99999999999"}), "not a number"},
		"not valid yet":            {issuer.Token("a", "", tl.Claims{"nbf": time.Now().Add(time.Hour).Unix()}), "not valid before"},
		"badly signed":             {tl.NewIssuer(t, "k").Token("a", ""), "signature is wrong"},
		"changed payload":          {good[0] + "." + strings.Split(issuer.Token("b", ""), ".")[1] + "." + good[2], "signature is wrong"},
		"foreign key":              {tl.NewIssuer(t, "other").Token("a", ""), "unknown key"},
		"foreign audience":         {issuer.Token("a", "", tl.Claims{"aud": []string{"rabbitmq2"}}), "audience"},
		"no audience":              {issuer.Token("a", "", tl.Claims{"aud": nil}), "audience"},
		"oversized":                {issuer.Token("a", strings.Repeat("x", maxToken)), "the limit is"},
		"alg none":                 {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + good[1] + ".", `"none" is not allowed`},
		"public key as the secret": {tl.Sign(t, jose.SigningKey{Algorithm: jose.HS256, Key: public}, "a", ""), "signature is wrong"},
		"a name with a newline":    {issuer.Token("a\nb", ""), "name must have"},
		"empty":                    {"", "not a token"},
	} {
		t.Run(name, func(t *testing.T) {
			checker, lines := checkerWith(t, issuer.Settings())
			_, err := logIn(t, checker, c.token, c.token)
			if err == nil || errors.Is(err, base.ErrLoginUnchecked) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want a refusal with %q", err, c.want)
			}
			if !strings.Contains(lines.String(), "login refused") || strings.Contains(lines.String(), "eyJ") {
				t.Errorf("the log has %s, want the refusal without the token", lines)
			}
		})
	}
}

func TestATokenWithoutExpiryCanBeRefused(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: issuer.Key}, nil)
	testsupport.Must(t, err)
	signed, err := signer.Sign([]byte(`{"aud":"rabbitmq"}`))
	testsupport.Must(t, err)
	token, err := signed.CompactSerialize()
	testsupport.Must(t, err)
	for required, want := range map[string]string{"true": "refused", "false": "accepted"} {
		checker, _ := checkerWith(t, tl.With(issuer.Settings(), "auth_oauth2.require_exp", required))
		if _, err := logIn(t, checker, "", token); answerOf(err) != want {
			t.Errorf("require_exp = %s: got %v, want %s", required, err, want)
		}
	}
}

func TestScopesGiveRights(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	checker, _ := checkerWith(t, issuer.Settings())
	reads := func(vhost, name string) Question {
		return Question{Vhost: vhost, Action: users.Read, Kind: topology.QueueKind, Name: name}
	}
	topic := func(key string) Question {
		return Question{Vhost: "/", Action: users.Write, Kind: topology.ExchangeKind, Name: "x", Topic: true, Key: key}
	}
	for _, c := range []struct {
		user, scope string
		q           Question
		want        bool
	}{
		{"a", "read:%2F/q", reads("/", "q"), true},
		{"a", "read:%2F/q", reads("/", "q2"), false},
		{"a", "write:*/*", reads("/", "q"), false},
		{"a", "read:*/a*b*c", reads("/", "a-b-c"), true},
		{"a", "read:*/ab*bc", reads("/", "abc"), false},
		{"a", "read:*/%2A", reads("/", "q"), false},
		{"a", "read:*", reads("/", "q"), false},
		{"a", "read:*/{sub}-{vhost}", reads("v", "a-v"), true},
		{"*", "read:*/{sub}", reads("/", "q"), false},
		{"a", "read:*/{vhost}", reads("*", "q"), false},
		{"a", "read:v/q", Question{Vhost: "v"}, true},
		{"a", "read:v/q tag:administrator", Question{Vhost: "w"}, false},
		{"a", "write:*/x", topic("any"), false},
		{"a", "write:*/x/eu.*", topic("eu.fr"), true},
		{"a", "write:*/x/eu.*", topic("us.ny"), false},
		{"a", "write:*/amq.default", Question{Vhost: "/", Action: users.Write, Kind: topology.ExchangeKind}, true},
	} {
		id, err := logIn(t, checker, "", issuer.Token(c.user, c.scope))
		testsupport.Must(t, err)
		if got := may(t, id, c.q); got != c.want {
			t.Errorf("user %s with %s, asked for %+v: got %t, want %t", c.user, c.scope, c.q, got, c.want)
		}
	}
}

func TestClaimsHoldNamesAndScopesInSeveralShapes(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	checker, _ := checkerWith(t, tl.With(issuer.Settings(), "auth_oauth2.preferred_username_claims.1", "email",
		"auth_oauth2.additional_scopes_key", "realm.roles https://a.example/roles rights.scopes extra", "auth_oauth2.scope_aliases.ops", "rabbitmq.tag:b"))
	id, err := logIn(t, checker, "ignored", issuer.Token("sub", "tag:a", tl.Claims{
		"email": "e@example.com", "realm": tl.Claims{"roles": []string{"ops", "other.tag:x", "not rabbitmq.tag:z"}}, "https://a.example/roles": "rabbitmq.tag:c",
		"rights": []tl.Claims{{"scopes": []string{"rabbitmq.tag:d"}}}, "extra": tl.Claims{"rabbitmq": []string{"tag:e"}, "other": "tag:y"},
		"authorization": tl.Claims{"permissions": []tl.Claims{{"rsname": "none"}, {"scopes": []string{"rabbitmq.tag:f"}}}},
	})+"\n")
	testsupport.Must(t, err)
	if got, want := fmt.Sprint(id.Name, id.Tags()), "e@example.com[a b c d e f]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestKeysAreFetchedSparinglyAndOutlastAnOutage(t *testing.T) {
	first, second := tl.NewIssuer(t, "1"), tl.NewIssuer(t, "2")
	var published atomic.Pointer[tl.Issuer]
	var fetches atomic.Int64
	published.Store(first)
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if i := published.Load(); i == nil {
			w.WriteHeader(http.StatusBadGateway)
		} else if r.URL.Path == "/keys" {
			fetches.Add(1)
			_ = json.NewEncoder(w).Encode(map[string][]any{"keys": {map[string]string{"kty": "future"}, i.Key.Public()}})
		} else if r.URL.Path == "/realm/.well-known/openid-configuration" {
			_, _ = fmt.Fprintf(w, `{"jwks_uri":"http://%s/keys"}`, r.Host)
		}
	}))
	defer provider.Close()
	checker, _ := checkerWith(t, map[string]string{
		"auth_backends.1": "oauth2", "auth_oauth2.resource_server_id": "rabbitmq", "auth_oauth2.issuer": provider.URL + "/realm/",
	})
	expect := func(i *tl.Issuer, want string, wantFetches int64) {
		t.Helper()
		if _, err := logIn(t, checker, "", i.Token("a", "")); answerOf(err) != want || fetches.Load() != wantFetches {
			t.Errorf("key %s: got %v after %d fetches, want %s after %d", i.Key.KeyID, err, fetches.Load(), want, wantFetches)
		}
	}
	expect(first, "accepted", 1)
	expect(first, "accepted", 1)
	expect(second, "refused", 2)
	published.Store(nil)
	expect(second, "unavailable", 2)
	expect(first, "accepted", 2)
	published.Store(second)
	expect(second, "unavailable", 2)
	checker.Backends.tokens.keys.mu.retry = time.Time{}
	expect(second, "accepted", 3)
	expect(first, "refused", 4)
}

func FuzzAnEscapedNameMatchesOnlyItself(f *testing.F) {
	f.Add("a*{vhost}/%2F+", "a")
	f.Fuzz(func(t *testing.T, name, other string) {
		s := scope{"read", "*", tokenClaims{"sub": name}.expand("{sub}"), "*"}
		q := Question{Vhost: other, Action: users.Read, Kind: topology.QueueKind, Name: name}
		if !s.allows(q) {
			t.Errorf("%v refuses %q, want it allowed", s, name)
		}
		q.Name = other
		if s.allows(q) != (name == other) {
			t.Errorf("%v allows %q, want it refused", s, other)
		}
	})
}

func TestATokenHasOneSpelling(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	token := issuer.Token("a", "")
	for _, other := range append(tl.Respellings(token), strings.Replace(token, ".", ".\n", 1)) {
		checker, _ := checkerWith(t, issuer.Settings())
		if _, err := logIn(t, checker, "", other); err == nil {
			t.Errorf("the token %s is accepted as %q, want a refusal", token, other)
		}
	}
}
