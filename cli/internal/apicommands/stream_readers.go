package apicommands

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func streamReadersCommand() *cli.Command {
	return &cli.Command{
		Name: "readers", Usage: "list the readers of streams, those furthest behind first", ArgsUsage: "[STREAM]",
		Description: `LAG counts the messages that a reader has yet to get, and AGE is the age of the oldest one.
When RETENTION reaches 100%, that message is removed. An absent reader has only a stored offset.

Examples:
   mirrormq stream readers
   mirrormq stream readers events --json`,
		Flags: api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`", DefaultText: "all, or / for a STREAM"}),
		Action: func(c *cli.Context) error {
			if c.Args().Present() {
				return nameAction("a stream's name", listStreamReaders)(c)
			}
			return api.With(c, func(ctx context.Context, a *api.Client) error { return listStreamReaders(ctx, c, a, "") })
		},
	}
}

func listStreamReaders(ctx context.Context, c *cli.Context, a *api.Client, stream string) error {
	path, vhost := "stream-readers", c.String("vhost")
	if stream != "" {
		if err := cmdline.NotEmpty(c, "vhost"); err != nil {
			return err
		}
		vhost = cmp.Or(vhost, "/")
		path += "/" + url.PathEscape(vhost) + "/" + url.PathEscape(stream)
	} else if vhost != "" {
		path += "/" + url.PathEscape(vhost)
	}
	list := []apitypes.StreamReader{}
	missing, err := a.GetPartial(ctx, path, &list)
	switch {
	case err != nil && stream != "":
		return exit.IfNotFound(err, "see mirrormq queue list", "there is no stream %q in vhost %q", stream, vhost)
	case err != nil:
		return err
	case missing != nil:
		_, _ = fmt.Fprintf(c.App.ErrWriter, "the list lacks the readers of %s, which gave no answer\n", strings.Join(missing, ", "))
	}
	header := []string{"VHOST", "STREAM", "READER", "STATE", "OFFSET", "LAG", "AGE", "RETENTION", "CLIENT"}
	return printList(c, list, "no readers", header, streamReaderRow)
}

func streamReaderRow(r apitypes.StreamReader) []string {
	offset, lag, age, retention, client := "-", "-", "-", "-", "-"
	if r.Offset != nil {
		offset = fmt.Sprint(*r.Offset)
	}
	if r.Lag != nil {
		lag = ui.Thousands(*r.Lag)
	}
	if r.LagAge != nil {
		age = (time.Duration(*r.LagAge) * time.Millisecond).Round(time.Second).String()
	}
	if r.Missed > 0 {
		retention = "missed " + ui.Thousands(r.Missed)
	} else if r.RetentionUsed != nil {
		retention = fmt.Sprintf("%d%%", int(100*r.Risk()))
	}
	if r.Channel != nil {
		client, _, _ = strings.Cut(r.Channel.ConnectionName, " -> ")
	}
	return []string{
		ui.PrintableName(r.Vhost), ui.PrintableName(r.Stream), ui.PrintableName(orDash(r.Title())), r.State, offset, lag, age, retention, ui.PrintableName(client),
	}
}
