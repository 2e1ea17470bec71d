package login

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

var testSignIn = SignIn{Verifier: "the-verifier", Callback: "https://broker.test:15671/back"}

func checkerWithPage(t *testing.T, secret string, p fakeProvider) *Checker {
	c, _ := checkerWithProvider(t, p, "management.oauth_enabled", "true", "management.oauth_client_id", "page", "management.oauth_client_secret", secret,
		"auth_oauth2.authorization_endpoint", "https://provider.test/authorize", "auth_oauth2.token_endpoint", "https://provider.test/token")
	return c
}

func TestOnlyASinglePageApplicationRedeemsWithAnOrigin(t *testing.T) {
	for name, c := range map[string]struct {
		secret, origin string
		refusals       int
	}{
		"a single-page application": {"", "https://broker.test:15671", 0},
		"another public client":     {"", "", 1},
		"a confidential client":     {"secret", "", 0},
	} {
		refusals := 0
		checker := checkerWithPage(t, c.secret, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Origin") != c.origin {
				refusals++
				w.WriteHeader(http.StatusBadRequest)
				fmt.Fprint(w, `{"error":"invalid_request","error_description":"Cross-origin requests depend on the client's type."}`)
				return
			}
			fmt.Fprint(w, `{"access_token":"token"}`)
		})
		for range 2 {
			if token, err := checker.Redeem(t.Context(), testSignIn, "the-code"); token != "token" || refusals != c.refusals {
				t.Errorf("%s: got %v after %d refusals, want a token after %d", name, err, refusals, c.refusals)
			}
		}
	}
}

func TestAProvidersRefusalKeepsItsReasonAndLosesTheSecrets(t *testing.T) {
	c := checkerWithPage(t, "the-secret", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"error":"invalid_client","error_description":"AADSTS7000215: the-secret the-code the-verifier"}`)
	})
	if _, err := c.Redeem(t.Context(), testSignIn, "the-code"); !strings.Contains(fmt.Sprint(err), `"AADSTS7000215: … … …"`) {
		t.Errorf("got %v, want the description without the secrets", err)
	}
}

func TestACodeFollowsNoRedirect(t *testing.T) {
	c := checkerWithPage(t, "", func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Host != "provider.test" {
			t.Errorf("got a request for %s, want none", r.URL)
		}
		http.Redirect(w, r, "https://other.test/", http.StatusTemporaryRedirect)
	})
	if _, err := c.Redeem(t.Context(), testSignIn, "the-code"); err == nil {
		t.Error("got a token, want an error")
	}
}

func TestOnlyErrorCodesTeachWhetherToSendAnOrigin(t *testing.T) {
	used := map[string]bool{"stale": true}
	c := checkerWithPage(t, "", func(w http.ResponseWriter, r *http.Request) {
		code := r.FormValue("code")
		switch {
		case r.Header.Get("Origin") != "":
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"error":"invalid_request","error_description":"Not from a browser."}`)
		case used[code]:
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"error":"invalid_grant","error_description":"The original code is used up."}`)
		default:
			fmt.Fprint(w, `{"access_token":"token"}`)
		}
		used[code] = true
	})
	for _, code := range []string{"first", "good 1", "stale", "good 2"} {
		_, err := c.Redeem(t.Context(), testSignIn, code)
		if want := strings.HasPrefix(code, "good"); (err == nil) != want {
			t.Errorf("the code %q gives %v, want a token: %v", code, err, want)
		}
	}
}
