// Package ui prints text, tables, JSON and progress for the user. It escapes control characters in
// output that reaches a terminal.
package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/mattn/go-runewidth"
	"github.com/urfave/cli/v2"
)

// WarnOfBlanks warns if the names of newly created objects begin or end with blanks. BlanksAround
// provides the text.
func WarnOfBlanks(c *cli.Context, names ...string) {
	if text := BlanksAround(names...); text != "" {
		Say(c, "%s", text)
	}
}

// StatusPrinter returns a function that prints a line for the user, clearing any progress line first.
func StatusPrinter(w io.Writer) func(format string, args ...any) {
	begin := ""
	if IsTerminal(w) {
		begin = "\r" + ClearLine // The terminal may be showing a progress line.
	}
	return func(format string, args ...any) { _, _ = fmt.Fprintln(w, begin+Visible(fmt.Sprintf(format, args...))) }
}

// columnGap is the number of blanks between the columns of a table.
const columnGap = 2

// Table prints rows in columns under a header. The header is made bold after alignment, because
// tabwriter would count the escape codes as width.
func Table(w io.Writer, header []string, rows [][]string) error {
	var b strings.Builder
	t := tabwriter.NewWriter(&b, 0, 0, columnGap, ' ', 0)
	for _, row := range append([][]string{header}, rows...) {
		if ForTerminal(w) {
			row = slices.Clone(row)
			for i := range row {
				row[i] = VisibleCell(row[i])
			}
		}
		_, _ = fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	_ = t.Flush() // A strings.Builder never fails.
	head, rest, _ := strings.Cut(b.String(), "\n")
	_, err := fmt.Fprintf(w, "%s\n%s", StyleOf(w).Bold(head), rest)
	return err
}

// ColumnWidths returns the width of the widest cell in each column.
func ColumnWidths(table [][]string) []int {
	widths := make([]int, len(table[0]))
	for _, row := range table {
		for column, cell := range row {
			widths[column] = max(widths[column], runewidth.StringWidth(cell))
		}
	}
	return widths
}

// LineWidth returns the width of a row whose columns have the given widths.
func LineWidth(columns []int) int {
	sum := -columnGap
	for _, width := range columns {
		sum += width + columnGap
	}
	return sum
}

// Narrow removes columns from a table until the table fits a width. It takes them from expendable, in
// that order, and returns the titles that it removed. The first row is the header.
func Narrow(table [][]string, width int, expendable []string) (removed []string) {
	for _, title := range expendable {
		if column := slices.Index(table[0], title); column >= 0 && LineWidth(ColumnWidths(table)) > width {
			for i := range table {
				table[i] = slices.Delete(table[i], column, column+1)
			}
			removed = append(removed, title)
		}
	}
	return removed
}

// PrintJSON prints v as indented JSON.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(Escaping(w))
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Report prints the result as JSON if --json is set. Otherwise it prints the formatted text.
func Report(c *cli.Context, result any, format string, args ...any) error {
	if c.Bool("json") {
		return PrintJSON(c.App.Writer, result)
	}
	Say(c, format, args...)
	return nil
}

// Lines prints lines and keeps the first error.
type Lines struct {
	W   io.Writer
	Err error
}

// Line prints a formatted line.
func (l *Lines) Line(format string, args ...any) {
	if l.Err == nil {
		_, l.Err = fmt.Fprintf(l.W, format+"\n", args...)
	}
}

// Table prints rows in columns under a header.
func (l *Lines) Table(header []string, rows [][]string) {
	if l.Err == nil {
		l.Err = Table(l.W, header, rows)
	}
}

// Say prints a line for the user to standard error.
func Say(c *cli.Context, format string, args ...any) {
	_, _ = fmt.Fprintf(Escaping(c.App.ErrWriter), AsTyped(format)+"\n", args...)
}
