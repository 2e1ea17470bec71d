package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/oauth2"
)

// The client asks its token source again after half of the token's remaining time, within these bounds.
// A source keeps returning its token until that token is about to expire.
const minRenewal, maxRenewal = 100 * time.Millisecond, time.Minute

// fetchToken returns when ctx ends, even if the source does not.
func fetchToken(ctx context.Context, source oauth2.TokenSource) (*oauth2.Token, error) {
	type result struct {
		token *oauth2.Token
		err   error
	}
	fetched := make(chan result, 1)
	go func() {
		token, err := source.Token()
		if token == nil && err == nil {
			err = errors.New("it returned no token")
		}
		fetched <- result{token, readable(err)}
	}()
	select {
	case r := <-fetched:
		if r.err != nil {
			return nil, fmt.Errorf("the token source: %w", r.err)
		}
		return r.token, nil
	case <-ctx.Done():
		return nil, fmt.Errorf("the token source: %w", causeOf(ctx))
	}
}

// renew gives the broker each new token of the source, until ctx ends with the connection. If no token
// comes in time, the broker closes the connection, and the link reconnects as after any other loss.
func (s *session) renew(ctx context.Context, c *Config, token *oauth2.Token) {
	for {
		pause := maxRenewal
		left := time.Until(token.Expiry)
		if !token.Expiry.IsZero() {
			pause = min(max(left/2, minRenewal, -left), maxRenewal) // A broker may keep the connection after the expiry.
		}
		if sleep(ctx, pause) != nil {
			return
		}
		next, err := fetchToken(ctx, c.Tokens)
		if err == nil && next.AccessToken != token.AccessToken {
			err = s.conn.UpdateSecret(next.AccessToken, "the token was renewed")
		}
		if err == nil {
			token = next
		} else if ctx.Err() == nil {
			c.Logger.Warn("can't renew the token", "broker", s.from.address, "expiry", token.Expiry, "reason", err)
		}
	}
}
