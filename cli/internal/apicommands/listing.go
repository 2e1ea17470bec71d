package apicommands

import (
	"context"
	"encoding/json"
	"net/url"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// listing is a command that lists one kind of object from the HTTP API.
type listing[T any] struct {
	things   string // the plural noun for the objects, which is also their API path
	perVhost bool   // the command has the flag --vhost, which narrows the list
	columns  []string
	row      func(*T) []string
	// key returns the key of an object that belongs to a client, such as a connection. A
	// broker that is partitioned from the others knows only its own clients, so the command asks all
	// listed brokers and merges the results by key. The function is nil for cluster-wide objects.
	key func(*T) string
}

func (l *listing[T]) command() *cli.Command {
	flags := api.Flags()
	if l.perVhost {
		flags = api.Flags(&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`"})
	}
	return &cli.Command{
		Name: "list", Usage: "list " + l.things, Flags: flags,
		Action: listAction(l.list),
	}
}

func (l *listing[T]) list(ctx context.Context, c *cli.Context, a *api.Client) error {
	path := l.things
	if vhost := c.String("vhost"); vhost != "" {
		path += "/" + url.PathEscape(vhost)
	}
	return l.listAt(ctx, c, a, path)
}

// listAt prints the list at a path of the API.
func (l *listing[T]) listAt(ctx context.Context, c *cli.Context, a *api.Client, path string) error {
	raw := []json.RawMessage{}
	if err := a.Get(ctx, path, &raw); err != nil {
		return err
	}
	if l.key != nil {
		raw = l.addOthers(ctx, c, raw, path)
	}
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, raw)
	}
	if len(raw) == 0 {
		ui.Say(c, "no %s", l.things)
		return nil
	}
	rows := make([][]string, len(raw))
	for i := range raw {
		var thing T
		if err := api.Decode(raw[i], &thing); err != nil {
			return err
		}
		rows[i] = l.row(&thing)
	}
	return ui.Table(c.App.Writer, l.columns, rows)
}

// printList prints a list as JSON or as a table. In place of an empty table, it prints the text none.
func printList[T any](c *cli.Context, list []T, none string, header []string, row func(T) []string) error {
	if c.Bool("json") {
		return ui.PrintJSON(c.App.Writer, list)
	}
	if len(list) == 0 {
		ui.Say(c, "%s", none)
		return nil
	}
	var rows [][]string
	for _, item := range list {
		rows = append(rows, row(item))
	}
	return ui.Table(c.App.Writer, header, rows)
}

// addOthers appends the objects of the other listed brokers to the given list, without duplicates.
func (l *listing[T]) addOthers(ctx context.Context, c *cli.Context, all []json.RawMessage, path string) []json.RawMessage {
	known := map[string]bool{}
	isNew := func(raw json.RawMessage) bool {
		var thing T
		if api.Decode(raw, &thing) != nil {
			return false
		}
		key := l.key(&thing)
		defer func() { known[key] = true }()
		return !known[key]
	}
	for _, raw := range all {
		isNew(raw)
	}
	for _, others := range api.AskAll[[]json.RawMessage](ctx, c, path+"?own=true") {
		for _, raw := range others {
			if isNew(raw) {
				all = append(all, raw)
			}
		}
	}
	return all
}
