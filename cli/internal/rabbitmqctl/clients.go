package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
)

var clientCommands = []command{
	{"list_connections", "[<column>, ...]", "lists connections", 0, -1, 0, connected, listConnections},
	{"list_mqtt_connections", "[<column>, ...]", "lists MQTT connections", 0, -1, 0, connected, listConnectionsOf("MQTT", "client_id")},
	{"list_stomp_connections", "[<column>, ...]", "lists STOMP connections", 0, -1, 0, connected, listConnectionsOf("STOMP", "session_id")},
	{"list_channels", "[<column>, ...]", "lists channels", 0, -1, 0, connected, listChannels},
	{"list_consumers", "[--vhost <vhost>] [<column>, ...]", "lists consumers", 0, -1, 0, connected, listConsumers},
	{"close_connection", "<connection pid or name> <explanation>", "closes a connection", 2, 2, 0, connected, closeConnection},
	{"close_all_user_connections", "<username> <explanation>", "closes a user's connections", 2, 2, 0, connected, closeUserConnections},
	{
		"close_all_connections", "[--vhost <vhost>] [--limit <limit>] [--global] [--per-connection-delay <milliseconds>] <explanation>",
		"closes the connections of a vhost, or with --global those of this broker", 1, 1, 0, connected, closeAllConnections,
	},
}

var (
	connectionColumns = parseColumns(`name pid node user vhost peer_host peer_port host port state channels protocol auth_mechanism ssl ssl_protocol ssl_cipher
		timeout frame_max channel_max client_properties connected_at recv_oct recv_cnt send_oct send_cnt send_pend type
		ssl_key_exchange ssl_hash peer_cert_subject peer_cert_issuer peer_cert_validity container_id`)
	channelColumns = parseColumns(`pid connection name number user vhost transactional confirm consumer_count messages_unacknowledged
		messages_uncommitted acks_uncommitted messages_unconfirmed prefetch_count global_prefetch_count state`)
	consumerColumns = parseColumns("queue_name=queue.name channel_pid consumer_tag ack_required prefetch_count active activity_status arguments")
)

// pidOf returns a function that makes an Erlang pid from the given fields of an item: the broker's
// name and the name of a connection or a channel. The second name is hashed, because it contains
// spaces, and scripts treat a pid as a single word.
func pidOf(broker, name string) func(gjson.Result) string {
	return func(item gjson.Result) string {
		hash := fnv.New64a()
		_, _ = hash.Write([]byte(item.Get(name).Str))
		return fmt.Sprintf("<%s.0.%d.0>", item.Get(broker).Str, hash.Sum64())
	}
}

// connections returns the cluster's connections, and the brokers that did not answer.
func (x *ctl) connections(ctx context.Context) (items []gjson.Result, missing []string, err error) {
	var raw json.RawMessage
	missing, err = x.api.GetPartial(ctx, "connections", &raw)
	items = gjson.ParseBytes(raw).Array()
	derive(items, "pid", pidOf("node", "name"))
	return items, missing, err
}

var listConnections = listOf(connectionColumns, "user peer_host peer_port state", fetchConnections)

func fetchConnections(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing connections ...")
	items, _, err := x.connections(ctx)
	return items, err
}

// listConnectionsOf returns the action that lists the connections of a protocol. id names a client property.
func listConnectionsOf(protocol, id string) action {
	columns := append(parseColumns(id+"=client_properties."+id+" conn_name=name connection_state=state"), connectionColumns...)
	return listOf(columns, id+" conn_name", func(ctx context.Context, x *ctl) ([]gjson.Result, error) {
		x.say("Listing %s connections ...", protocol)
		items, _, err := x.connections(ctx)
		items = slices.DeleteFunc(items, isOwnMQTT)
		return slices.DeleteFunc(items, func(c gjson.Result) bool { return !strings.Contains(c.Get("protocol").Str, protocol) }), err
	})
}

// isOwnMQTT reports whether a broker has opened the connection itself, for clean sessions or for a will. A client's
// protocol has a version.
func isOwnMQTT(c gjson.Result) bool { return c.Get("protocol").Str == "MQTT" }

var listChannels = listOf(channelColumns, "pid user consumer_count messages_unacknowledged", fetchChannels)

func fetchChannels(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing channels ...")
	items, err := x.fetch(ctx, "channels")
	derive(items, "pid", pidOf("node", "name"))
	derive(items, "connection", pidOf("node", "connection_details.name"))
	return items, err
}

var listConsumers = listOf(consumerColumns,
	"queue_name channel_pid consumer_tag ack_required prefetch_count active arguments", fetchConsumers)

func fetchConsumers(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing consumers in vhost %s ...", x.vhost())
	items, err := x.fetchOfVhost(ctx, "consumers")
	derive(items, "channel_pid", pidOf("channel_details.node", "channel_details.name"))
	return items, err
}

// closeConnections closes the connections that the callback selects, and returns their number and the
// brokers that did not answer. It obeys the options --limit and --per-connection-delay.
func (x *ctl) closeConnections(ctx context.Context, reason string, selected func(gjson.Result) bool) (closed int, missing []string, err error) {
	limit, badLimit := x.number("limit", 0)
	delay, badDelay := x.number("per-connection-delay", 0)
	items, missing, err := x.connections(ctx)
	if err := cmp.Or(badLimit, badDelay, err); err != nil {
		return 0, nil, err
	}
	for _, c := range items {
		if !selected(c) || (limit > 0 && closed == limit) {
			continue
		}
		if closed > 0 && base.Sleep(ctx, time.Duration(delay)*time.Millisecond) != nil {
			return closed, missing, ctx.Err()
		}
		err := x.api.WithReason(reason).Do(ctx, http.MethodDelete, "connections/"+url.PathEscape(c.Get("name").Str), nil, nil)
		if err != nil && !exit.IsNotFound(err) { // The client may have left meanwhile.
			return closed, missing, asUnavailable(ctx, err)
		}
		closed++
	}
	return closed, missing, nil
}

func closeConnection(ctx context.Context, x *ctl, args []string) error {
	x.say("Closing connection %s, reason: %s...", args[0], args[1])
	closed, _, err := x.closeConnections(ctx, args[1], func(c gjson.Result) bool { return c.Get("pid").Str == args[0] || c.Get("name").Str == args[0] })
	if err == nil && closed == 0 && !strings.HasPrefix(args[0], "<") { // As in RabbitMQ, the pid of a closed connection is no error.
		return fail(exitUnavailable, "there is no connection %s: see rabbitmqctl list_connections pid name", args[0])
	}
	return err
}

func closeUserConnections(ctx context.Context, x *ctl, args []string) error {
	x.say("Closing connections of user %s, reason: %s...", args[0], args[1])
	// Unlike the list of connections, this request fails if a broker does not answer.
	return asUnavailable(ctx, x.api.WithReason(args[1]).Do(ctx, http.MethodDelete, "connections/username/"+url.PathEscape(args[0]), nil, nil))
}

func closeAllConnections(ctx context.Context, x *ctl, args []string) error {
	field, value := "vhost", x.vhost()
	if x.has("global") {
		field, value = "node", x.broker
		x.say("Closing all connections to node %s (across all vhosts), reason: %s...", x.broker, args[0])
	} else {
		x.say("Closing %s connections in vhost %s, reason: %s...", cmp.Or(strings.TrimLeft(x.options["limit"], "0"), "all"), x.vhost(), args[0])
	}
	closed, missing, err := x.closeConnections(ctx, args[0], func(c gjson.Result) bool { return c.Get(field).Str == value })
	if err != nil {
		return err
	}
	// With --global only x.broker matters. That broker can be among the missing ones, because a load
	// balancer may have passed the request to another broker.
	if len(missing) > 0 && (!x.has("global") || slices.Contains(missing, x.broker)) {
		return fail(exitUnavailable, "closed %d connections, but got no answer in time from %s: try again", closed, strings.Join(missing, ", "))
	}
	return x.value(fmt.Sprintf("Closed %d connections", closed))
}
