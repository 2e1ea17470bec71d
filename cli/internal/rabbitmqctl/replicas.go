package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// replicaCommands are the commands of rabbitmq-queues. They accept any queue, because MirrorMQ
// replicates classic queues too.
var replicaCommands = []command{
	{"quorum_status", "[--vhost <vhost>] <queue>", "lists the brokers that hold a queue", 1, 1, 0, connected, quorumStatus},
	streamStatusCommand,
	{"peek", "[--vhost <vhost>] <queue> <position>", "shows a ready message, and leaves it in its queue", 2, 2, 0, connected, peek},
	{
		"rebalance", "<all | classic | quorum | stream> [--vhost-pattern <pattern>] [--queue-pattern <pattern>]",
		"shows how many queues each broker leads; the cluster balances leaders on its own", 1, 1, 0, connected, rebalance,
	},
}

// streamStatusCommand belongs to rabbitmq-streams too.
var streamStatusCommand = command{"stream_status", "[--vhost <vhost>] <queue>", "lists the brokers that hold a stream", 1, 1, 0, connected, streamStatus}

// writeBoxed prints a list whose default formatter is pretty_table.
func (x *ctl) writeBoxed(items []gjson.Result, names ...string) error {
	var columns []column
	for _, name := range names {
		columns = append(columns, column{name, name})
	}
	x.options["formatter"] = cmp.Or(x.options["formatter"], "pretty_table")
	return x.write(items, columns)
}

func (x *ctl) noQueue(err error) error {
	return ifNotFound(err, exitUnavailable, "Target queue was not found in virtual host '%s'", x.vhost())
}

func quorumStatus(ctx context.Context, x *ctl, args []string) error {
	x.say("Status of quorum queue %s on node %s ...", args[0], x.broker)
	items, err := x.fetch(ctx, x.pathOf("queues/quorum", args[0])+"/status")
	if err != nil {
		return x.noQueue(err)
	}
	return x.writeBoxed(items, "Node Name", "Raft State", "Membership")
}

func streamStatus(ctx context.Context, x *ctl, args []string) error {
	x.say("Status of stream %s on node %s ...", args[0], x.broker)
	var q apitypes.Queue
	if err := x.api.Get(ctx, x.pathOf("queues", args[0]), &q); err != nil {
		return x.noQueue(err)
	}
	if q.Type != "stream" {
		return fail(exitUnavailable, "Cannot get stream status of a %s queue", q.Type)
	}
	replicas, err := x.fetchOfAllBrokers(ctx, x.pathOf("stream-copies", args[0]))
	if err != nil {
		return err
	}
	var items []gjson.Result
	for _, broker := range q.Members {
		role := "replica"
		if broker == q.Node {
			role = "writer"
		}
		row := object{"role": role, "node": broker}
		if i := slices.IndexFunc(replicas, func(c gjson.Result) bool { return c.Get("node").Str == broker }); i >= 0 {
			for _, field := range []string{"epoch", "committed_offset", "first_offset", "readers", "segments"} {
				row[field] = replicas[i].Get(field).Int()
			}
			row["offset"] = row["committed_offset"] // A message gets its offset only when it is committed.
		}
		items = append(items, itemOf(row))
	}
	return x.writeBoxed(items, "role", "node", "epoch", "offset", "committed_offset", "first_offset", "readers", "segments")
}

func peek(ctx context.Context, x *ctl, args []string) error {
	position, err := strconv.Atoi(args[1])
	if err != nil || position < 1 {
		return fail(exitUsage, "position value must be a positive integer")
	}
	x.say("Peeking at quorum queue %s at position %d on node %s ...", args[0], position, x.broker)
	for after := new(string); after != nil; {
		var page apitypes.Browsed
		if err := x.api.Get(ctx, x.pathOf("queues", args[0])+"/messages?count=1000&truncate=64&after="+*after, &page); err != nil {
			return x.noQueue(err)
		}
		for _, m := range page.Messages {
			if m.State != "ready" {
				continue
			}
			if position--; position == 0 {
				return x.writeMessage(&m)
			}
		}
		after = page.Next
	}
	return fail(exitUnavailable, "Target queue does not have a message at that position")
}

func (x *ctl) writeMessage(m *apitypes.BrowsedMessage) error {
	fields := object{"payload (max 64 bytes)": m.Payload, "exchange": m.Exchange, "routing_keys": []string{m.RoutingKey}}
	if err := json.Unmarshal(m.Properties, &fields); err != nil { // This adds the properties to the fields.
		return err
	}
	if x.wantsJSON() {
		return x.answer("", object{"result": "ok", "message": fields})
	}
	var items []gjson.Result
	for key, value := range base.InKeyOrder(fields) {
		items = append(items, itemOf(object{"keys": key, "values": value}))
	}
	return x.writeBoxed(items, "keys", "values")
}

func rebalance(ctx context.Context, x *ctl, args []string) error {
	if !slices.Contains([]string{"all", "classic", "quorum", "stream"}, args[0]) {
		return fail(exitUnavailable, "type %s is not supported. Try one of all, classic, quorum, stream.", args[0])
	}
	x.say("The cluster balances leaders on its own; mirrormq transfer moves one by hand. Leaders of all queues ...")
	queues, err := x.fetch(ctx, "queues?columns=node")
	if err != nil {
		return err
	}
	led := make(map[string]int)
	for _, q := range queues {
		led[q.Get("node").Str]++
	}
	var items []gjson.Result
	for broker, count := range base.InKeyOrder(led) {
		items = append(items, itemOf(object{"Node name": broker, "Number of queues": count}))
	}
	return x.writeBoxed(items, "Node name", "Number of queues")
}
