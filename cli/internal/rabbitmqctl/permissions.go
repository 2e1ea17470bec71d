package rabbitmqctl

import (
	"cmp"
	"context"
	"net/url"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func setPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting permissions for user %q in vhost %q ...", args[0], x.vhost())
	p := httpapi.Permission{User: args[0], Vhost: x.vhost(), Configure: args[1], Write: args[2], Read: args[3]}
	return x.setPermission(ctx, args[0], api.PermissionPath(x.vhost(), args[0]), p)
}

func clearPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Clearing permissions for user %q in vhost %q ...", args[0], x.vhost())
	return x.clearPermission(ctx, args[0], api.PermissionPath(x.vhost(), args[0]))
}

func topicPermissionPath(vhost, user string) string {
	return "topic-" + api.PermissionPath(vhost, user)
}

func setTopicPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Setting topic permissions on %q for user %q in vhost %q ...", args[1], args[0], x.vhost())
	p := httpapi.TopicPermission{User: args[0], Vhost: x.vhost(), Exchange: args[1], Write: args[2], Read: args[3]}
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
