package command

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func userAddCommand() *cli.Command {
	return &cli.Command{
		Name: "add", Usage: "create a user without permissions", ArgsUsage: "NAME",
		Description: `Prompts for the password, or reads it with --password-stdin. Grant permissions in a
vhost with mirrormq user permit. The tags administrator, monitoring and management
give access to the HTTP API and the commands that use it.

Examples:
   mirrormq user add shop
   mirrormq user add root --tags administrator
   mirrormq user add shop --password-stdin < /run/secrets/shop`,
		Flags:  apiFlags(passwordFlag(), &cli.StringFlag{Name: "tags", Usage: "comma-separated `TAGS`"}),
		Action: nameAction("a user's name", userAdd),
	}
}

func userAdd(ctx context.Context, c *cli.Context, a *api, name string) error {
	switch there, err := a.has(ctx, userPath(name)); {
	case err != nil:
		return err
	case there:
		return fail(exitRefused, "to change it: mirrormq user password, or user tags", "there is a user %q already", name)
	}
	if err := putPassword(ctx, a, c, name, splitTags(c.String("tags"))); err != nil {
		return err
	}
	tellBlanksAround(c, name)
	return report(c, userResult{name, splitTags(c.String("tags"))},
		"user %q is there; let it use a vhost with: mirrormq user permit %s", name, shellWord(name))
}

// putPassword prompts for a password, and sets it together with the user's tags. --timeout starts
// only after the password has been entered.
func putPassword(ctx context.Context, a *api, c *cli.Context, name string, tags []string) error {
	password, err := newPassword(c, name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Duration("timeout"))
	defer cancel()
	defer context.AfterFunc(c.Context, cancel)()
	return a.do(ctx, http.MethodPut, userPath(name), struct {
		Password string   `json:"password"`
		Tags     []string `json:"tags"`
	}{password, tags}, nil)
}

// splitTags parses a comma-separated list. It never returns nil, which JSON would print as null.
func splitTags(list string) []string {
	tags := []string{}
	for tag := range strings.SplitSeq(list, ",") {
		if tag = strings.TrimSpace(tag); tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

func userPasswordCommand() *cli.Command {
	return &cli.Command{
		Name: "password", Usage: "change a user's password", ArgsUsage: "NAME",
		Description: `The new password applies from the next login. Open connections stay open.

Examples:
   mirrormq user password shop
   mirrormq user password shop --password-stdin < /run/secrets/shop`,
		Flags: apiFlags(passwordFlag()),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api, name string) error {
			var u httpapi.User
			if err := a.get(ctx, userPath(name), &u); err != nil {
				return noSuchUser(name, err)
			}
			if err := putPassword(ctx, a, c, name, u.Tags); err != nil {
				return err
			}
			return report(c, userResult{name, u.Tags}, "user %q has another password", name)
		}),
	}
}

func userTagsCommand() *cli.Command {
	return &cli.Command{
		Name: "tags", Usage: "replace a user's tags", ArgsUsage: "NAME [TAG …]",
		Description: `Tags say what a user sees and may do over HTTP: administrator (everything),
monitoring (sees the cluster and all connections), management (sees its own
connections and vhosts). Clients of AMQP need none.

Examples:
   mirrormq user tags ops administrator
   mirrormq user tags grafana monitoring
   mirrormq user tags shop                    (none)`,
		Flags: apiFlags(),
		Action: func(c *cli.Context) error {
			if c.NArg() == 0 {
				return usage("mirrormq user tags needs a user's name")
			}
			name, tags := c.Args().First(), splitTags(strings.Join(c.Args().Tail(), ","))
			return withAPI(c, func(ctx context.Context, a *api) error { return userTags(ctx, c, a, name, tags) })
		},
	}
}

func userTags(ctx context.Context, c *cli.Context, a *api, name string, tags []string) error {
	if err := a.setTags(ctx, name, tags); err != nil {
		return noSuchUser(name, err)
	}
	if len(tags) == 0 {
		return report(c, userResult{name, tags}, "user %q has no tags", name)
	}
	return report(c, userResult{name, tags}, "user %q has the tags %s", name, strings.Join(tags, ", "))
}

func vhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "in `VHOST`"}
}

func permissionPath(vhost, user string) string {
	return "permissions/" + url.PathEscape(vhost) + "/" + url.PathEscape(user)
}

func userPermitCommand() *cli.Command {
	return &cli.Command{
		Name: "permit", Usage: "set a user's permissions in a vhost", ArgsUsage: "NAME",
		Description: `Each PATTERN is a regular expression in RE2 syntax. It may match any part of the
name of a queue or an exchange; '' allows nothing. The new permissions replace the
old ones, on open connections too.

Examples:
   mirrormq user permit shop                            (everything in /)
   mirrormq user permit shop --configure '' --write '^orders$' --read ''
   mirrormq user permit shop --vhost test`,
		Flags: apiFlags(vhostFlag(),
			&cli.StringFlag{Name: "configure", Value: ".*", Usage: "declare and delete queues and exchanges that `PATTERN` matches"},
			&cli.StringFlag{Name: "write", Value: ".*", Usage: "publish to exchanges and bind queues that `PATTERN` matches"},
			&cli.StringFlag{Name: "read", Value: ".*", Usage: "consume and get from queues that `PATTERN` matches, and bind to such exchanges"},
		),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api, name string) error {
			vhost := c.String("vhost")
			p := httpapi.Permission{User: name, Vhost: vhost, Configure: c.String("configure"), Write: c.String("write"), Read: c.String("read")}
			var f *failure
			err := a.do(ctx, http.MethodPut, permissionPath(vhost, name), p, nil)
			switch {
			case errors.As(err, &f) && strings.Contains(f.Error(), "vhost_or_user_not_found"):
				return fail(exitNotFound, cmp.Or(blanksAround(name, vhost), "see mirrormq user list, and vhost list"), "there is no user %q, or no vhost %q", name, vhost)
			case err != nil:
				return err
			}
			return report(c, p, "user %q may use vhost %q: configure %q, write %q, read %q", name, vhost, p.Configure, p.Write, p.Read)
		}),
	}
}

func userForbidCommand() *cli.Command {
	return &cli.Command{
		Name: "forbid", Usage: "remove a user's permissions in a vhost", ArgsUsage: "NAME",
		Description: `The user's connections stay open, but lose their permissions in the vhost.

Examples:
   mirrormq user forbid shop
   mirrormq user forbid shop --vhost test`,
		Flags: apiFlags(vhostFlag()),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api, name string) error {
			vhost := c.String("vhost")
			if err := a.do(ctx, http.MethodDelete, permissionPath(vhost, name), nil, nil); err != nil {
				return ifMissing(err, "see mirrormq user list", "user %q has no permissions in vhost %q", name, vhost)
			}
			return report(c, httpapi.Permission{User: name, Vhost: vhost}, "user %q may not use vhost %q", name, vhost)
		}),
	}
}

func userDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a user, and close its connections", ArgsUsage: "NAME",
		Description: `The last administrator can't be deleted.

Examples:
   mirrormq user delete shop
   mirrormq user delete guest --api http://root:secret@10.0.0.7:15672`,
		Flags: apiFlags(),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api, name string) error {
			if err := a.do(ctx, http.MethodDelete, userPath(name), nil, nil); err != nil {
				return noSuchUser(name, err)
			}
			return report(c, nameResult{Name: name}, "user %q is deleted", name)
		}),
	}
}
