package manage

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/bytesize"
	"github.com/mirrormq/mirrormq/internal/httpapi"
)

// QueuesCommand returns the command "queues".
func QueuesCommand() *cli.Command {
	return &cli.Command{
		Name:      "queues",
		Usage:     "list queues with their counts and rates",
		ArgsUsage: "[NAME]",
		Description: `Examples:
   mirrormq queues
   mirrormq queues --vhost /
   mirrormq queues orders --json`,
		Flags: api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`; defaults to / if NAME is given"}),
		Action: func(c *cli.Context) error {
			return api.With(c, func(ctx context.Context, a *api.Client) error { return queues(ctx, c, a) })
		},
	}
}

func queues(ctx context.Context, c *cli.Context, a *api.Client) error {
	if c.NArg() > 1 {
		return exit.Usagef("unexpected argument %q", c.Args().Get(1))
	}
	if c.NArg() == 1 && c.Args().First() == "" {
		return exit.Usagef("the queue's name is empty")
	}
	path, vhost := "queues", c.String("vhost")
	if vhost == "" && c.NArg() == 1 {
		vhost = "/"
	}
	if vhost != "" {
		path += "/" + url.PathEscape(vhost)
	}
	if c.NArg() == 1 {
		path += "/" + url.PathEscape(c.Args().First())
	}
	var raw json.RawMessage
	if err := a.Get(ctx, path, &raw); err != nil {
		if c.NArg() == 1 && exit.IsNotFound(err) {
			return exit.Errorf(exit.NotFound, cmp.Or(ui.BlanksAround(c.Args().First(), vhost), "see mirrormq queue list"), "there is no queue %q in vhost %q", c.Args().First(), vhost)
		}
		return err
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, raw)
	}
	var list []httpapi.Queue
	if c.NArg() == 1 {
		list = make([]httpapi.Queue, 1)
		if err := api.Decode(raw, &list[0]); err != nil {
			return err
		}
	} else if err := api.Decode(raw, &list); err != nil {
		return err
	}
	if len(list) == 0 {
		ui.Say(c, "no queues; create one with: mirrormq queue declare NAME")
		return nil
	}
	var rows [][]string
	for i := range list {
		q := &list[i]
		rows = append(rows, []string{
			ui.PrintableName(q.Vhost), ui.PrintableName(q.Name), q.Type, q.State, ui.Thousands(q.Ready), ui.Thousands(q.Unacked),
			bytesize.Format(int64(q.Bytes)), fmt.Sprint(q.Consumers),
			rateCell(q.Stats().Publish.Rate), rateCell(q.Stats().DeliverGet.Rate), rateCell(q.Stats().Ack.Rate), orDash(q.Node),
		})
	}
	return ui.Table(c.App.Writer,
		[]string{"VHOST", "NAME", "TYPE", "STATE", "READY", "UNACKED", "SIZE", "CONSUMERS", "PUBLISH/S", "DELIVER/S", "ACK/S", "LEADER"}, rows)
}

// rateCell formats a rate for a table. It returns a dash if the rate is unknown.
func rateCell(r httpapi.Rate) string {
	if !r.Known() {
		return "-"
	}
	return fmt.Sprintf("%.0f", r)
}
