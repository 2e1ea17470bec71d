package oldbroker

import (
	"context"
	"errors"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

var errStillBound = errors.New("its arguments have types that the export does not show: remove it there yourself")

// CheckUnbound fails if a binding has b's source, destination and routing key, and its arguments match. It
// removes none, because behind a proxy that request could come late, and hit a client's new binding.
func (c *Client) CheckUnbound(ctx context.Context, b *topology.Binding, matches func(arguments map[string]any) bool) error {
	kind := "/q/"
	if b.ToExchange {
		kind = "/e/"
	}
	path := "bindings/" + escape(b.Vhost) + "/e/" + escape(b.Source) + kind + escape(b.Destination)
	listed, err := c.get(ctx, path, nil)
	for _, one := range listed.Array() {
		if err == nil && one.Get("routing_key").Str == b.RoutingKey && matches(tableOf(one.Get("arguments"))) {
			return errStillBound
		}
	}
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}
