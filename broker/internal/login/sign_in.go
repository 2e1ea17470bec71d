package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"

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
	err := t.withClient(ctx, s, func(client *oauth2.Config) error {
		got, err := client.Exchange(context.WithValue(ctx, oauth2.HTTPClient, t.keys.client), code, withParameters(t.Page.TokenParams, oauth2.VerifierOption(s.Verifier))...)
		if refusal, is := errors.AsType[*oauth2.RetrieveError](err); is { // Its text may repeat the request.
			return fmt.Errorf("the identity provider gave no token: %s %.64s", refusal.Response.Status, refusal.ErrorCode)
		} else if err != nil {
			return unavailable{withoutURL(err)}
		}
		token = got.AccessToken
		return nil
	})
	return token, err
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
