package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/oauth2"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// SignIn is one sign-in to the web page through the identity provider. The broker runs the code flow
// with PKCE (RFC 7636), so no token reaches the browser. The browser keeps State and Verifier meanwhile.
type SignIn struct {
	State, Verifier string
	Callback        string // the URL to which the provider sends the browser back
	Prompt          bool   // the provider must ask for the account, even if it has a session
}

// ProviderURL returns the URL at which a person signs in. REQUIRES: Ways().Provider is set.
func (c *Checker) ProviderURL(ctx context.Context, s SignIn) (at string, _ error) {
	t := c.Backends.tokens
	err := t.withClient(ctx, s, func(client *oauth2.Config) error {
		options := withParameters(t.Page.AuthorizeParams, oauth2.S256ChallengeOption(s.Verifier))
		if s.Prompt {
			options = append(options, oauth2.SetAuthURLParam("prompt", "login"))
		}
		at = client.AuthCodeURL(s.State, options...)
		return nil
	})
	return at, err
}

// Redeem trades the provider's code for an access token. REQUIRES: Ways().Provider is set.
func (c *Checker) Redeem(ctx context.Context, s SignIn, code string) (token string, _ error) {
	t := c.Backends.tokens
	err := t.withClient(ctx, s, func(client *oauth2.Config) (err error) {
		token, err = t.redeem(ctx, client, s, code)
		return err
	})
	return token, err
}

// redeem sends the header Origin for a client without a secret, as RabbitMQ's page does from the browser.
// Entra ID demands that header of a single-page application, and forbids it to all others. So after a
// refusal, redeem tries the other way.
func (t *tokens) redeem(ctx context.Context, client *oauth2.Config, s SignIn, code string) (string, error) {
	if client.ClientSecret != "" {
		return t.exchange(ctx, client, s, code, false)
	}
	withOrigin := !t.omitsOrigin.Load()
	token, refusal := t.exchange(ctx, client, s, code, withOrigin)
	if refusal == nil || errors.Is(refusal, ErrUnavailable) {
		return token, refusal
	}
	token, err := t.exchange(ctx, client, s, code, !withOrigin)
	if blamesOrigin(refusal, err) {
		t.omitsOrigin.Store(withOrigin) // If the refusal has used the code up, the next sign-in still works.
	}
	if err != nil {
		return "", fmt.Errorf("%w; at the second try, %w", refusal, err)
	}
	return token, nil
}

// blamesOrigin reports whether the header Origin has caused the first try's refusal. OAuth 2 has no error code for
// that. But the second try then succeeds, or gets far enough to find the code used up.
func blamesOrigin(first, second error) bool {
	return second == nil || (refusesCode(second) && !refusesCode(first))
}

// tokenRefusal is an identity provider's error response (RFC 6749, 5.2).
type tokenRefusal struct{ status, kind, description string }

func (r tokenRefusal) Error() string {
	return fmt.Sprintf("the identity provider gave no token: %s %.64s %.400q", r.status, r.kind, r.description)
}

func refusesCode(err error) bool {
	r, is := errors.AsType[tokenRefusal](err)
	return is && r.kind == "invalid_grant"
}

// exchange asks the provider for the token once.
func (t *tokens) exchange(ctx context.Context, client *oauth2.Config, s SignIn, code string, withOrigin bool) (string, error) {
	sender := *t.keys.client
	if page, err := url.Parse(s.Callback); err == nil && withOrigin {
		sender.Transport = originTransport{sender.Transport, page.Scheme + "://" + page.Host}
	}
	options := withParameters(t.Page.TokenParams, oauth2.VerifierOption(s.Verifier))
	got, err := client.Exchange(context.WithValue(ctx, oauth2.HTTPClient, &sender), code, options...)
	if refusal, is := errors.AsType[*oauth2.RetrieveError](err); is {
		why := without(refusal.ErrorDescription, client.ClientSecret, s.Verifier, code) // It may repeat the request.
		return "", tokenRefusal{refusal.Response.Status, refusal.ErrorCode, why}
	} else if err != nil {
		return "", unavailable{withoutURL(err)}
	}
	return got.AccessToken, nil
}

// without hides secrets in a text.
func without(text string, secrets ...string) string {
	for _, secret := range secrets {
		if secret != "" {
			text = strings.NewReplacer(secret, "…", url.QueryEscape(secret), "…").Replace(text)
		}
	}
	return text
}

// originTransport adds the header Origin to each request.
type originTransport struct {
	next   http.RoundTripper
	origin string
}

func (t originTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Origin", t.origin)
	return t.next.RoundTrip(r)
}

// withClient calls f with the page's client. Anybody can begin a sign-in, so only some run at a time.
func (t *tokens) withClient(ctx context.Context, s SignIn, f func(*oauth2.Config) error) error {
	return t.exchanges.run(ctx, func() (err error) {
		var found endpoints
		if t.Page.AuthorizeURL == "" || t.Page.TokenURL == "" {
			if found, err = t.keys.discover(ctx, t.Page.Discovery); err != nil {
				return unavailable{err}
			}
		}
		at := oauth2.Endpoint{AuthURL: cmp.Or(t.Page.AuthorizeURL, found.Authorize), TokenURL: cmp.Or(t.Page.TokenURL, found.Token)}
		if err := cmp.Or(loginconf.CheckProviderURL(at.AuthURL), loginconf.CheckProviderURL(at.TokenURL)); err != nil {
			return unavailable{fmt.Errorf("the identity provider's endpoints: %w", err)}
		}
		if t.Page.ClientSecret == "" {
			at.AuthStyle = oauth2.AuthStyleInParams
		}
		return f(&oauth2.Config{ClientID: t.Page.ClientID, ClientSecret: t.Page.ClientSecret, Scopes: t.Page.Scopes, RedirectURL: s.Callback, Endpoint: at})
	})
}

func withParameters(more map[string]string, options ...oauth2.AuthCodeOption) []oauth2.AuthCodeOption {
	for name, value := range more {
		options = append(options, oauth2.SetAuthURLParam(name, value))
	}
	return options
}
