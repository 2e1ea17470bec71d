package command

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func userCommand() *cli.Command {
	return &cli.Command{
		Name:  "user",
		Usage: "manage users and their permissions",
		Subcommands: []*cli.Command{
			userListCommand(), userAddCommand(), userPasswordCommand(), userTagsCommand(),
			userPermitCommand(), userForbidCommand(), userDeleteCommand(),
		},
	}
}

// listAction returns an action without arguments that calls f with the API.
func listAction(f func(context.Context, *cli.Context, *api) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		if _, err := positional(c); err != nil {
			return err
		}
		return withAPI(c, func(ctx context.Context, a *api) error { return f(ctx, c, a) })
	}
}

// nameAction returns an action that calls f with the API and the command's only argument. what
// describes the argument, for the error if it is missing.
func nameAction(what string, f func(ctx context.Context, c *cli.Context, a *api, name string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := positional(c, what)
		if err != nil {
			return err
		}
		return withAPI(c, func(ctx context.Context, a *api) error { return f(ctx, c, a, args[0]) })
	}
}

func userPath(name string) string { return "users/" + url.PathEscape(name) }

// noSuchUser rewords a not-found error to name the user.
func noSuchUser(name string, err error) error {
	return ifMissing(err, cmp.Or(blanksAround(name), "see mirrormq user list"), "there is no user %q", name)
}

func userListCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list users with their tags and their permissions in each vhost",
		Flags:  apiFlags(),
		Action: listAction(userList),
	}
}

func userList(ctx context.Context, c *cli.Context, a *api) error {
	var raw json.RawMessage
	if err := a.get(ctx, "users", &raw); err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, raw)
	}
	var users []httpapi.User
	if err := decode(raw, &users); err != nil {
		return err
	}
	var permissions []httpapi.Permission
	if err := a.get(ctx, "permissions", &permissions); err != nil {
		return err
	}
	var rows [][]string
	for _, u := range users {
		who := []string{printableName(u.Name), orDash(strings.Join(u.Tags, ","))}
		n := len(rows)
		for _, p := range permissions {
			if p.User == u.Name {
				rows = append(rows, append(slices.Clone(who), printableName(p.Vhost), printableName(p.Configure), printableName(p.Write), printableName(p.Read)))
			}
		}
		if len(rows) == n {
			rows = append(rows, append(who, "-", "-", "-", "-"))
		}
	}
	return table(c.App.Writer, []string{"NAME", "TAGS", "VHOST", "CONFIGURE", "WRITE", "READ"}, rows)
}
