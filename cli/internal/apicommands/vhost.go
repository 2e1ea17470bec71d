package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// VhostCommand returns the command "vhost".
func VhostCommand() *cli.Command {
	return &cli.Command{
		Name:  "vhost",
		Usage: "manage vhosts, which are namespaces for queues and exchanges",
		Subcommands: []*cli.Command{{
			Name: "list", Usage: "list vhosts with their message counts",
			Flags:  api.Flags(),
			Action: listAction(vhostList),
		}, {
			Name: "add", Usage: "create a vhost; at first only you have permissions in it", ArgsUsage: "NAME",
			Description: `Others need permissions: mirrormq user permit USER --vhost NAME.

Examples:
   mirrormq vhost add test
   mirrormq vhost add test --description 'to try things out'`,
			Flags:  api.Flags(&cli.StringFlag{Name: "description", Usage: "`TEXT` that is shown with the vhost"}),
			Action: nameAction("a vhost's name", vhostAdd),
		}, {
			Name: "tracing", Usage: "show whether a vhost's firehose is on, or switch it", ArgsUsage: "NAME",
			Description: `The firehose copies each publish and delivery to the exchange amq.rabbitmq.trace.

Examples:
   mirrormq vhost tracing test --on
   mirrormq vhost tracing test --off`,
			Flags:  api.Flags(&cli.BoolFlag{Name: "on", Usage: "turn the firehose on"}, &cli.BoolFlag{Name: "off", Usage: "turn the firehose off"}),
			Action: nameAction("a vhost's name", vhostTracing),
		}, {
			Name: "delete", Usage: "delete a vhost with its queues and all their messages", ArgsUsage: "NAME",
			Description: `All connections to the vhost are closed.

Examples:
   mirrormq vhost delete test`,
			Flags: api.Flags(consent.YesFlag()),
			Action: func(c *cli.Context) error {
				if c.NArg() == 1 { // Prompt before the API's --timeout starts.
					if err := confirmVhostDeletion(c, c.Args().First()); err != nil {
						return err
					}
				}
				return nameAction("a vhost's name", vhostDelete)(c)
			},
		}},
	}
}

func vhostList(ctx context.Context, c *cli.Context, a *api.Client) error {
	var raw json.RawMessage
	if err := a.Get(ctx, "vhosts", &raw); err != nil {
		return err
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, raw)
	}
	var list []apitypes.Vhost
	if err := api.Decode(raw, &list); err != nil {
		return err
	}
	var rows [][]string
	for _, v := range list {
		rows = append(rows, []string{ui.PrintableName(v.Name), ui.Thousands(v.Ready), ui.Thousands(v.Unacked), orDash(v.Description)})
	}
	return ui.Table(c.App.Writer, []string{"NAME", "READY", "UNACKED", "DESCRIPTION"}, rows)
}

func vhostAdd(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	switch there, err := a.Has(ctx, api.VhostPath(name)); {
	case err != nil:
		return err
	case there:
		return exit.Errorf(exit.Refused, "", "there is a vhost %q already", name)
	}
	body := struct {
		Description string `json:"description"`
	}{c.String("description")}
	if err := a.Do(ctx, http.MethodPut, api.VhostPath(name), body, nil); err != nil {
		return err
	}
	ui.WarnOfBlanks(c, name)
	if a.HasToken() {
		return ui.Report(c, map[string]string{"name": name}, "vhost %q was created; no user has permissions in it yet", name)
	}
	return ui.Report(c, map[string]string{"name": name}, "vhost %q was created; %s may do everything in it", name, a.User)
}

func vhostTracing(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	if c.Bool("on") && c.Bool("off") {
		return exit.Errorf(exit.Usage, "", "give either --on or --off")
	}
	var v apitypes.Vhost
	if err := a.Get(ctx, api.VhostPath(name), &v); err != nil {
		return exit.IfNotFound(err, cmp.Or(ui.BlanksAround(name), "see mirrormq vhost list"), "there is no vhost %q", name)
	}
	if c.Bool("on") || c.Bool("off") {
		v.Tracing = c.Bool("on")
		body := map[string]any{"description": v.Description, "tags": v.Tags, "tracing": v.Tracing}
		if err := a.Do(ctx, http.MethodPut, api.VhostPath(name), body, nil); err != nil {
			return err
		}
	}
	state := "off"
	if v.Tracing {
		state = "on"
	}
	return ui.Report(c, map[string]any{"name": name, "tracing": v.Tracing}, "the firehose of vhost %q is %s", name, state)
}

func vhostDelete(ctx context.Context, c *cli.Context, a *api.Client, name string) error {
	if err := a.Do(ctx, http.MethodDelete, api.VhostPath(name), nil, nil); err != nil {
		return exit.IfNotFound(err, cmp.Or(ui.BlanksAround(name), "see mirrormq vhost list"), "there is no vhost %q", name)
	}
	return ui.Report(c, map[string]string{"name": name}, "vhost %q was deleted with everything in it", name)
}

// confirmVhostDeletion asks at a terminal, even about an empty vhost.
func confirmVhostDeletion(c *cli.Context, name string) error {
	if !consent.WouldAsk(c) {
		return nil
	}
	found, err := consent.Try(c, http.MethodDelete, api.VhostPath(name), nil)
	if err != nil {
		return err
	}
	consent.Warn(c, apitypes.DryRun{Losses: found.Losses})
	return consent.Confirm(c, "vhost %q will be deleted with all its queues and messages. Delete it? [y/N] ", name)
}
