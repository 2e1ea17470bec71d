package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// UserCommand returns the command "user".
func UserCommand() *cli.Command {
	return &cli.Command{
		Name:  "user",
		Usage: "manage users and their permissions",
		Subcommands: []*cli.Command{
			userListCommand(), userAddCommand(), userPasswordCommand(), userTagsCommand(),
			userPermitCommand(), userForbidCommand(), userDeleteCommand(),
		},
	}
}

// listAction returns the action for a command that takes no arguments. The action calls f with an
// API client.
func listAction(f func(context.Context, *cli.Context, *api.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		return api.With(c, func(ctx context.Context, a *api.Client) error { return f(ctx, c, a) })
	}
}

// nameAction is like cmdline.WithArgument, but also passes an API client to f.
func nameAction(what string, f func(ctx context.Context, c *cli.Context, a *api.Client, name string) error) cli.ActionFunc {
	return cmdline.WithArgument(what, func(c *cli.Context, name string) error {
		return api.With(c, func(ctx context.Context, a *api.Client) error { return f(ctx, c, a, name) })
	})
}

// noSuchUser rewords a not-found error to name the user.
func noSuchUser(name string, err error) error {
	return exit.IfNotFound(err, cmp.Or(ui.BlanksAround(name), "see mirrormq user list"), "there is no user %q", name)
}

func userListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list users with their tags and their permissions in each vhost",
		Flags:  api.Flags(),
		Action: listAction(userList),
	}
}

func userList(ctx context.Context, c *cli.Context, a *api.Client) error {
	var raw json.RawMessage
	if err := a.Get(ctx, "users", &raw); err != nil {
		return err
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, raw)
	}
	var users []apitypes.User
	if err := api.Decode(raw, &users); err != nil {
		return err
	}
	var permissions []apitypes.Permission
	if err := a.Get(ctx, "permissions", &permissions); err != nil {
		return err
	}
	var rows [][]string
	for _, u := range users {
		who := []string{ui.PrintableName(u.Name), orDash(strings.Join(u.Tags, ","))}
		n := len(rows)
		for _, p := range permissions {
			if p.User == u.Name {
				rows = append(rows, append(slices.Clone(who), ui.PrintableName(p.Vhost), ui.PrintablePattern(p.Configure), ui.PrintablePattern(p.Write), ui.PrintablePattern(p.Read)))
			}
		}
		if len(rows) == n {
			rows = append(rows, append(who, "-", "-", "-", "-"))
		}
	}
	return ui.Table(c.App.Writer, []string{"NAME", "TAGS", "VHOST", "CONFIGURE", "WRITE", "READ"}, rows)
}

// userResult describes a user that was created or changed.
type userResult struct {
	Name string   `json:"name"`
	Tags []string `json:"tags"`
}
