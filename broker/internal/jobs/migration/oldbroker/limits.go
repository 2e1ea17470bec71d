package oldbroker

import (
	"context"
	"fmt"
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

// NoLimit makes SetConnectionLimit remove the limit.
const NoLimit = -1

// SetConnectionLimit sets the limit max-connections of a vhost or a user. The argument kind is "vhost" or
// "user". Open connections stay. It returns ErrUnavailable without the tag administrator, and if the old
// broker has no such limits.
func (c *Client) SetConnectionLimit(ctx context.Context, kind, name string, most int64) error {
	method, body := http.MethodPut, fmt.Appendf(nil, `{"value":%d}`, most)
	if most == NoLimit {
		method, body = http.MethodDelete, nil
	}
	_, err := c.request(ctx, method, kind+"-limits/"+escape(name)+"/max-connections", nil, body)
	return err
}

// ConnectionLimits returns the limit max-connections of each vhost or user that has one. The argument
// kind is "vhost" or "user".
func (c *Client) ConnectionLimits(ctx context.Context, kind string) (map[string]int64, error) {
	objects, err := c.list(ctx, kind+"-limits", "")
	limits := make(map[string]int64)
	for _, object := range objects {
		if most := object.Get("value.max-connections"); most.Exists() && most.Int() >= 0 {
			limits[object.Get(kind).Str] = most.Int()
		}
	}
	return limits, err
}
