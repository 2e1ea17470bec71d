package rabbitmqadmin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
)

var formats = []string{"table", "tsv", "long", "kvp", "bash", "raw_json", "pretty_json"}

// maxOutput limits the bytes of a formatted list. Padding and the names of nested columns can make a
// list much larger than its JSON, and the broker holds the script's output in memory.
const maxOutput = 64 << 20

var errTooLarge = fmt.Errorf("the output is larger than %d MiB: ask for less, or use --format raw_json", maxOutput>>20)

func (x *execution) format() string { return cmp.Or(x.Options["format"], "table") }

func (x *execution) depth() (int, error) { return strconv.Atoi(cmp.Or(x.Options["depth"], "1")) }

func (x *execution) checkFormat() error {
	if !slices.Contains(formats, x.format()) {
		return Usagef("unknown format %q: use one of %s", x.format(), strings.Join(formats, ", "))
	}
	if _, err := x.depth(); err != nil {
		return Usagef("--depth must be a number, not %q", x.Options["depth"])
	}
	return nil
}

// row holds an object's cells, by column.
type row map[string]string

// print prints a JSON list in the chosen format. Without columns, it prints all fields down to
// --depth. If whole names a field, that field's object is printed as JSON in a single column.
func (x *execution) print(list []byte, columns []string, whole string) error {
	switch x.format() {
	case "raw_json":
		x.out.WriteString(string(list) + "\n")
		return nil
	case "pretty_json":
		return x.printIndented(list)
	}
	depth, _ := x.depth() // checkFormat has accepted it.
	for _, column := range columns {
		depth = max(depth, strings.Count(column, ".")+1)
	}
	var rows []row
	all, room := row{}, maxOutput
	for _, object := range gjson.ParseBytes(list).Array() {
		r := row{}
		if room = r.add("", object, depth, whole, room); room < 0 {
			return errTooLarge
		}
		rows = append(rows, r)
		maps.Copy(all, r)
	}
	if len(rows) == 0 {
		x.say("No items")
		return nil
	}
	if len(columns) == 0 {
		columns = base.Sorted(maps.Keys(all), compareColumns)
	}
	return x.printRows(columns, rows)
}

// printIndented prints JSON with indentation and sorted keys.
func (x *execution) printIndented(text []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return err
	}
	encoder := json.NewEncoder(&x.out)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	return encoder.Encode(value)
}

// leadingColumns come first, in this order. The other columns follow alphabetically.
var leadingColumns = []string{"vhost", "name", "type", "source", "destination", "destination_type", "routing_key"}

func compareColumns(a, b string) int {
	rank := func(column string) int {
		if i := slices.Index(leadingColumns, column); i >= 0 {
			return i
		}
		return len(leadingColumns)
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a, b))
}

// add adds an object's fields as cells. A nested field gets a column such as "a.b", whose prefix is
// "a.". All prefixes together may take up to room bytes. add returns the number of bytes left, and
// stops as soon as that number is negative.
func (r row) add(prefix string, object gjson.Result, depth int, whole string, room int) int {
	object.ForEach(func(key, value gjson.Result) bool {
		room -= len(prefix)
		switch {
		case !value.IsObject() || (whole != "" && key.Str == whole):
			r[prefix+key.Str] = cell(value)
		case depth > 1:
			room = r.add(prefix+key.Str+".", value, depth-1, whole, room)
		}
		return room >= 0
	})
	return room
}

// cell formats a value like version 1 of RabbitMQ's rabbitmqadmin, which uses Python's spelling.
func cell(value gjson.Result) string {
	switch value.Type {
	case gjson.True:
		return "True"
	case gjson.False:
		return "False"
	case gjson.String, gjson.Null:
		return value.Str
	case gjson.Number:
		return value.Raw
	}
	var words []string
	for _, element := range value.Array() {
		if value.IsObject() || element.Type != gjson.String {
			return spaced(value)
		}
		words = append(words, element.Str)
	}
	return strings.Join(words, " ")
}

// spaced returns JSON in ASCII, with a space after each comma and colon.
func spaced(value gjson.Result) string {
	var parts []string
	switch {
	case value.IsObject():
		value.ForEach(func(key, member gjson.Result) bool {
			parts = append(parts, quoted(key.Str)+": "+spaced(member))
			return true
		})
		return "{" + strings.Join(parts, ", ") + "}"
	case value.IsArray():
		for _, element := range value.Array() {
			parts = append(parts, spaced(element))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case value.Type == gjson.String:
		return quoted(value.Str)
	}
	return value.Raw
}

// quoted returns a JSON string in ASCII.
func quoted(text string) string {
	const special, letters = "\"\\\b\f\n\r\t", `"\bfnrt`
	out := []byte{'"'}
	for _, unit := range utf16.Encode([]rune(text)) {
		switch i := strings.IndexRune(special, rune(unit)); {
		case i >= 0:
			out = append(out, '\\', letters[i])
		case unit < ' ' || unit > '~':
			out = fmt.Appendf(out, `\u%04x`, unit)
		default:
			out = append(out, byte(unit))
		}
	}
	return string(out) + `"`
}

// layout is a text format: the text before the rows, each row's text, and the text after the rows.
type layout struct {
	head string
	line func(row) string
	foot string
}

func (x *execution) printRows(columns []string, rows []row) error {
	var l layout
	switch x.format() {
	case "table":
		l = tableLayout(columns, rows)
	case "long":
		l = longLayout(columns)
	case "tsv":
		x.say(strings.Join(columns, "\t"))
		l.line = func(r row) string { return joined(columns, "\t", func(c string) string { return r[c] }) + "\n" }
	case "kvp":
		l.line = func(r row) string {
			return joined(columns, " ", func(c string) string { return c + `="` + r[c] + `"` }) + "\n"
		}
	case "bash":
		if slices.Contains(columns, "name") {
			x.out.WriteString(joined(rows, " ", func(r row) string { return r["name"] }) + "\n")
		}
		return nil
	}
	x.out.WriteString(l.head)
	for _, r := range rows {
		x.out.WriteString(l.line(r))
		if x.out.Len() > maxOutput {
			return errTooLarge
		}
	}
	x.out.WriteString(l.foot)
	return nil
}

func joined[T any](items []T, separator string, text func(T) string) string {
	parts := make([]string, len(items))
	for i, item := range items {
		parts[i] = text(item)
	}
	return strings.Join(parts, separator)
}

// padding returns the number of spaces that fill a text up to a width.
func padding(text string, width int) int { return width - utf8.RuneCountInString(text) }

func tableLayout(columns []string, rows []row) layout {
	widths := map[string]int{}
	for _, column := range columns {
		widths[column] = utf8.RuneCountInString(column)
	}
	for _, r := range rows {
		for column, text := range r {
			widths[column] = max(widths[column], utf8.RuneCountInString(text))
		}
	}
	framed := func(text func(string) string) string { return "| " + joined(columns, " | ", text) + " |\n" }
	rule := "+-" + joined(columns, "-+-", func(c string) string { return strings.Repeat("-", widths[c]) }) + "-+\n"
	titles := framed(func(c string) string {
		n := padding(c, widths[c])
		return strings.Repeat(" ", n/2) + c + strings.Repeat(" ", n-n/2)
	})
	line := func(r row) string {
		return framed(func(c string) string { return r[c] + strings.Repeat(" ", padding(r[c], widths[c])) })
	}
	return layout{rule + titles + rule, line, rule}
}

func longLayout(columns []string) layout {
	width := 0
	for _, column := range columns {
		width = max(width, utf8.RuneCountInString(column))
	}
	rule := "\n" + strings.Repeat("-", 80) + "\n\n"
	return layout{head: rule, line: func(r row) string {
		return joined(columns, "", func(c string) string { return strings.Repeat(" ", padding(c, width)) + c + ": " + r[c] + "\n" }) + rule
	}}
}
