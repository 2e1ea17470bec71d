package oldbroker

import (
	"context"
	"net/http"
)

// Users returns the names of all users of the old broker. It needs the tag administrator.
func (c *Client) Users(ctx context.Context) ([]string, error) {
	objects, err := c.list(ctx, "users", "name")
	var names []string
	for _, user := range objects {
		names = append(names, user.Get("name").Str)
	}
	return names, err
}

// LockOutUser refuses the user's new connections, by setting the limit max-connections to 0. Open
// connections stay. It returns ErrUnavailable without the tag administrator, and if the old broker has
// no user limits.
func (c *Client) LockOutUser(ctx context.Context, user string) error {
	return c.refuseConnections(ctx, "user-limits", user)
}

// LockOutVhost is like LockOutUser, but refuses all new connections to a vhost. That includes new
// connections of the migration.
func (c *Client) LockOutVhost(ctx context.Context, vhost string) error {
	return c.refuseConnections(ctx, "vhost-limits", vhost)
}

func (c *Client) refuseConnections(ctx context.Context, kind, name string) error {
	_, err := c.request(ctx, http.MethodPut, kind+"/"+escape(name)+"/max-connections", nil, []byte(`{"value":0}`))
	return err
}

// connectionLimits returns the limit max-connections of each vhost or user that has one. The argument
// kind is "vhost" or "user".
func (c *Client) connectionLimits(ctx context.Context, kind string) (map[string]int64, error) {
	objects, err := c.list(ctx, kind+"-limits", "")
	limits := make(map[string]int64)
	for _, object := range objects {
		if most := object.Get("value.max-connections"); most.Exists() && most.Int() >= 0 {
			limits[object.Get(kind).Str] = most.Int()
		}
	}
	return limits, err
}
