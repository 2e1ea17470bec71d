package rabbitmqctl

import (
	"cmp"
	"context"
	"net/url"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var permissionCommands = []command{
	{"list_permissions", "[--vhost <vhost>] [--no-table-headers]", "lists the permissions in a vhost", 0, 0, 0, connected, listPermissions},
	{"list_user_permissions", "[--no-table-headers] <username>", "lists a user's permissions in each vhost", 1, 1, 0, connected, listUserPermissions},
	{"set_permissions", "[--vhost <vhost>] <username> <conf> <write> <read>", "sets a user's permissions in a vhost", 4, 4, 0, connected, setPermissions},
	{"set_permissions_globally", "<username> <conf> <write> <read>", "sets a user's permissions in all vhosts", 4, 4, 0, connected, setPermissionsGlobally},
	{"clear_permissions", "[--vhost <vhost>] <username>", "removes a user's permissions in a vhost", 1, 1, 0, connected, clearPermissions},
	{"list_topic_permissions", "[--vhost <vhost>] [--no-table-headers]", "lists the topic permissions in a vhost", 0, 0, 0, connected, listTopicPermissions},
	{"list_user_topic_permissions", "[--no-table-headers] <username>", "lists the topic permissions of a user", 1, 1, 0, connected, listUserTopicPermissions},
	{"set_topic_permissions", "[--vhost <vhost>] <username> <exchange> <write> <read>", "limits a user's routing keys at a topic exchange", 4, 4, 0, connected, setTopicPermissions},
	{"clear_topic_permissions", "[--vhost <vhost>] <username> [<exchange>]", "removes a user's topic permissions for one exchange or all", 1, 2, 0, connected, clearTopicPermissions},
}

func listPermissions(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing permissions for vhost %q ...", x.vhost())
	return inVhost(x.vhost(), x.list(ctx, api.VhostPath(x.vhost())+"/permissions", parseColumns("user configure write read")))
}

func listUserPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Listing permissions for user %q ...", args[0])
	return noUser(args[0], x.list(ctx, api.UserPath(args[0])+"/permissions", parseColumns("vhost configure write read")))
}

func setPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting permissions for user %q in vhost %q ...", args[0], x.vhost())
	p := apitypes.Permission{User: args[0], Vhost: x.vhost(), Configure: args[1], Write: args[2], Read: args[3]}
	return x.setPermission(ctx, args[0], api.PermissionPath(x.vhost(), args[0]), p)
}

func setPermissionsGlobally(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting permissions for user %q in all virtual hosts ...", args[0])
	var vhosts []apitypes.Vhost
	if err := x.api.Get(ctx, "vhosts?columns=name", &vhosts); err != nil {
		return err
	}
	quietly := *x
	quietly.quiet = true
	for _, v := range vhosts {
		if err := setPermissions(ctx, quietly.at(v.Name), args); err != nil {
			return err
		}
	}
	return nil
}

func clearPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing permissions for user %q in vhost %q ...", args[0], x.vhost())
	return x.clearPermission(ctx, args[0], api.PermissionPath(x.vhost(), args[0]))
}

func topicPermissionPath(vhost, user string) string {
	return "topic-" + api.PermissionPath(vhost, user)
}

func listTopicPermissions(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing topic permissions for vhost %q ...", x.vhost())
	return inVhost(x.vhost(), x.list(ctx, api.VhostPath(x.vhost())+"/topic-permissions", parseColumns("user exchange write read")))
}

func listUserTopicPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Listing topic permissions for user %q ...", args[0])
	return noUser(args[0], x.list(ctx, api.UserPath(args[0])+"/topic-permissions", parseColumns("vhost exchange write read")))
}

func setTopicPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting topic permissions on %q for user %q in vhost %q ...", args[1], args[0], x.vhost())
	p := apitypes.TopicPermission{User: args[0], Vhost: x.vhost(), Exchange: args[1], Write: args[2], Read: args[3]}
	return x.setPermission(ctx, args[0], topicPermissionPath(x.vhost(), args[0]), p)
}

func clearTopicPermissions(ctx context.Context, x *ctl, args []string) error {
	path := topicPermissionPath(x.vhost(), args[0])
	switch {
	case len(args) == 1:
		x.say("Clearing topic permissions for user %q in vhost %q ...", args[0], x.vhost())
	case args[1] == "": // With an empty name, the API path would mean all exchanges.
		return fail(exitUsage, "the exchange is empty.")
	default:
		x.say("Clearing topic permissions on %q for user %q in vhost %q ...", args[1], args[0], x.vhost())
		path += "/" + url.PathEscape(args[1])
	}
	return x.clearPermission(ctx, args[0], path)
}

func (x *ctl) setPermission(ctx context.Context, user, path string, permission any) error {
	if err := x.checkVhostAndUser(ctx, user); err != nil {
		return err
	}
	return asInvalid(x.put(ctx, path, permission))
}

// clearPermission also succeeds if the user has no such permission.
func (x *ctl) clearPermission(ctx context.Context, user, path string) error {
	if err := x.remove(ctx, path); !exit.IsNotFound(err) {
		return err
	}
	return x.checkVhostAndUser(ctx, user)
}

func (x *ctl) checkVhostAndUser(ctx context.Context, user string) error {
	if there, err := x.api.Has(ctx, api.VhostPath(x.vhost())); err != nil || !there {
		return cmp.Or(err, fail(exitUnavailable, "Virtual host %s does not exist", x.vhost()))
	}
	if there, err := x.api.Has(ctx, api.UserPath(user)); err != nil || !there {
		return cmp.Or(err, fail(exitNoUser, "User %s does not exist", user))
	}
	return nil
}
