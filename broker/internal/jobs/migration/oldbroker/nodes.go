package oldbroker

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Nodes returns the names of the old broker's nodes, and of those that are down or partitioned from others.
// Both lists are empty if the old broker does not show its nodes to this user.
func (c *Client) Nodes(ctx context.Context) (all, down []string, err error) {
	if !c.HasAPI() {
		return nil, nil, nil
	}
	me, err := c.whoami(ctx)
	if err != nil || !me.seesAllClients() { // The list needs the same tag as that of the clients.
		return nil, nil, err
	}
	nodes, err := c.list(ctx, "nodes", "name,running,partitions")
	if isFailure(err) {
		return nil, nil, err
	}
	for _, node := range nodes {
		all = append(all, node.Get("name").Str)
		if node.Get("running").Type == gjson.False {
			down = append(down, node.Get("name").Str)
		}
		for _, other := range node.Get("partitions").Array() {
			down = append(down, other.Str)
		}
	}
	return all, distinct(down), nil
}

// at returns a client that asks only one address of the management API.
func (c *Client) at(api int) *Client {
	one := c.only(c.config.Vhosts)
	one.apis = c.apis[api : api+1]
	one.preferred.Store(0)
	return one
}

// ClusterNames returns the names under which the old cluster may appear. If nobody has set a name, each
// node of RabbitMQ 4.2 uses its own, with its full host name. The names of the nodes that no address of
// the API leads to are guesses.
func (c *Client) ClusterNames(ctx context.Context) (names []string, err error) {
	overview, err := c.get(ctx, "overview", nil)
	name, node := overview.Get("cluster_name").Str, overview.Get("node").Str
	id, host, _ := strings.Cut(name, "@")
	if err != nil || !strings.HasPrefix(node, id+"@") {
		return []string{name}, err
	}
	nodes, _, err := c.Nodes(ctx)
	for _, other := range nodes {
		otherID, _, _ := strings.Cut(other, "@")
		names = append(names, other, otherID+"@"+host)
		if strings.HasPrefix(name, node) {
			names = append(names, other+name[len(node):]) // The rest is the domain.
		}
	}
	for i := range c.apis {
		if overview, err := c.at(i).get(ctx, "overview", nil); err == nil {
			names = append(names, overview.Get("cluster_name").Str)
		}
	}
	return distinct(append(names, name)), err
}

// DelayedOnAllNodes is like Exchanges, but adds up the delayed messages of all nodes. RabbitMQ's plugin
// keeps a message on the node that received it, and each node's API counts only its own. The result
// unasked names the nodes that no address of the API leads to. It is empty if the plugin is not in use.
func (c *Client) DelayedOnAllNodes(ctx context.Context) (exchanges []Exchange, unasked []string, err error) {
	exchanges, err = c.Exchanges(ctx)
	if err != nil || !c.HasAPI() || !slices.ContainsFunc(exchanges, func(x Exchange) bool { return x.countsOneNode }) {
		return exchanges, nil, err
	}
	nodes, _, err := c.Nodes(ctx)
	if len(nodes) == 1 {
		return exchanges, nil, nil
	}
	asked, sums := make(map[string]bool), make(map[apitypes.QueueName]uint64)
	for i, api := range c.apis {
		one := c.at(i)
		overview, err := one.get(ctx, "overview", nil)
		node := cmp.Or(overview.Get("node").Str, api.base)
		if err != nil || asked[node] {
			continue
		}
		local, err := one.Exchanges(ctx)
		asked[node] = err == nil
		for _, x := range local {
			sums[x.QueueName] += x.Delayed
		}
	}
	for i := range exchanges {
		exchanges[i].Delayed = max(exchanges[i].Delayed, sums[exchanges[i].QueueName])
	}
	if err != nil && ctx.Err() == nil {
		return exchanges, []string{"(unknown)"}, nil
	}
	return exchanges, slices.DeleteFunc(nodes, func(node string) bool { return asked[node] }), ctx.Err()
}
