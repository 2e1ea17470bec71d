package rabbitmqctl

import (
	"context"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
)

const referenceUsage = "--stream <stream> --reference <reference> [--vhost <vhost>]"

// streamChangeCommands change streams, and what they store under names.
var streamChangeCommands = []command{
	{"add_super_stream", superStreamUsage, "creates a super stream", 1, 1, 0, connected, addSuperStream},
	{"delete_super_stream", "<name> [--vhost <vhost>]", "deletes a super stream with all its messages", 1, 1, 0, connected, deleteSuperStream},
	{"list_stream_tracking", "<stream> [--all] [--offset] [--writer] [--vhost <vhost>]", "lists stored offsets and producers' highest ids", 1, 1, 0, connected, listStreamTracking},
	{"reset_offset", referenceUsage, "sets a stored offset to 0", 0, 0, 0, connected, resetOffset},
	activateCommand,
	{"set_stream_retention_policy", "<stream> <age> [--vhost <vhost>]", "gives one stream a policy with a maximum age, such as 7D", 2, 2, 0, connected, setStreamRetention},
	{
		"restart_stream", "<stream> [--vhost <vhost>] [--preferred-leader-node <node>]",
		"checks that a stream's leader answers, and can hand the stream's whole group to another leader", 1, 1, 0, connected, restartStream,
	},
}

// activateCommand belongs to rabbitmqctl too.
var activateCommand = command{
	"activate_stream_consumer", referenceUsage, "checks that a group has an active consumer; the leader chooses it on its own", 0, 0, 0, connected, activateConsumer,
}

func (x *ctl) storedOffsets(ctx context.Context, stream string) (all apitypes.StoredOffsets, err error) {
	err = x.api.Get(ctx, x.pathOf("queues", stream, "offsets"), &all)
	return all, err
}

func listStreamTracking(ctx context.Context, x *ctl, args []string) error {
	if (x.has("offset") && x.has("writer")) || (x.has("all") && (x.has("offset") || x.has("writer"))) {
		return fail(exitUsage, "Specify only one of --all, --offset, --writer.")
	}
	x.say("Listing tracking information for stream %s ...", args[0])
	all, err := x.storedOffsets(ctx, args[0])
	if err != nil {
		return ifNotFound(err, exitUnavailable, "The stream does not exist.")
	}
	var items []gjson.Result
	if !x.has("offset") {
		for _, p := range all.Producers {
			items = append(items, itemOf(object{"type": "writer", "name": p.Name, "tracking_value": p.Sequence}))
		}
	}
	if !x.has("writer") {
		for _, o := range all.Offsets {
			items = append(items, itemOf(object{"type": "offset", "name": o.Name, "tracking_value": o.Offset}))
		}
	}
	return x.writeBoxed(items, "type", "name", "tracking_value")
}

// resetOffset also changes the offset of a connected reader, as RabbitMQ does.
func resetOffset(ctx context.Context, x *ctl, _ []string) error {
	stream, name := x.options["stream"], x.options["reference"]
	if stream == "" || name == "" {
		return fail(exitUsage, "not enough arguments.")
	}
	x.say("Resetting stored offset ...")
	all, err := x.storedOffsets(ctx, stream)
	if err != nil {
		return ifNotFound(err, exitUnavailable, "The stream does not exist")
	}
	i := slices.IndexFunc(all.Offsets, func(o apitypes.StoredOffset) bool { return o.Name == name })
	if i < 0 {
		return fail(exitUnavailable, "There is no stored offset for this reference, no need to reset")
	}
	if all.Offsets[i].Offset != -1 { // That reader would skip the first message.
		if err := x.put(ctx, x.pathOf("queues", stream, "offsets")+"?force=true&name="+url.QueryEscape(name), object{"offset": 0}); err != nil {
			return err
		}
	}
	x.say("Done")
	return nil
}

func activateConsumer(ctx context.Context, x *ctl, _ []string) error {
	stream, name := x.options["stream"], x.options["reference"]
	if stream == "" || name == "" {
		return fail(exitUsage, "not enough arguments.")
	}
	x.say("Activating a consumer in the group ...")
	var readers []apitypes.StreamReader
	if err := x.api.Get(ctx, x.pathOf("stream-readers", stream), &readers); err != nil && !exit.IsNotFound(err) {
		return err
	}
	has := func(state string) bool {
		return slices.ContainsFunc(readers, func(r apitypes.StreamReader) bool { return r.Name == name && r.State == state })
	}
	switch {
	case has(apitypes.ReaderActive):
		return x.value("OK")
	case has(apitypes.ReaderWaiting):
		return fail(exitUnavailable, "All consumers still wait: the stream needs a leader, and the former consumer must have stopped")
	}
	return fail(exitUnavailable, "The group does not exist")
}

// streamToChange returns a stream. The verb is for the error about another type of queue.
func (x *ctl) streamToChange(ctx context.Context, name, verb string) (q apitypes.Queue, _ error) {
	if err := x.api.Get(ctx, x.pathOf("queues", name), &q); err != nil {
		return q, x.noQueue(err)
	}
	if q.Type != "stream" {
		return q, fail(exitUnavailable, "Cannot %s a %s queue", verb, q.Type)
	}
	return q, nil
}

// setStreamRetention copies the other keys of the stream's policy, because only one policy applies.
func setStreamRetention(ctx context.Context, x *ctl, args []string) error {
	if _, ok := fieldvalue.ParseAge(args[1]); !ok {
		return badArgument("%s: want an age such as 7D (units: Y, M, D, h, m, s)", args[1])
	}
	x.say("Setting retention policy of stream queue %s to %s ...", args[0], args[1])
	q, err := x.streamToChange(ctx, args[0], "set the retention of")
	if err != nil {
		return err
	}
	var before apitypes.Policy
	if q.Policy != nil {
		if err := x.api.Get(ctx, x.pathOf("policies", *q.Policy), &before); err != nil {
			return err
		}
	}
	name, priority, definition := "stream-retention-"+q.Name, before.Priority, object{}
	if before.Name != name {
		priority++
	}
	maps.Copy(definition, before.Definition)
	definition["max-age"] = args[1]
	policy := object{"pattern": "^" + regexp.QuoteMeta(q.Name) + "$", "apply-to": "streams", "priority": priority, "definition": definition}
	return x.put(ctx, x.pathOf("policies", name), policy)
}

// restartStream stops nothing, because a stream has no process of its own.
func restartStream(ctx context.Context, x *ctl, args []string) error {
	x.say("Restarting stream %s...", args[0])
	q, err := x.streamToChange(ctx, args[0], "restart")
	if err != nil {
		return err
	}
	to := x.options["preferred-leader-node"]
	if _, host, _ := strings.Cut(to, "@"); slices.Contains(q.Members, host) {
		to = host
	}
	if to != "" && to != q.Node {
		if err := x.api.Do(ctx, http.MethodPost, "cluster/transfer", object{"group": q.Group, "to": to}, nil); err != nil {
			return err
		}
		q.Node = to
	}
	if _, err := x.storedOffsets(ctx, q.Name); err != nil {
		return err
	}
	return x.value(q.Node)
}
