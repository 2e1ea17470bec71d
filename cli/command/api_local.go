package command

import (
	"context"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/localaccess"
)

// useAccess logs in with a data directory's token, and sends requests only to the broker that wrote it.
func (a *api) useAccess(access *localaccess.Access) {
	a.token = access.Token
	a.client.Transport = &http.Transport{DialContext: access.Dial}
}

// as returns a client for the same broker that logs in as another user.
func (a *api) as(user, password string) *api {
	return &api{base: a.base, user: user, password: password, client: a.client}
}

// setTags replaces a user's tags, and keeps the password.
func (a *api) setTags(ctx context.Context, name string, tags []string) error {
	var u httpapi.User
	if err := a.get(ctx, userPath(name), &u); err != nil {
		return err
	}
	return a.do(ctx, http.MethodPut, userPath(name), struct {
		Hash      string   `json:"password_hash"` // A PUT without the hash would clear the password.
		Algorithm string   `json:"hashing_algorithm,omitempty"`
		Tags      []string `json:"tags"`
	}{u.Hash, u.Algorithm, tags}, nil)
}
