package rabbitmqctl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// write prints a list with the formatter that the command line asks for.
func (x *ctl) write(items []gjson.Result, columns []column) error {
	x.answered = true
	switch formatter := cmp.Or(x.options["formatter"], "table"); formatter {
	case "json":
		return x.writeJSON(items, columns)
	case "table":
		return x.writeTable(items, columns, "\t", ui.VisibleCell) // A tab in a name must not start a new column.
	case "csv":
		return x.writeTable(items, columns, ",", spreadsheetCell)
	case "raw_csv":
		return x.writeTable(items, columns, ",", quotedCell)
	case "pretty_table":
		return x.writeBoxes(items, columns)
	case "erlang":
		return x.writeTerms(items, columns)
	default:
		return fail(exitUsage, "Formatter %s is not supported: table, pretty_table, csv, raw_csv, json or erlang", formatter)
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

func (x *ctl) writeTable(items []gjson.Result, columns []column, separator string, escape func(string) string) error {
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
	for _, row := range rows {
		for i := range row {
			row[i] = escape(row[i])
		}
		if _, err := io.WriteString(x.out, strings.Join(row, separator)+"\n"); err != nil {
			return err
		}
	}
	return nil
}

func quotedCell(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }

// spreadsheetCell returns a cell of CSV that neither a terminal nor a spreadsheet executes. Any client can choose
// a name, and quotes alone don't stop a formula.
func spreadsheetCell(text string) string {
	text = ui.VisibleCell(text)
	if isFormula(text) {
		text = "'" + text
	}
	return quotedCell(text)
}

// isFormula reports whether a spreadsheet may compute the text. Some trim blanks, or accept full-width signs.
func isFormula(text string) bool {
	first, _ := utf8.DecodeRuneInString(strings.TrimSpace(text))
	isNegativeNumber := first == '-' && gjson.Valid(text)
	return strings.ContainsRune("=+-@＝＋－＠", first) && !isNegativeNumber
}

// isForPrograms reports whether a formatter's output must have no status lines.
func isForPrograms(formatter string) bool {
	return formatter == "json" || formatter == "csv" || formatter == "raw_csv"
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

// writeBoxes prints a table with a frame around each cell.
func (x *ctl) writeBoxes(items []gjson.Result, columns []column) error {
	if len(items) == 0 {
		return nil
	}
	rows, lines := make([][]string, 1+len(items)), make([]string, len(columns))
	for k, c := range columns {
		cells := []string{c.name}
		for _, item := range items {
			cells = append(cells, ui.VisibleCell(formatCell(item.Get(c.field))))
		}
		width := 0
		for _, cell := range cells {
			width = max(width, utf8.RuneCountInString(cell))
		}
		for i, cell := range cells {
			rows[i] = append(rows[i], fmt.Sprintf(" %-*s ", width, cell))
		}
		lines[k] = strings.Repeat("─", width+2)
	}
	var framed []string
	for _, row := range rows {
		framed = append(framed, "│"+strings.Join(row, "│")+"│\n")
	}
	_, err := fmt.Fprintf(x.out, "┌%s┐\n%s└%s┘\n", strings.Join(lines, "┬"), strings.Join(framed, "├"+strings.Join(lines, "┼")+"┤\n"), strings.Join(lines, "┴"))
	return err
}

// writeTerms prints a list as an Erlang term, one item a line.
func (x *ctl) writeTerms(items []gjson.Result, columns []column) error {
	var rows []string
	for _, item := range items {
		var pairs []string
		for _, c := range columns {
			pairs = append(pairs, "{"+strings.ReplaceAll(c.name, "apply-to", "'apply-to'")+","+formatTerm(item.Get(c.field))+"}")
		}
		rows = append(rows, "["+strings.Join(pairs, ",")+"]")
	}
	_, err := fmt.Fprintf(x.out, "[%s]\n", strings.Join(rows, ",\n "))
	return err
}

// formatTerm formats a value as an Erlang term: a text as a binary, an object as a list of pairs.
func formatTerm(v gjson.Result) string {
	switch v.Type {
	case gjson.String:
		return "<<" + strconv.Quote(v.Str) + ">>"
	case gjson.Null:
		return "''"
	case gjson.JSON:
		var parts []string
		for key, value := range v.ForEach {
			if v.IsObject() {
				parts = append(parts, "{"+formatTerm(key)+","+formatTerm(value)+"}")
			} else {
				parts = append(parts, formatTerm(value))
			}
		}
		return "[" + strings.Join(parts, ",") + "]"
	default:
		return v.Raw
	}
}

// object is a JSON object.
type object = map[string]any

// encode returns v as JSON. Unlike json.Marshal, it keeps < and > readable.
// REQUIRES: v can be encoded.
func encode(v any) string {
	var b strings.Builder
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		panic(fmt.Sprintf("rabbitmqctl: can't encode %T: %v", v, err))
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func (x *ctl) wantsJSON() bool { return x.options["formatter"] == "json" }

// answer prints a command's result: the text, or the object for --formatter json.
func (x *ctl) answer(text string, o object) error {
	x.answered = true
	if x.wantsJSON() {
		text = encode(o)
	}
	_, err := fmt.Fprintln(x.out, text)
	return err
}

// message prints a result that is a sentence.
func (x *ctl) message(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return x.answer(text, object{"message": text})
}

// value prints a result that is a value.
func (x *ctl) value(text string) error {
	return x.answer(text, object{"result": "ok", "node": x.broker, "value": text})
}
