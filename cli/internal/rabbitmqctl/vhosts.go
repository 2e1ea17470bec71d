package rabbitmqctl

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var vhostCommands = []command{
	{"add_vhost", "<vhost> [--description|-d <description> --tags \"<tag1>,<tag2>,<...>\" --default-queue-type <quorum|classic|stream>]", "creates a vhost", 1, 1, 0, connected, addVhost},
	{"delete_vhost", "<vhost>", "deletes a vhost with its queues", 1, 1, 0, connected, deleteVhost},
	{"list_vhosts", "[--no-table-headers] [<column>, ...]", "lists vhosts", 0, -1, 0, connected, listVhosts},
	{"set_vhost_tags", "<vhost> <tag> [...]", "replaces a vhost's tags", 1, -1, 0, connected, setVhostTags},
	{"update_vhost_metadata", "<vhost> [--description|-d <description>] [--tags <tags>] [--default-queue-type <quorum|classic>]", "changes a vhost's description, tags or queue type", 1, 1, 0, connected, updateVhost},
	{"enable_vhost_deletion_protection", "<vhost>", "protects a vhost from deletion", 1, 1, 0, connected,
		protectVhost("Protecting virtual host %q from removal by updating its metadata...", http.MethodPost)},
	{"disable_vhost_deletion_protection", "<vhost>", "allows a vhost to be deleted again", 1, 1, 0, connected,
		protectVhost("Removing deletion protection from virtual host %q by updating its metadata...", http.MethodDelete)},
	{"enable_vhost_protection_from_deletion", "<vhost>", "is another name for enable_vhost_deletion_protection", 1, 1, 0, connected,
		protectVhost("Protecting virtual host %q from deletion ...", http.MethodPost)},
	{"disable_vhost_protection_from_deletion", "<vhost>", "is another name for disable_vhost_deletion_protection", 1, 1, 0, connected,
		protectVhost("No longer protecting virtual host %q from deletion ...", http.MethodDelete)},
	{"restart_vhost", "[--vhost <vhost>]", "checks that a vhost exists; a vhost can't stop on its own", 0, 0, 0, connected, restartVhost},
	{"trace_on", "[--vhost <vhost>]", "turns a vhost's firehose on, on all brokers", 0, 0, 0, connected, setTracing(true, "Starting", "enabled")},
	{"trace_off", "[--vhost <vhost>]", "turns a vhost's firehose off", 0, 0, 0, connected, setTracing(false, "Stopping", "disabled")},
}

var vhostColumns = parseColumns("name description tags default_queue_type tracing cluster_state")

func addVhost(ctx context.Context, x *ctl, args []string) error {
	x.say("Adding vhost %q ...", args[0])
	if there, err := x.api.Has(ctx, api.VhostPath(args[0])); err != nil || there { // An existing vhost is left unchanged.
		return err
	}
	return asInvalid(x.put(ctx, api.VhostPath(args[0]), x.vhostMetadata()))
}

func deleteVhost(ctx context.Context, x *ctl, args []string) error {
	x.say("Deleting vhost %q ...", args[0])
	return asInvalid(inVhost(args[0], x.remove(ctx, api.VhostPath(args[0]))))
}

var listVhosts = listOf(vhostColumns, "name", func(ctx context.Context, x *ctl) ([]gjson.Result, error) {
	x.say("Listing vhosts ...")
	return x.fetch(ctx, "vhosts")
})

// vhostMetadata returns the fields of a vhost that are given as command-line options.
func (x *ctl) vhostMetadata() object {
	body := object{}
	for _, option := range []string{"description", "tags"} {
		if value, given := x.options[option]; given {
			body[option] = value
		}
	}
	if kind := x.options["default-queue-type"]; kind != "" {
		body["default_queue_type"] = kind
	}
	return body
}

// changeVhost sets the given fields of an existing vhost, and keeps the others.
func (x *ctl) changeVhost(ctx context.Context, name string, fields object) error {
	var v apitypes.Vhost
	if err := x.api.Get(ctx, api.VhostPath(name), &v); err != nil {
		return ifNotFound(err, exitBadData, "Virtual host %q does not exist", name)
	}
	body := object{"description": v.Description, "tags": v.Tags}
	maps.Copy(body, fields)
	return asInvalid(x.put(ctx, api.VhostPath(name), body))
}

func setVhostTags(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting tags for virtual host %q to [%s] ...", args[0], strings.Join(args[1:], ", "))
	return x.changeVhost(ctx, args[0], object{"tags": args[1:]})
}

func updateVhost(ctx context.Context, x *ctl, args []string) error {
	x.say("Updating metadata of vhost %q ...", args[0])
	return x.changeVhost(ctx, args[0], x.vhostMetadata())
}

func protectVhost(banner, method string) action {
	return func(ctx context.Context, x *ctl, args []string) error {
		x.say(banner, args[0])
		return inVhost(args[0], x.api.Do(ctx, method, api.VhostPath(args[0])+"/deletion/protection", nil, nil))
	}
}

// inVhost converts the API's "not found" to the error for a missing vhost. As in RabbitMQ, that
// error is printed without "Error:".
func inVhost(name string, err error) error {
	if exit.IsNotFound(err) {
		return &ctlError{exitBadData, fmt.Sprintf("Virtual host '%s' does not exist", name), true}
	}
	return err
}

// checkVhost returns an error unless the vhost of the command line exists.
func (x *ctl) checkVhost(ctx context.Context) error {
	return inVhost(x.vhost(), x.api.Get(ctx, api.VhostPath(x.vhost()), &apitypes.Vhost{}))
}

func restartVhost(ctx context.Context, x *ctl, _ []string) error {
	x.say("Trying to restart vhost '%s' on node '%s' ...", x.vhost(), x.broker)
	if err := x.checkVhost(ctx); err != nil {
		return err
	}
	return x.message("Vhost '%s' is already running on node '%s'", x.vhost(), x.broker)
}

func setTracing(on bool, doing, done string) action {
	return func(ctx context.Context, x *ctl, _ []string) error {
		x.say("%s tracing for vhost %q ...", doing, x.vhost())
		if err := x.checkVhost(ctx); err != nil {
			return err
		}
		if err := x.changeVhost(ctx, x.vhost(), object{"tracing": on}); err != nil {
			return err
		}
		return x.value("Trace " + done + " for vhost " + x.vhost())
	}
}
