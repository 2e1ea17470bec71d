package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var limitCommands = []command{
	{"list_vhost_limits", "[--vhost <vhost>] [--global] [--no-table-headers]", "lists the limits of a vhost, or of all", 0, 0, 0, connected, listVhostLimits},
	{"set_vhost_limits", "[--vhost <vhost>] <definition>", "replaces a vhost's limits", 1, 1, 0, connected, setVhostLimits},
	{"clear_vhost_limits", "[--vhost <vhost>]", "removes a vhost's limits", 0, 0, 0, connected, clearVhostLimits},
	{"list_user_limits", "[--user <username>] [--global]", "lists the limits of a user, or of all", 0, 0, 0, connected, listUserLimits},
	{"set_user_limits", "<username> <definition>", "sets limits of a user", 2, 2, 0, connected, setUserLimits},
	{"clear_user_limits", "<username> <limit_type> | all", "removes limits of a user", 2, 2, 0, connected, clearUserLimits},
}

// listAllLimits prints the limits of each "vhost" or each "user".
func (x *ctl) listAllLimits(ctx context.Context, owner string) error {
	x.say("Listing limits for all %ss ...", owner)
	items, err := x.fetch(ctx, owner+"-limits")
	if err != nil {
		return err
	}
	showAsJSON(items, "value")
	return x.write(items, parseColumns(owner+" limits=value"))
}

func listVhostLimits(ctx context.Context, x *ctl, _ []string) error {
	if x.has("global") {
		return x.listAllLimits(ctx, "vhost")
	}
	x.say("Listing limits for vhost %q ...", x.vhost())
	items, err := x.fetchOfVhost(ctx, "vhost-limits")
	if err != nil {
		return err
	}
	if len(items) == 0 && x.has("formatter") {
		return x.write(nil, nil)
	}
	if len(items) == 0 {
		return x.value("") // RabbitMQ prints an empty line, and Ansible fails without it.
	}
	return x.value(items[0].Get("value").Raw)
}

func setVhostLimits(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting vhost limits to \"%s\" for vhost %q ...", args[0], x.vhost())
	return x.putParameter(ctx, x.parameterPath("vhost-limits", "limits"), args[0])
}

func clearVhostLimits(ctx context.Context, x *ctl, _ []string) error {
	x.say("Clearing vhost %q limits ...", x.vhost())
	return x.clearParameter(ctx, x.parameterPath("vhost-limits", "limits"))
}

// userLimitNames lists the limits that a user can have.
var userLimitNames = []string{"max-channels", "max-connections"}

func userLimitsPath(user string) string { return "user-limits/" + url.PathEscape(user) }

func listUserLimits(ctx context.Context, x *ctl, _ []string) error {
	if x.has("global") {
		return x.listAllLimits(ctx, "user")
	}
	user := cmp.Or(x.options["user"], "guest")
	x.say("Listing limits for user %q ...", user)
	items, err := x.fetch(ctx, userLimitsPath(user))
	if err != nil {
		return noUser(user, err)
	}
	if len(items) == 0 {
		return x.value("{}")
	}
	return x.value(items[0].Get("value").Raw)
}

func setUserLimits(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting user limits to \"%s\" for user %q ...", args[1], args[0])
	var limits apitypes.Limits
	if json.Unmarshal([]byte(args[1]), &limits) != nil {
		return fail(exitUnavailable, `JSON decoding error. Reason: want an object of numbers, such as {"max-connections": 10}`)
	}
	for name := range limits { // Each limit needs its own request, so check all names before sending any.
		if !slices.Contains(userLimitNames, name) {
			return fail(exitUnavailable, "a user has no limit %q: want %s", name, strings.Join(userLimitNames, " or "))
		}
	}
	if err := x.api.Get(ctx, api.UserPath(args[0]), &apitypes.User{}); err != nil {
		return noUser(args[0], err)
	}
	for name, most := range limits {
		if err := x.put(ctx, userLimitsPath(args[0])+"/"+name, object{"value": most}); err != nil {
			return asInvalid(err)
		}
	}
	return nil
}

func clearUserLimits(ctx context.Context, x *ctl, args []string) error {
	names := args[1:]
	if args[1] == "all" {
		names = userLimitNames
		x.say("Clearing all limits for user %q ...", args[0])
	} else {
		x.say("Clearing %q limit for user %q ...", args[1], args[0])
	}
	for _, name := range names {
		if err := x.remove(ctx, userLimitsPath(args[0])+"/"+url.PathEscape(name)); err != nil {
			return noUser(args[0], err)
		}
	}
	return nil
}
