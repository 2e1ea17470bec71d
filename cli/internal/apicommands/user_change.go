package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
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
		Flags:  api.Flags(passwordFlag(), &cli.StringFlag{Name: "tags", Usage: "comma-separated `TAGS`"}),
		Action: nameAction("a user's name", new(passwordSetter).addUser),
	}
}

// passwordSetter keeps a new password while the command tries several brokers, because standard
// input can be read only once.
type passwordSetter struct{ password string }

func (p *passwordSetter) addUser(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	switch there, err := a.Has(ctx, api.UserPath(name)); {
	case err != nil:
		return err
	case there:
		return exit.Errorf(exit.Refused, "to change it: "+ui.CommandLine("user password", "", []string{name})+", or "+ui.CommandLine("user tags", "", []string{name, "TAG"}), "there is a user %q already", name)
	}
	if err := p.put(ctx, a, c, name, splitTags(c.String("tags"))); err != nil {
		return err
	}
	ui.WarnOfBlanks(c, name)
	return ui.Report(c, userResult{name, splitTags(c.String("tags"))},
		"user %q was created; let it use a vhost with: %s", name, ui.AsTyped(ui.CommandLine("user permit", "", []string{name})))
}

// put prompts for a password, and sets it together with the user's tags. --timeout starts
// only after the password has been entered.
func (p *passwordSetter) put(ctx context.Context, a *api.Client, c *cli.Context, name string, tags []string) (err error) {
	if p.password == "" {
		if p.password, err = newPassword(c, name); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Duration("timeout"))
	defer cancel()
	defer context.AfterFunc(c.Context, cancel)()
	return a.Do(ctx, http.MethodPut, api.UserPath(name), struct {
		Password string   `json:"password"`
		Tags     []string `json:"tags"`
	}{p.password, tags}, nil)
}

// splitTags parses a comma-separated list. It never returns nil, because JSON would print nil as
// null.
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
	var p passwordSetter
	return &cli.Command{
		Name: "password", Usage: "change a user's password", ArgsUsage: "NAME",
		Description: `The new password applies from the next login. Open connections stay open.

Examples:
   mirrormq user password shop
   mirrormq user password shop --password-stdin < /run/secrets/shop`,
		Flags: api.Flags(passwordFlag()),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
			var u apitypes.User
			if err := a.Get(ctx, api.UserPath(name), &u); err != nil {
				return noSuchUser(name, err)
			}
			if err := p.put(ctx, a, c, name, u.Tags); err != nil {
				return err
			}
			return ui.Report(c, userResult{name, u.Tags}, "user %q has a new password", name)
		}),
	}
}

func userTagsCommand() *cli.Command {
	return &cli.Command{
		Name: "tags", Usage: "replace a user's tags", ArgsUsage: "NAME [TAG …]",
		Description: `Tags decide what a user may see and do over HTTP. An administrator may do everything.
A user with the tag monitoring sees the cluster and all connections. A user with
the tag management sees its own connections and vhosts. AMQP clients need no tags.

Examples:
   mirrormq user tags ops administrator
   mirrormq user tags grafana monitoring
   mirrormq user tags shop                    (remove all tags)`,
		Flags: api.Flags(),
		Action: func(c *cli.Context) error {
			if c.NArg() == 0 {
				return exit.Usagef("mirrormq user tags needs a user's name")
			}
			name, tags := c.Args().First(), splitTags(strings.Join(c.Args().Tail(), ","))
			return api.With(c, func(ctx context.Context, a *api.Client) error { return userTags(ctx, c, a, name, tags) })
		},
	}
}

func userTags(ctx context.Context, c *cli.Context, a *api.Client, name string, tags []string) error {
	if err := a.SetTags(ctx, name, tags); err != nil {
		return noSuchUser(name, err)
	}
	if len(tags) == 0 {
		return ui.Report(c, userResult{name, tags}, "user %q has no tags", name)
	}
	return ui.Report(c, userResult{name, tags}, "user %q has the tags %s", name, strings.Join(tags, ", "))
}

func vhostFlag() cli.Flag {
	return &cli.StringFlag{Name: "vhost", Value: "/", Usage: "the permissions apply in `VHOST`"}
}

func userPermitCommand() *cli.Command {
	return &cli.Command{
		Name: "permit", Usage: "set a user's permissions in a vhost", ArgsUsage: "NAME",
		Description: `Each PATTERN is a regular expression in RE2 syntax. It may match any part of the
name of a queue or an exchange; '' allows nothing. The new permissions replace the
old ones, on open connections too.

Examples:
   mirrormq user permit shop                            (allow everything in the vhost /)
   mirrormq user permit shop --configure '' --write '^orders$' --read ''
   mirrormq user permit shop --vhost test`,
		Flags: api.Flags(vhostFlag(), consent.YesFlag(),
			&cli.StringFlag{Name: "configure", Value: ".*", Usage: "declare and delete queues and exchanges that `PATTERN` matches"},
			&cli.StringFlag{Name: "write", Value: ".*", Usage: "publish to exchanges and bind queues that `PATTERN` matches"},
			&cli.StringFlag{Name: "read", Value: ".*", Usage: "consume and get from queues that `PATTERN` matches, and bind to such exchanges"},
		),
		Action: cmdline.WithArgument("a user's name", permit),
	}
}

func permit(c *cli.Context, name string) error {
	vhost := c.String("vhost")
	p := apitypes.Permission{User: name, Vhost: vhost, Configure: c.String("configure"), Write: c.String("write"), Read: c.String("read")}
	if err := confirmWidening(c, p); err != nil {
		return err
	}
	return api.With(c, func(ctx context.Context, a *api.Client) error {
		err := a.Do(ctx, http.MethodPut, api.PermissionPath(vhost, name), p, nil)
		switch {
		case apitypes.KindOf(err) == apitypes.KindNoUserOrVhost:
			return exit.Errorf(exit.NotFound, cmp.Or(ui.BlanksAround(name, vhost), "see mirrormq user list, and vhost list"), "there is no user %q, or no vhost %q", name, vhost)
		case err != nil:
			return err
		}
		return ui.Report(c, p, "user %q may use vhost %q: configure %s, write %s, read %s",
			name, vhost, ui.QuotedPattern(p.Configure), ui.QuotedPattern(p.Write), ui.QuotedPattern(p.Read))
	})
}

// confirmWidening warns and asks if a permission replaces a narrower one: a pattern that is left out allows everything.
func confirmWidening(c *cli.Context, p apitypes.Permission) error {
	body, err := json.Marshal(p)
	if err != nil {
		return err
	}
	found, err := consent.Try(c, http.MethodPut, api.PermissionPath(p.Vhost, p.User), body)
	if err != nil {
		return err
	}
	found.Rights = slices.DeleteFunc(found.Rights, func(r apitypes.RightChange) bool { return r.Before == nil })
	return consent.To(c, found)
}

func userForbidCommand() *cli.Command {
	return &cli.Command{
		Name: "forbid", Usage: "remove a user's permissions in a vhost", ArgsUsage: "NAME",
		Description: `The user's connections stay open, but lose their permissions in the vhost.

Examples:
   mirrormq user forbid shop
   mirrormq user forbid shop --vhost test`,
		Flags: api.Flags(vhostFlag()),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
			vhost := c.String("vhost")
			if err := a.Do(ctx, http.MethodDelete, api.PermissionPath(vhost, name), nil, nil); err != nil {
				return exit.IfNotFound(err, "see mirrormq user list", "user %q has no permissions in vhost %q", name, vhost)
			}
			return ui.Report(c, apitypes.Permission{User: name, Vhost: vhost}, "user %q may not use vhost %q", name, vhost)
		}),
	}
}

func userDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a user, and close its connections", ArgsUsage: "NAME",
		Description: `The last administrator can't be deleted.

Examples:
   mirrormq user delete shop
   mirrormq user delete guest --url root:secret@10.0.0.7`,
		Flags: api.Flags(),
		Action: nameAction("a user's name", func(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
			if err := a.Do(ctx, http.MethodDelete, api.UserPath(name), nil, nil); err != nil {
				return noSuchUser(name, err)
			}
			return ui.Report(c, map[string]string{"name": name}, "user %q is deleted", name)
		}),
	}
}
