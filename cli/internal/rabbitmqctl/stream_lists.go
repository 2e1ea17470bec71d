package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
)

// streamLists returns the commands that list the clients of the stream protocol.
func streamLists() []command {
	const (
		inVhost    = "[--vhost <vhost>] [<column>, ...]"
		place      = "connection_pid node=connection_details.node"
		consumers  = "subscription_id stream=queue.name messages_consumed=consumed offset offset_lag credits active activity_status properties"
		publishers = "publisher_id stream=queue.name reference messages_published=published messages_confirmed=confirmed messages_errored=errored"
		groups     = "stream reference partition_index consumers"
		members    = "subscription_id connection_name=connection_details.name state"
	)
	return []command{
		{"list_stream_connections", "[<column>, ...]", "lists connections of the stream protocol", 0, -1, 0, connected, listStreamConnections},
		{"list_stream_consumers", inVhost, "lists consumers of the stream protocol", 0, -1, 0, connected, boxedList(consumers, place, fetchStreamConsumers)},
		{"list_stream_publishers", inVhost, "lists publishers of the stream protocol", 0, -1, 0, connected, boxedList(publishers, place, fetchStreamPublishers)},
		{"list_stream_consumer_groups", inVhost, "lists groups of single active consumers", 0, -1, 0, connected, boxedList(groups, "", fetchConsumerGroups)},
		{
			"list_stream_group_consumers", "--stream <stream> --reference <reference> " + inVhost,
			"lists the single active consumers of a group", 0, -1, 0, connected, boxedList(members, "", fetchGroupConsumers),
		},
	}
}

// listStreamConnections must keep its default columns and its formatter, because scripts may read them.
func listStreamConnections(ctx context.Context, x *ctl, args []string) error {
	own := parseColumns("connection_name=client_properties.connection_name conn_name=name connection_state=state heartbeat=timeout subscriptions")
	return listOf(append(own, connectionColumns...), "connection_name conn_name", fetchStreamConnections)(ctx, x, args)
}

func fetchStreamConnections(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing stream connections ...")
	items, err := x.fetchOfAllBrokers(ctx, "connections")
	if err != nil {
		return nil, err
	}
	items = slices.DeleteFunc(items, func(c gjson.Result) bool { return c.Get("protocol").Str != "stream" })
	derive(items, "pid", pidOf("node", "name"))
	consumers, err := x.fetch(ctx, "consumers")
	subscriptions := map[string]int{}
	connectionOf := pidOf("channel_details.node", "channel_details.connection_name")
	for _, c := range consumers {
		subscriptions[connectionOf(c)]++
	}
	derive(items, "subscriptions", func(c gjson.Result) int { return subscriptions[c.Get("pid").Str] })
	return items, err
}

// boxedList is like listOf, with pretty_table as the default formatter. It takes columns in the form of parseColumns.
func boxedList(usual, further string, fetch func(context.Context, *ctl) ([]gjson.Result, error)) action {
	return func(ctx context.Context, x *ctl, args []string) error {
		var names []string
		for _, c := range parseColumns(usual) {
			names = append(names, c.name)
		}
		x.options["formatter"] = cmp.Or(x.options["formatter"], "pretty_table")
		return listOf(parseColumns(usual+" "+further), strings.Join(names, " "), fetch)(ctx, x, args)
	}
}

// fetchOfAllBrokers is like fetch, and warns if the list lacks a broker's part.
func (x *ctl) fetchOfAllBrokers(ctx context.Context, path string) ([]gjson.Result, error) {
	var raw json.RawMessage
	missing, err := x.api.GetPartial(ctx, path, &raw)
	if missing != nil {
		fmt.Fprintf(x.err, "Warning: the list lacks the answer of %s\n", strings.Join(missing, ", "))
	}
	return gjson.ParseBytes(raw).Array(), err
}

// streamClients returns the vhost's consumers or publishers. As in RabbitMQ, a missing vhost has none.
func (x *ctl) streamClients(ctx context.Context, kind string) ([]gjson.Result, error) {
	items, err := x.fetchOfAllBrokers(ctx, "stream/"+kind)
	items = slices.DeleteFunc(items, func(c gjson.Result) bool { return c.Get("queue.vhost").Str != x.vhost() })
	derive(items, "connection_pid", pidOf("connection_details.node", "connection_details.name"))
	return items, err
}

func fetchStreamConsumers(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing stream consumers ...")
	return x.streamClients(ctx, "consumers")
}

func fetchStreamPublishers(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing stream publishers ...")
	return x.streamClients(ctx, "publishers")
}

// consumerGroups returns the single active consumers by stream and name.
func (x *ctl) consumerGroups(ctx context.Context) (map[string]map[string][]gjson.Result, error) {
	consumers, err := x.streamClients(ctx, "consumers")
	groups := make(map[string]map[string][]gjson.Result)
	for _, c := range consumers {
		if c.Get("activity_status").Str == "up" {
			continue
		}
		stream, name := c.Get("queue.name").Str, c.Get("properties.name").Str
		if groups[stream] == nil {
			groups[stream] = make(map[string][]gjson.Result)
		}
		groups[stream][name] = append(groups[stream][name], c)
	}
	return groups, err
}

func fetchConsumerGroups(ctx context.Context, x *ctl) (items []gjson.Result, _ error) {
	x.say("Listing stream consumer groups ...")
	groups, err := x.consumerGroups(ctx)
	for stream, byName := range base.InKeyOrder(groups) {
		for name, members := range base.InKeyOrder(byName) {
			partition := members[0].Get("partition_index").Int()
			items = append(items, itemOf(object{"stream": stream, "reference": name, "partition_index": partition, "consumers": len(members)}))
		}
	}
	return items, err
}

func fetchGroupConsumers(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	if !x.has("stream") || !x.has("reference") {
		return nil, fail(exitUsage, "name the group with --stream and --reference")
	}
	x.say("Listing group consumers ...")
	groups, err := x.consumerGroups(ctx)
	members := groups[x.options["stream"]][x.options["reference"]]
	if err == nil && members == nil {
		return nil, fail(exitUnavailable, "The group does not exist")
	}
	derive(members, "state", func(c gjson.Result) string {
		if c.Get("active").Bool() {
			return "active (connected)"
		}
		return "waiting (connected)"
	})
	return members, err
}
