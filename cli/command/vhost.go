package command

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/internal/httpapi"
)

func vhostCommand() *cli.Command {
	return &cli.Command{
		Name:  "vhost",
		Usage: "manage vhosts: name spaces of queues and exchanges",
		Subcommands: []*cli.Command{{
			Name: "list", Usage: "list vhosts with their messages",
			Flags:  apiFlags(),
			Action: listAction(vhostList),
		}, {
			Name: "add", Usage: "create a vhost; at first only you have permissions in it", ArgsUsage: "NAME",
			Description: `Others need permissions: mirrormq user permit USER --vhost NAME.

Examples:
   mirrormq vhost add test
   mirrormq vhost add test --description 'to try things out'`,
			Flags:  apiFlags(&cli.StringFlag{Name: "description", Usage: "`TEXT` that is shown with it"}),
			Action: nameAction("a vhost's name", vhostAdd),
		}, {
			Name: "delete", Usage: "delete a vhost with its queues and all their messages", ArgsUsage: "NAME",
			Description: `Its connections are closed.

Examples:
   mirrormq vhost delete test`,
			Flags: apiFlags(&cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "don't ask for confirmation (the default without a terminal)"}),
			Action: func(c *cli.Context) error {
				if c.NArg() == 1 { // Before the API's --timeout begins.
					if err := confirm(c, "vhost %q will be deleted with all its queues and messages. Delete it? [y/N] ", c.Args().First()); err != nil {
						return err
					}
				}
				return nameAction("a vhost's name", vhostDelete)(c)
			},
		}},
	}
}

func vhostPath(name string) string { return "vhosts/" + url.PathEscape(name) }

func vhostList(ctx context.Context, c *cli.Context, a *api) error {
	var raw json.RawMessage
	if err := a.get(ctx, "vhosts", &raw); err != nil {
		return err
	}
	if c.Bool("json") {
		return printJSON(c.App.Writer, raw)
	}
	var list []httpapi.Vhost
	if err := decode(raw, &list); err != nil {
		return err
	}
	var rows [][]string
	for _, v := range list {
		rows = append(rows, []string{printableName(v.Name), thousands(v.Ready), thousands(v.Unacked), orDash(v.Description)})
	}
	return table(c.App.Writer, []string{"NAME", "READY", "UNACKED", "DESCRIPTION"}, rows)
}

func vhostAdd(ctx context.Context, c *cli.Context, a *api, name string) error {
	switch there, err := a.has(ctx, vhostPath(name)); {
	case err != nil:
		return err
	case there:
		return fail(exitRefused, "", "there is a vhost %q already", name)
	}
	body := struct {
		Description string `json:"description"`
	}{c.String("description")}
	if err := a.do(ctx, http.MethodPut, vhostPath(name), body, nil); err != nil {
		return err
	}
	tellBlanksAround(c, name)
	return report(c, nameResult{Name: name}, "vhost %q is there; %s may do everything in it", name, a.user)
}

func vhostDelete(ctx context.Context, c *cli.Context, a *api, name string) error {
	if err := a.do(ctx, http.MethodDelete, vhostPath(name), nil, nil); err != nil {
		return ifMissing(err, cmp.Or(blanksAround(name), "see mirrormq vhost list"), "there is no vhost %q", name)
	}
	return report(c, nameResult{Name: name}, "vhost %q is deleted with all that was in it", name)
}

// confirm asks for confirmation if there is a terminal and --yes is not set.
func confirm(c *cli.Context, question string, args ...any) error {
	if c.Bool("yes") || !isTerminal(c.App.Reader) || !isTerminal(c.App.ErrWriter) {
		return nil
	}
	_, _ = fmt.Fprintf(c.App.ErrWriter, question, args...)
	answer, _ := await(c.Context, func() (string, error) { return bufio.NewReader(c.App.Reader).ReadString('\n') })
	if answer = strings.ToLower(strings.TrimSpace(answer)); answer != "y" && answer != "yes" {
		return fail(exitInterrupted, "", "nothing was deleted")
	}
	return nil
}
