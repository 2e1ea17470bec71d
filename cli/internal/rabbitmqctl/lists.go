package rabbitmqctl

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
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

// chosen returns the columns that args request. If args is empty, it returns the default
// columns, which the last parameter lists.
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

// listOf returns the action of a list whose arguments choose the columns: see chosen. The callback
// prints the status line, and returns the items.
func listOf(all []column, usual string, fetch func(context.Context, *ctl) ([]gjson.Result, error)) action {
	return func(ctx context.Context, x *ctl, args []string) error {
		columns, err := chosen(all, args, usual)
		if err != nil {
			return err
		}
		items, err := fetch(ctx, x)
		if err != nil {
			return err
		}
		return x.write(items, columns)
	}
}

// fetch returns the items of a list of the API.
func (x *ctl) fetch(ctx context.Context, path string) ([]gjson.Result, error) {
	var raw json.RawMessage
	err := x.api.Get(ctx, path, &raw)
	return gjson.ParseBytes(raw).Array(), err
}

// fetchOfVhost returns the queues, exchanges, bindings or consumers of the vhost. As in RabbitMQ,
// a missing vhost gives an empty list.
func (x *ctl) fetchOfVhost(ctx context.Context, kind string) ([]gjson.Result, error) {
	items, err := x.fetch(ctx, x.pathOf(kind))
	if exit.IsNotFound(err) {
		return nil, nil
	}
	return items, err
}

// list fetches a list from the API and prints the given columns.
func (x *ctl) list(ctx context.Context, path string, columns []column) error {
	items, err := x.fetch(ctx, path)
	if err != nil {
		return err
	}
	return x.write(items, columns)
}

// itemOf returns an item of a list with the given fields.
func itemOf(fields any) gjson.Result { return gjson.Parse(encode(fields)) }

// derive sets a field of each item to a value that the callback computes from the item.
func derive[T any](items []gjson.Result, field string, value func(item gjson.Result) T) {
	for i, item := range items { // Prepending overrides an existing field, because gjson uses the first match.
		items[i] = gjson.Parse("{" + encode(field) + ":" + encode(value(item)) + "," + strings.TrimPrefix(item.Raw, "{"))
	}
}

// showAsJSON replaces a field of each item with the field's JSON text.
func showAsJSON(items []gjson.Result, field string) {
	derive(items, field, func(item gjson.Result) string { return item.Get(field).Raw })
}
