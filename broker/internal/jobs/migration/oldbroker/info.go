package oldbroker

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const rabbitMQ = "RabbitMQ"

// account is the user of the management API.
type account struct {
	name string
	tags []string
}

func (a *account) isAdministrator() bool { return slices.Contains(a.tags, "administrator") }

// seesAllClients reports whether the user's list of connections includes those of other users.
func (a *account) seesAllClients() bool {
	return a.isAdministrator() || slices.Contains(a.tags, "monitoring")
}

// whoami returns the user of the management API. It asks the old broker only once.
func (c *Client) whoami(ctx context.Context) (*account, error) {
	if known := c.account.Load(); known != nil {
		return known, nil
	}
	answer, err := c.get(ctx, "whoami", nil)
	switch {
	case hasStatus(err, http.StatusUnauthorized), hasStatus(err, http.StatusForbidden):
		// The result does not wrap err: a failed login must not pass for a missing feature.
		return nil, fmt.Errorf("%v: check the user and the password, and that the user has a tag such as administrator", err)
	case hasStatus(err, http.StatusNotFound):
		return nil, fmt.Errorf("%v: check the URL of the management API, and its path prefix", err)
	case err != nil && c.config.API == "":
		return nil, fmt.Errorf("the old broker's management API, at its usual address (--from-api gives another): %w", err)
	case err != nil:
		return nil, err
	}
	me := &account{name: cmp.Or(answer.Get("name").Str, c.api().user)}
	for _, tags := range answer.Get("tags").Array() { // Before RabbitMQ 3.9, all tags are in one string.
		me.tags = append(me.tags, strings.Split(strings.ReplaceAll(tags.Str, " ", ""), ",")...)
	}
	c.account.Store(me)
	return me, nil
}

// IsAdministrator reports whether the user of the management API has the tag administrator.
func (c *Client) IsAdministrator(ctx context.Context) (bool, error) {
	me, err := c.whoami(ctx)
	return err == nil && me.isAdministrator(), err
}

// Identify returns the old broker's product, version and name. It asks the management API if the client
// has one, and else connects over AMQP.
func (c *Client) Identify(ctx context.Context) (apitypes.OldBroker, error) {
	var old apitypes.OldBroker
	if c.HasAMQP() {
		host, _, _ := c.remotes[0].Address()
		old.URI, old.Service = c.remotes[0].String(), serviceOf(host)
	}
	if !c.HasAPI() {
		vhosts, err := c.Vhosts(ctx)
		if err != nil {
			return old, err
		}
		g, err := c.greet(ctx, vhosts[0])
		old.Product, old.Version, old.ClusterName = g.text("product"), g.text("version"), g.text("cluster_name")
		return old, err
	}
	if _, err := c.whoami(ctx); err != nil {
		return old, err
	}
	overview, err := c.get(ctx, "overview", nil)
	if err != nil {
		return old, err
	}
	old.API, old.ClusterName = c.api().base, overview.Get("cluster_name").Str
	if old.Product, old.Version = productOf(overview); old.Version == "" {
		return old, fmt.Errorf("%s does not answer like the management API of a broker: check the URL", old.API)
	}
	if u, err := url.Parse(old.API); err == nil {
		old.Service = cmp.Or(old.Service, serviceOf(u.Hostname()))
	}
	nodes, down, _ := c.Nodes(ctx) // The nodes may stay unknown.
	old.Nodes, old.NodesDown = len(nodes), down
	return old, nil
}

func productOf(overview gjson.Result) (product, version string) {
	if version := overview.Get("lavinmq_version").Str; version != "" {
		return "LavinMQ", version
	}
	return cmp.Or(overview.Get("product_name").Str, rabbitMQ), cmp.Or(overview.Get("product_version").Str, overview.Get("rabbitmq_version").Str)
}

// greeting holds the server properties that the old broker sends over AMQP.
type greeting map[string]any

func (g greeting) text(name string) string {
	value, _ := g[name].(string)
	return value
}

// greet connects to a vhost, and returns what the old broker says about itself.
func (c *Client) greet(ctx context.Context, vhost string) (greeting, error) {
	end, err := c.dial(ctx, vhost)
	if err != nil {
		return nil, err
	}
	defer end.Close()
	return greeting(end.Connection.Properties), nil
}

// IsRabbitMQ reports whether the old broker is a RabbitMQ of at least the given version.
func IsRabbitMQ(old apitypes.OldBroker, major, minor int) bool {
	var has [2]int
	_, _ = fmt.Sscanf(old.Version, "%d.%d", &has[0], &has[1]) // A part that is no number counts as 0.
	return strings.Contains(old.Product, rabbitMQ) && slices.Compare(has[:], []int{major, minor}) >= 0
}
