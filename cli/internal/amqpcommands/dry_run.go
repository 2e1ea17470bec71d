package amqpcommands

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/brokerurl"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// dryRunTime bounds the dry run of a deletion.
const dryRunTime = 10 * time.Second

// confirmDeletion asks at a terminal if a deletion takes messages or other exchanges with it. The function pathOf
// returns the object's path in the HTTP API, or "".
func confirmDeletion(c *cli.Context, exchange string, pathOf func(context.Context, *api.Client) string) error {
	if !consent.WouldAsk(c) {
		return nil
	}
	found := tryDeletion(c, pathOf)
	found.Exchanges = slices.DeleteFunc(found.Exchanges, func(x apitypes.QueueName) bool { return x.Name == exchange })
	if c.Bool("if-empty") { // The deletion fails instead of discarding messages.
		found.Losses = slices.DeleteFunc(found.Losses, func(l apitypes.Loss) bool { return l.Queue != "" })
	}
	return consent.To(c, found)
}

// tryDeletion returns the dry run of a deletion. These commands must work without the HTTP API, so the result is empty
// if no broker answers there.
func tryDeletion(c *cli.Context, pathOf func(context.Context, *api.Client) string) (found apitypes.DryRun) {
	ctx, cancel := context.WithTimeout(c.Context, dryRunTime)
	defer cancel()
	urls, _ := brokerurl.InUse(c).Find(ctx, brokerurl.HTTP)
	for _, at := range urls {
		a, err := api.New(at)
		if err != nil {
			continue
		}
		if path := pathOf(ctx, a); path != "" {
			found, _ = consent.DryRun(ctx, c, a, http.MethodDelete, path, nil)
		}
		a.Close()
		if found.Losses != nil { // Every answer has this list.
			break
		}
	}
	return found
}

func confirmQueueDeletion(c *cli.Context, vhost, name string) error {
	return confirmDeletion(c, "", func(context.Context, *api.Client) string { return api.QueuePath(vhost, name) })
}

func confirmExchangeDeletion(c *cli.Context, vhost, name string) error {
	return confirmDeletion(c, name, func(context.Context, *api.Client) string {
		return "exchanges/" + url.PathEscape(vhost) + "/" + url.PathEscape(name)
	})
}

// confirmUnbinding asks only about the last binding between the two objects, because only that can end the exchange.
func confirmUnbinding(c *cli.Context, vhost, source, kind, destination string) error {
	return confirmDeletion(c, "", func(ctx context.Context, a *api.Client) string {
		path := "bindings/" + url.PathEscape(vhost) + "/e/" + url.PathEscape(source) + "/" + kind[:1] + "/" + url.PathEscape(destination)
		var list []struct {
			RoutingKey string `json:"routing_key"`
			Name       string `json:"properties_key"`
		}
		if a.Get(ctx, path, &list) != nil || len(list) != 1 || list[0].RoutingKey != c.String("routing-key") {
			return ""
		}
		return path + "/" + url.PathEscape(list[0].Name)
	})
}
