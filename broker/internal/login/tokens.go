package login

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

const (
	// maxToken is the size of the largest token, in bytes.
	maxToken = 16_000
	// clockTolerance is how early a token may be used. Its expiry has no tolerance.
	clockTolerance = time.Minute
)

var (
	errNoToken   = foreign{errors.New("the password is not a token (JWT)")}
	errExpired   = errors.New("the token has expired")
	errSignature = errors.New("the token's signature is wrong")
)

// tokens is the backend that takes OAuth 2 access tokens (RFC 7519) as passwords.
type tokens struct {
	*loginconf.Tokens
	keys       *keys
	algorithms []jose.SignatureAlgorithm
	exchanges  slots // for the sign-ins of the page
	// omitsOrigin is set if the provider has complained about the header Origin: see redeem.
	omitsOrigin atomic.Bool
}

func newTokens(config *loginconf.Tokens, k *keys) *tokens {
	t := &tokens{Tokens: config, keys: k, exchanges: make(slots, maxRequests)}
	for _, name := range loginconf.Algorithms {
		if len(config.Algorithms) == 0 || slices.Contains(config.Algorithms, name) {
			t.algorithms = append(t.algorithms, jose.SignatureAlgorithm(name))
		}
	}
	return t
}

// looksLikeToken reports whether a text has the three parts of a JWT, and begins with JSON.
func looksLikeToken(text string) bool {
	return strings.HasPrefix(text, "ey") && strings.Count(text, ".") == 2
}

func (t *tokens) login(ctx context.Context, given Credentials) (*Identity, error) {
	c, err := t.verify(ctx, strings.TrimSpace(given.Password)) // A token from a file often ends with a newline.
	if err != nil {
		return nil, err
	}
	id := &Identity{Name: "unknown"} // RabbitMQ uses this name too.
	if id.Expires, err = c.time("exp"); err != nil {
		return nil, err
	}
	begins, err := c.time("nbf")
	switch now := time.Now(); {
	case err != nil:
		return nil, err
	case !id.Expires.IsZero() && !now.Before(id.Expires):
		return nil, fmt.Errorf("%w at %s", errExpired, id.Expires.Format(time.RFC3339))
	case id.Expires.IsZero() && t.RequireExpiry:
		return nil, errors.New("the token has no exp, and auth_oauth2.require_exp is set")
	case begins.After(now.Add(clockTolerance)):
		return nil, fmt.Errorf("the token is not valid before %s", begins.Format(time.RFC3339))
	case t.VerifyAudience && !slices.Contains(words(c["aud"]), t.Audience):
		return nil, fmt.Errorf("the token is for the audience %q, not %q", words(c["aud"]), t.Audience)
	}
	for _, claim := range slices.Backward(t.NameClaims) {
		if name, _ := c[claim].(string); name != "" {
			id.Name = name
		}
	}
	if !isName(id.Name) {
		return nil, errName
	}
	id.Scopes, id.GivenTags = t.grants(c)
	return id, nil
}

// verify returns the claims of a token whose signature is right. The library checks that the key's type
// fits the algorithm, so a public key never serves as the secret of HS256.
func (t *tokens) verify(ctx context.Context, token string) (c tokenClaims, _ error) {
	if !looksLikeToken(token) {
		return nil, errNoToken
	}
	if len(token) > maxToken {
		return nil, fmt.Errorf("the token has %d bytes, and the limit is %d", len(token), maxToken)
	}
	for part := range strings.SplitSeq(token, ".") {
		if _, ok := DecodeBase64(part); !ok {
			return nil, errNoToken
		}
	}
	signed, err := jose.ParseSignedCompact(token, t.algorithms)
	if other, is := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); is {
		return nil, fmt.Errorf("the token's algorithm %.16q is not allowed", other.Got)
	} else if err != nil {
		return nil, errNoToken
	}
	header := signed.Signatures[0].Header
	candidates, err := t.keys.find(ctx, header.KeyID)
	if err != nil {
		return nil, err
	}
	for _, key := range candidates {
		if payload, err := signed.Verify(key.Key); err == nil && (key.Algorithm == "" || key.Algorithm == header.Algorithm) {
			if json.Unmarshal(payload, &c) != nil {
				return nil, errNoToken
			}
			return c, nil
		}
	}
	return nil, errSignature
}

func (*tokens) waits(Question) bool { return false }

func (*tokens) may(_ context.Context, id *Identity, q Question) error {
	if !id.Expires.IsZero() && !time.Now().Before(id.Expires) {
		return errExpired
	}
	return allowedIf(slices.ContainsFunc(id.Scopes, func(s scope) bool { return s.allows(q) }))
}

// tokenClaims is a token's payload.
type tokenClaims map[string]any

// time returns a time in seconds, which may have a fraction. It returns zero if the claim is missing.
func (c tokenClaims) time(claim string) (time.Time, error) {
	value, there := c[claim]
	seconds, isNumber := value.(float64)
	switch {
	case !there:
		return time.Time{}, nil
	case !isNumber:
		return time.Time{}, fmt.Errorf("the token's %s is not a number", claim)
	}
	const year9000 = 221_845_392_000
	return time.UnixMilli(int64(min(max(seconds, 0), year9000) * 1000)).UTC(), nil
}

// words returns the words of a text, or of the texts in a list.
func words(value any) (all []string) {
	switch v := value.(type) {
	case string:
		return strings.Fields(v)
	case []any:
		for _, item := range v {
			if text, is := item.(string); is {
				all = append(all, text)
			}
		}
	}
	return all
}
