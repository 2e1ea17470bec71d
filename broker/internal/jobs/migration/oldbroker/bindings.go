package oldbroker

import (
	"context"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Unbind removes the bindings with b's source, destination and routing key whose arguments match.
func (c *Client) Unbind(ctx context.Context, b *topology.Binding, matches func(arguments map[string]any) bool) error {
	kind := "/q/"
	if b.ToExchange {
		kind = "/e/"
	}
	path := "bindings/" + escape(b.Vhost) + "/e/" + escape(b.Source) + kind + escape(b.Destination)
	listed, err := c.get(ctx, path, nil)
	for _, one := range listed.Array() {
		if err == nil && one.Get("routing_key").Str == b.RoutingKey && matches(tableOf(one.Get("arguments"))) {
			_, err = c.request(ctx, http.MethodDelete, path+"/"+escape(one.Get("properties_key").Str), nil, nil)
		}
	}
	if hasStatus(err, http.StatusNotFound) {
		return nil
	}
	return err
}
