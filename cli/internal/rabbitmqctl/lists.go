package rabbitmqctl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// column is a column of a list: its name, and the API field that it shows.
type column struct{ name, field string }

func parseColumns(names string) (columns []column) {
	for name := range strings.FieldsSeq(names) {
		name, field, _ := strings.Cut(name, "=")
		columns = append(columns, column{name, cmp.Or(field, name)})
	}
	return columns
}

// These are the available columns of each list. MirrorMQ has no Erlang pids, so the column "pid"
// shows the broker's name.
var (
	queueColumns = parseColumns(`name durable auto_delete exclusive arguments policy operator_policy effective_policy_definition pid=node node
		messages messages_ready messages_unacknowledged message_bytes message_bytes_ready message_bytes_unacknowledged
		messages_ram messages_persistent consumers consumer_utilisation consumer_capacity memory state type leader members online vhost owner_pid=owner_pid_details.name`)
	connectionColumns = parseColumns(`name pid=node node user vhost peer_host peer_port host port state channels protocol auth_mechanism ssl ssl_protocol ssl_cipher
		timeout frame_max channel_max client_properties connected_at recv_oct recv_cnt send_oct send_cnt send_pend type`)
	vhostColumns = parseColumns("name description tags default_queue_type tracing cluster_state")
)

// chosen returns the columns that args request. If args is empty, it returns the columns in usual.
func chosen(all []column, args []string, usual string) ([]column, error) {
	var names []string
	for _, arg := range args { // "name,messages" and "name messages" are equivalent.
		names = append(names, strings.FieldsFunc(arg, func(r rune) bool { return r == ',' || r == ' ' })...)
	}
	if len(names) == 0 {
		names = strings.Fields(usual)
	}
	var columns []column
	var unknown []string
	for _, name := range names {
		i := slices.IndexFunc(all, func(c column) bool { return c.name == name })
		if i < 0 {
			unknown = append(unknown, name)
			continue
		}
		columns = append(columns, all[i])
	}
	if unknown != nil {
		return nil, fail(exitUsage, "Info key(s) %s are not supported", strings.Join(unknown, ","))
	}
	return columns, nil
}

// list fetches a list from the API and prints the given columns.
func (x *ctl) list(ctx context.Context, path string, columns []column) error {
	var raw json.RawMessage
	if err := x.api.Get(ctx, path, &raw); err != nil {
		return err
	}
	return x.write(gjson.ParseBytes(raw).Array(), columns)
}

func (x *ctl) write(items []gjson.Result, columns []column) error {
	switch formatter := cmp.Or(x.options["formatter"], "table"); formatter {
	case "json":
		return x.writeJSON(items, columns)
	case "csv", "table":
		return x.writeTable(items, columns, formatter == "csv")
	default:
		return fail(exitUsage, "Formatter %s is not supported: table, csv or json", formatter)
	}
}

func (x *ctl) writeJSON(items []gjson.Result, columns []column) error {
	var b bytes.Buffer
	b.WriteString("[\n")
	for i, item := range items {
		if i > 0 {
			b.WriteByte(',')
		}
		for k, c := range columns {
			value := item.Get(c.field).Raw
			fmt.Fprintf(&b, "%s%q:%s", map[bool]string{true: "{", false: ","}[k == 0], c.name, cmp.Or(value, `""`))
		}
		b.WriteString("}\n")
	}
	b.WriteString("]\n")
	_, err := x.out.Write(b.Bytes())
	return err
}

func (x *ctl) writeTable(items []gjson.Result, columns []column, asCSV bool) error {
	var rows [][]string
	if x.headers && len(items) > 0 {
		var names []string
		for _, c := range columns {
			names = append(names, c.name)
		}
		rows = append(rows, names)
	}
	for _, item := range items {
		var row []string
		for _, c := range columns {
			row = append(row, formatCell(item.Get(c.field)))
		}
		rows = append(rows, row)
	}
	separator := "\t"
	if asCSV {
		separator = ","
	}
	for _, row := range rows {
		for i := range row {
			if asCSV { // Every cell is quoted.
				row[i] = `"` + strings.ReplaceAll(row[i], `"`, `""`) + `"`
			} else {
				row[i] = ui.VisibleCell(row[i]) // A tab in a name must not start a new column.
			}
		}
		if _, err := io.WriteString(x.out, strings.Join(row, separator)+"\n"); err != nil {
			return err
		}
	}
	return nil
}

// formatCell formats a value as in RabbitMQ's tables: [a, b] for a list, [{"key",value}] for an
// object.
func formatCell(v gjson.Result) string {
	var parts []string
	switch {
	case v.IsArray():
		for _, item := range v.Array() {
			parts = append(parts, item.String())
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case v.IsObject():
		v.ForEach(func(key, value gjson.Result) bool {
			text := value.Raw
			if value.IsObject() || value.IsArray() {
				text = formatCell(value)
			}
			parts = append(parts, "{"+key.Raw+","+text+"}")
			return true
		})
		return "[" + strings.Join(parts, ",") + "]"
	}
	return v.String()
}

func listQueues(ctx context.Context, x *ctl, args []string) error {
	columns, err := chosen(queueColumns, args, "name messages")
	if err != nil {
		return err
	}
	x.say("Timeout: %s.0 seconds ...\nListing queues for vhost %s ...", cmp.Or(x.options["timeout"], "60"), x.vhost())
	if x.options["offline"] != "" {
		return x.write(nil, columns)
	}
	var raw json.RawMessage
	err = x.api.Get(ctx, "queues/"+url.PathEscape(x.vhost()), &raw)
	if err != nil && !exit.IsNotFound(err) { // As in RabbitMQ, a missing vhost gives an empty list.
		return err
	}
	items := gjson.ParseBytes(raw).Array()
	if x.options["local"] != "" {
		items = slices.DeleteFunc(items, func(q gjson.Result) bool { return q.Get("node").String() != x.broker })
	}
	return x.write(items, columns)
}

func listUserPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Listing permissions for user %q ...", args[0])
	return noUser(args[0], x.list(ctx, api.UserPath(args[0])+"/permissions", parseColumns("vhost configure write read")))
}

func listConnections(ctx context.Context, x *ctl, args []string) error {
	columns, err := chosen(connectionColumns, args, "user peer_host peer_port state")
	if err != nil {
		return err
	}
	x.say("Listing connections ...")
	return x.list(ctx, "connections", columns)
}

func listUsers(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing users ...")
	return x.list(ctx, "users", []column{{"user", "name"}, {"tags", "tags"}})
}

func listVhosts(ctx context.Context, x *ctl, args []string) error {
	columns, err := chosen(vhostColumns, args, "name")
	if err != nil {
		return err
	}
	x.say("Listing vhosts ...")
	return x.list(ctx, "vhosts", columns)
}

func (x *ctl) listOfVhost(ctx context.Context, path string, columns []column) error {
	err := x.list(ctx, path, columns)
	if exit.IsNotFound(err) {
		return noVhost(x.vhost())
	}
	return err
}

func listPermissions(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing permissions for vhost %q ...", x.vhost())
	return x.listOfVhost(ctx, api.VhostPath(x.vhost())+"/permissions", parseColumns("user configure write read"))
}

func listTopicPermissions(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing topic permissions for vhost %q ...", x.vhost())
	return x.listOfVhost(ctx, api.VhostPath(x.vhost())+"/topic-permissions", parseColumns("user exchange write read"))
}

func listUserTopicPermissions(ctx context.Context, x *ctl, args []string) error {
	x.say("Listing topic permissions for user %q ...", args[0])
	return noUser(args[0], x.list(ctx, api.UserPath(args[0])+"/topic-permissions", parseColumns("vhost exchange write read")))
}

func listPolicies(ctx context.Context, x *ctl, _ []string) error {
	x.say("Listing policies for vhost %q ...", x.vhost())
	var raw json.RawMessage
	if err := x.api.Get(ctx, "policies/"+url.PathEscape(x.vhost()), &raw); err != nil {
		if exit.IsNotFound(err) {
			return noVhost(x.vhost())
		}
		return err
	}
	var items []gjson.Result
	for _, p := range gjson.ParseBytes(raw).Array() { // The definition is shown as JSON.
		var fields map[string]json.RawMessage
		if err := json.Unmarshal([]byte(p.Raw), &fields); err != nil {
			return err
		}
		definition, err := json.Marshal(string(fields["definition"]))
		if err != nil {
			return err
		}
		fields["definition"] = definition
		text, err := json.Marshal(fields)
		if err != nil {
			return err
		}
		items = append(items, gjson.ParseBytes(text))
	}
	return x.write(items, parseColumns("vhost name pattern apply-to definition priority"))
}
