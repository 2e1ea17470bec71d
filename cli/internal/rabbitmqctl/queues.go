package rabbitmqctl

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var queueCommands = []command{
	{"list_queues", "[--vhost <vhost>] [--local] [--no-table-headers] [<column>, ...]", "lists queues", 0, -1, time.Minute, connected, listQueues},
	{"list_unresponsive_queues", "[--vhost <vhost>] [--queue-timeout <seconds>] [<column>, ...]", "lists the queues that are not running", 0, -1, 0, connected, listUnresponsiveQueues},
	{"list_exchanges", "[--vhost <vhost>] [--no-table-headers] [<column>, ...]", "lists exchanges", 0, -1, 0, connected, listExchanges},
	{"list_bindings", "[--vhost <vhost>] [--no-table-headers] [<column>, ...]", "lists bindings", 0, -1, 0, connected, listBindings},
	{"purge_queue", "[--vhost <vhost>] <queue>", "deletes the ready and delayed messages of a queue", 1, 1, 0, connected, purgeQueue},
	{"delete_queue", "[--vhost <vhost>] <queue> [--if-empty|-e] [--if-unused|-u] [--force]", "deletes a queue", 1, 1, 0, connected, deleteQueue},
}

// These are the available columns of each list. MirrorMQ has no Erlang pids, so a queue's "pid" is
// the name of its leader. A RabbitMQ column that has no counterpart in MirrorMQ is empty.
var (
	queueColumns = parseColumns(`name durable auto_delete exclusive arguments policy operator_policy effective_policy_definition pid=node node
		messages messages_ready messages_unacknowledged message_bytes message_bytes_ready message_bytes_unacknowledged
		messages_ram messages_persistent consumers consumer_utilisation consumer_capacity memory state type leader members online vhost owner_pid=owner_pid_details.name
		messages_ready_ram messages_unacknowledged_ram message_bytes_ram message_bytes_persistent head_message_timestamp disk_reads disk_writes
		exclusive_consumer_pid exclusive_consumer_tag slave_pids synchronised_slave_pids mirror_pids synchronised_mirror_pids recoverable_slaves
		messages_delayed next_delayed_at messages_retried messages_deduplicated consumer_timeouts keys_held delivery_limit`)
	exchangeColumns = parseColumns("name type durable auto_delete internal arguments policy")
	bindingColumns  = parseColumns("source_name=source source_kind destination_name=destination destination_kind=destination_type routing_key arguments")
)

var listQueues = listOf(queueColumns, "name messages", func(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Timeout: %s.0 seconds ...\nListing queues for vhost %s ...", cmp.Or(x.options["timeout"], "60"), x.vhost())
	return x.queues(ctx, x.has("offline") && !x.has("online"))
})

var listUnresponsiveQueues = listOf(queueColumns, "name", func(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing unresponsive queues for vhost %s ...", x.vhost())
	return x.queues(ctx, true)
})

func (x *ctl) queues(ctx context.Context, onlyDown bool) ([]gjson.Result, error) {
	items, err := x.fetchOfVhost(ctx, "queues")
	return slices.DeleteFunc(items, func(q gjson.Result) bool {
		return (x.has("local") && q.Get("node").Str != x.broker) || (onlyDown && q.Get("state").Str == "running")
	}), err
}

var listExchanges = listOf(exchangeColumns, "name type", func(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing exchanges for vhost %s ...", x.vhost())
	return x.fetchOfVhost(ctx, "exchanges")
})

var listBindings = listOf(bindingColumns,
	"source_name source_kind destination_name destination_kind routing_key arguments", fetchBindings)

func fetchBindings(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing bindings for vhost %s...", x.vhost())
	items, err := x.fetchOfVhost(ctx, "bindings")
	derive(items, "source_kind", func(gjson.Result) string { return "exchange" })
	return items, err
}

func purgeQueue(ctx context.Context, x *ctl, args []string) error {
	x.say("Purging queue '%s' in vhost '%s' ...", args[0], x.vhost())
	err := x.remove(ctx, x.pathOf("queues", args[0])+"/contents")
	return asInvalid(ifNotFound(err, exitUnavailable, "not_found"))
}

func deleteQueue(ctx context.Context, x *ctl, args []string) error {
	var conditions []string
	query := url.Values{}
	for _, state := range []string{"empty", "unused"} {
		if x.has("if-" + state) {
			conditions = append(conditions, "if queue is "+state+" ")
			query.Set("if-"+state, "true")
		}
	}
	x.say("Deleting queue '%s' on vhost '%s' %s...", args[0], x.vhost(), strings.Join(conditions, "and "))
	var q apitypes.Queue
	path := x.pathOf("queues", args[0])
	err := x.api.Get(ctx, path, &q)
	if err == nil {
		err = x.remove(ctx, path+"?"+query.Encode())
	}
	switch {
	case exit.IsNotFound(err):
		return &ctlError{exitUsage, "Error:\nQueue not found", true}
	case apitypes.KindOf(err) == amqp.KindNotEmpty:
		return &ctlError{exitUsage, "Error:\nQueue is not empty", true}
	case apitypes.KindOf(err) == amqp.KindInUse:
		return &ctlError{exitUsage, "Error:\nQueue is in use", true}
	case err != nil:
		return asInvalid(err)
	}
	return x.message("Queue was successfully deleted with %d ready messages", q.Ready)
}
