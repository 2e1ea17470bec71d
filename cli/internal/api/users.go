package api

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"os"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/host/places"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// UseAccess makes the client log in with the token that a broker wrote to its data directory.
// Requests then go only to that broker.
func (a *Client) UseAccess(access *localaccess.Access) {
	a.token = access.Token
	a.client.Transport = &http.Transport{DialContext: access.Dial}
}

// LocalData returns the data directory of this machine's broker. The default does not depend on the working directory.
func LocalData() string { return cmp.Or(os.Getenv("MIRRORMQ_DATA"), places.Local.Data) }

// AsLocalOperator returns a client for the same broker that logs in with the token in LocalData. It returns a
// itself if the user has given a login, or if that directory is not this broker's.
func (a *Client) AsLocalOperator(ctx context.Context) *Client {
	if a.User != "guest" || a.password != "guest" {
		return a
	}
	return a.withToken(ctx)
}

// orLocalOperator returns a, unless the broker refuses its login. It then uses the token in LocalData, because
// a container's secret may no longer match the stored password. The token is not the first choice, because it
// has no permissions in any vhost.
func (a *Client) orLocalOperator(ctx context.Context, c *cli.Context) *Client {
	isRefused := &brokerurl.InUse(c).IsLoginRefused
	if !isRefused.Load() && !a.isRefused(ctx) {
		return a
	}
	local := a.withToken(ctx)
	if local == a {
		return a
	}
	a.Close()
	if !isRefused.Swap(true) {
		ui.Say(c, "note: the broker refuses the login of user %q in %s, so this command uses the data directory's token", a.User, a.source)
	}
	return local
}

// isRefused reports whether the broker refuses the client's login, or all logins from its address.
func (a *Client) isRefused(ctx context.Context) bool {
	answer, err := a.Send(ctx, http.MethodGet, "whoami", nil, 0)
	if err != nil {
		return false // The command's own request reports the error.
	}
	defer answer.Body.Close()
	return answer.StatusCode == http.StatusUnauthorized || answer.StatusCode == http.StatusTooManyRequests
}

// HasToken reports whether the client logs in with a data directory's token, and so as no user.
func (a *Client) HasToken() bool { return a.token != "" }

// withToken returns a client that logs in with the token in LocalData, or a if that directory is not this broker's.
func (a *Client) withToken(ctx context.Context) *Client {
	access, err := localaccess.Read(LocalData())
	if err != nil || access.API != a.base.Scheme+"://"+a.Host() {
		return a
	}
	local := *a
	local.client = &http.Client{CheckRedirect: checkRedirect}
	local.UseAccess(access)
	if local.Probe(ctx, "/healthz") != nil { // A crashed broker has left the file, and another one has its port.
		local.Close()
		return a
	}
	return &local
}

// As returns a client for the same broker that logs in as another user.
func (a *Client) As(user, password string) *Client {
	return &Client{base: a.base, User: user, password: password, source: a.source, client: a.client}
}

// SetTags replaces a user's tags, and keeps the password.
func (a *Client) SetTags(ctx context.Context, name string, tags []string) error {
	var u apitypes.User
	if err := a.Get(ctx, UserPath(name), &u); err != nil {
		return err
	}
	return a.Do(ctx, http.MethodPut, UserPath(name), struct {
		Hash      string   `json:"password_hash"` // A PUT without the hash would clear the password.
		Algorithm string   `json:"hashing_algorithm,omitempty"`
		Tags      []string `json:"tags"`
	}{u.Hash, u.Algorithm, tags}, nil)
}

// UserPath returns a user's path below /api/.
func UserPath(name string) string { return "users/" + url.PathEscape(name) }

// PermissionPath returns the path of a user's permissions in a vhost, below /api/.
func PermissionPath(vhost, user string) string {
	return "permissions/" + url.PathEscape(vhost) + "/" + url.PathEscape(user)
}

// QueuePath returns a queue's path below /api/.
func QueuePath(vhost, name string) string {
	return "queues/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
}

// VhostPath returns a vhost's path below /api/.
func VhostPath(name string) string { return "vhosts/" + url.PathEscape(name) }
