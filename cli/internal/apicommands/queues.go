package apicommands

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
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
		Flags: api.Flags(
			&cli.StringFlag{Name: "vhost", Usage: "limit the list to `VHOST`; defaults to / if NAME is given"},
			&cli.StringFlag{Name: "columns", Usage: "show only the columns with these `TITLES`, such as name,ready"},
		),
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
	if err := cmdline.NotEmpty(c, "vhost"); err != nil && c.NArg() == 1 {
		return err
	}
	if c.IsSet("columns") && c.Bool("json") {
		return exit.Usagef("--columns applies to the table, not to --json")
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
	var list []apitypes.Queue
	if c.NArg() == 1 {
		list = make([]apitypes.Queue, 1)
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
	if c.IsSet("columns") {
		return printColumns(c, queueTable(list, true), strings.Split(c.String("columns"), ","))
	}
	return printQueues(c, queueTable(list, false))
}

// queueTable returns a header, and a row for each queue. Unless whole is set, it omits the unused optional columns,
// and the group.
func queueTable(list []apitypes.Queue, whole bool) [][]string {
	var rows [][]string
	for i := range list {
		q := &list[i]
		rows = append(rows, []string{
			ui.PrintableName(q.Vhost), ui.PrintableName(q.Name), q.Type, stateCell(q), counted(q, ui.Thousands(q.Ready)), counted(q, ui.Thousands(q.Unacked)),
			counted(q, bytesize.Format(int64(q.Bytes))), counted(q, fmt.Sprint(q.Consumers)),
			rateCell(q.Stats().Publish.Rate), rateCell(q.Stats().DeliverGet.Rate), rateCell(q.Stats().Ack.Rate), leaderCell(q),
		})
	}
	header := []string{"VHOST", "NAME", "TYPE", "STATE", "READY", "UNACKED", "SIZE", "CONSUMERS", "PUBLISH/S", "DELIVER/S", "ACK/S", "LEADER"}
	for _, column := range optionalColumns {
		if whole || slices.ContainsFunc(list, func(q apitypes.Queue) bool { return column.value(&q) != 0 }) {
			header = append(header, column.title)
			for i := range list {
				rows[i] = append(rows[i], counted(&list[i], column.format(column.value(&list[i]))))
			}
		}
	}
	if whole {
		header = append(header, "GROUP")
		for i := range list {
			rows[i] = append(rows[i], fmt.Sprint(list[i].Group))
		}
	}
	return append([][]string{header}, rows...)
}

// stateCell returns a queue's state. The API calls a paused queue running, because RabbitMQ's tools know no pause.
func stateCell(q *apitypes.Queue) string {
	if q.Paused && q.State == "running" {
		return "paused"
	}
	return q.State
}

// leaderCell names a queue's leader. The API's node is only the last known one unless the queue runs.
func leaderCell(q *apitypes.Queue) string {
	if q.State != "running" {
		return orDash("")
	}
	return orDash(q.Node)
}

// counted returns the cell with one of a queue's counts, or a question mark if those are unknown.
func counted(q *apitypes.Queue, cell string) string {
	if q.CountsUnknown {
		return "?"
	}
	return cell
}

// printColumns prints the columns with the given titles, in that order. The table's first row is the header.
func printColumns(c *cli.Context, table [][]string, titles []string) error {
	chosen := make([][]string, len(table))
	for _, title := range titles {
		column := slices.Index(table[0], strings.ToUpper(strings.TrimSpace(title)))
		if column < 0 {
			return exit.Usagef("there is no column %q: choose from %s", title, strings.ToLower(strings.Join(table[0], ", ")))
		}
		for i, row := range table {
			chosen[i] = append(chosen[i], row[column])
		}
	}
	return ui.Table(c.App.Writer, chosen[0], chosen[1:])
}

// minNameWidth is how much of a name even a narrow terminal shows.
const minNameWidth = 20

// cutNames shortens the names that make a table too wide, and reports whether there were any. Otherwise one long
// name would wrap every row.
func cutNames(table [][]string, width int) bool {
	column, widths := slices.Index(table[0], "NAME"), ui.ColumnWidths(table)
	others := ui.LineWidth(widths) - widths[column]
	room := max(width-others, minNameWidth)
	for _, row := range table {
		row[column] = ui.Cut(row[column], room)
	}
	return widths[column] > room
}

// printQueues prints the table of queues, whose first row is the header. On a narrow terminal it leaves
// out the columns that say least, and then shortens long names.
func printQueues(c *cli.Context, table [][]string) error {
	var hidden []string
	if ui.IsTerminal(c.App.Writer) {
		var expendable []string
		for _, title := range []string{"VHOST", "TYPE", "STATE"} {
			column := slices.Index(table[0], title)
			if !slices.ContainsFunc(table[1:], func(row []string) bool { return row[column] != table[1][column] }) &&
				(title != "STATE" || table[1][column] == "running") {
				expendable = append(expendable, title)
			}
		}
		expendable = append(expendable, "LEADER", "ACK/S", "DUE-IN", "KEYS-HELD", "STORED", "SIZE", "TYPE", "RETRIED", "DUPLICATES", "TIMEOUTS", "DELIVER/S", "PUBLISH/S")
		width := ui.SizeOf(c.App.Writer).Width
		hidden = ui.Narrow(table, width, expendable)
		if cutNames(table, width) {
			hidden = append(hidden, "whole names")
		}
	}
	err := ui.Table(c.App.Writer, table[0], table[1:])
	if len(hidden) > 0 {
		ui.Say(c, "a wider terminal also shows %s; or choose with --columns", strings.Join(hidden, ", "))
	}
	return err
}

// optionalColumns end the table of queues. A column appears only if a listed queue has a value for it.
var optionalColumns = []struct {
	title  string
	value  func(*apitypes.Queue) uint64
	format func(uint64) string
}{
	{"DELAYED", func(q *apitypes.Queue) uint64 { return q.Delayed }, ui.Thousands[uint64]},
	{"DUE-IN", func(q *apitypes.Queue) uint64 { return uint64(q.NextDue) }, dueCell},
	{"RETRIED", func(q *apitypes.Queue) uint64 { return q.Retried }, ui.Thousands[uint64]},
	{"DUPLICATES", func(q *apitypes.Queue) uint64 { return q.Deduplicated }, ui.Thousands[uint64]},
	{"TIMEOUTS", func(q *apitypes.Queue) uint64 { return q.ConsumerTimeouts }, ui.Thousands[uint64]},
	{"KEYS-HELD", func(q *apitypes.Queue) uint64 { return q.HeldKeys }, ui.Thousands[uint64]},
	{"STORED", inMemory, func(n uint64) string { return [...]string{"disk", "memory"}[n] }},
}

// inMemory returns 1 for a queue in memory, and otherwise 0.
func inMemory(q *apitypes.Queue) uint64 {
	if q.InMemory {
		return 1
	}
	return 0
}

// dueCell formats the wait until a time in ms since 1970. It returns a dash for 0.
func dueCell(due uint64) string {
	if due == 0 {
		return "-"
	}
	return ago(time.UnixMilli(int64(due)), time.Now())
}

// totalsText describes the messages of all queues. It mentions delayed messages only if there are any.
func totalsText(t *apitypes.QueueTotals) string {
	text := ui.Thousands(t.Ready) + " ready, " + ui.Thousands(t.Unacked) + " unacknowledged"
	if t.Delayed > 0 {
		text += ", " + ui.Thousands(t.Delayed) + " delayed"
	}
	return text
}

// rateCell formats a rate for a table. It returns a dash if the rate is unknown.
func rateCell(r apitypes.Rate) string {
	if !r.Known() {
		return "-"
	}
	return fmt.Sprintf("%.0f", r)
}
