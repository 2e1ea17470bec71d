package apicommands

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

// ANSI escape sequences. A picture (one full screen) is drawn on the alternate screen, so that the
// terminal's contents are restored on exit. Line wrapping is turned off, because the terminal may
// draw a character wider than we expect.
const (
	openScreen  = "\x1b[?1049h\x1b[?25l\x1b[?7l"
	closeScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	toTopLeft   = "\x1b[H"
	clearBelow  = "\x1b[J"
)

// pictureLine is one line of a picture, in a single style.
type pictureLine struct {
	text string
	mark string // ANSI style code, or "" for plain text
}

// block is a part of a picture: either lines or a table. The most important lines or rows come first.
type block struct {
	lines []pictureLine

	header []string
	rows   [][]string
	spare  int    // number of trailing columns that may be dropped on a narrow terminal
	things string // the noun for one row
	total  int    // total number of rows, including rows that were not fetched
	least  int    // minimum number of rows; see the function fit
}

// height returns the number of lines needed to show the given number of rows. That includes a blank
// line, the header, and a last line that counts any omitted rows.
func (b *block) height(rows int) int {
	switch {
	case b.header == nil:
		return len(b.lines)
	case rows == 0:
		return 1
	case rows < b.total:
		return rows + 3
	}
	return rows + 2
}

// fit lays out blocks, most important first, in a picture that fits the terminal. Each block first
// gets its minimum number of rows. The remaining space then goes to the blocks in order.
func fit(blocks []block, to ui.Size) []pictureLine {
	left := to.Height
	shown := make([]int, len(blocks)) // number of rows or lines per block
	for i := range blocks {
		b := &blocks[i]
		if b.header == nil {
			shown[i] = min(len(b.lines), left)
			left -= shown[i]
		}
	}
	tables := 0
	for i := range blocks {
		if blocks[i].header != nil && tables < left {
			tables++
		}
	}
	left -= tables // Each table gets at least one line.
	for _, all := range []bool{false, true} {
		seen := 0
		for i := range blocks {
			b := &blocks[i]
			if b.header == nil {
				continue
			}
			if seen++; seen > tables {
				break
			}
			most := len(b.rows)
			if !all {
				most = min(b.least, most)
			}
			for rows := most; rows > shown[i]; rows-- {
				if more := b.height(rows) - b.height(shown[i]); more <= left {
					shown[i], left = rows, left-more
					break
				}
			}
		}
	}
	var picture []pictureLine
	for i := range blocks {
		if b := &blocks[i]; b.header == nil {
			picture = append(picture, b.lines[:shown[i]]...)
		} else if tables > 0 {
			tables--
			picture = append(picture, b.table(shown[i], to.Width)...)
		}
	}
	for i := range picture {
		picture[i].text = ui.Cut(ui.VisibleCell(picture[i].text), to.Width)
	}
	return picture
}

// table renders the block's first rows. If possible, it narrows the columns to fit the given width.
func (b *block) table(rows, width int) []pictureLine {
	leftOut := pictureLine{text: "… " + ui.Plural(b.total, b.things)}
	if rows == 0 {
		return []pictureLine{leftOut}
	}
	cells := make([][]string, 0, rows+1)
	for _, row := range append([][]string{b.header}, b.rows[:rows]...) {
		row = slices.Clone(row)
		for i := range row {
			row[i] = ui.VisibleCell(row[i])
		}
		cells = append(cells, row)
	}
	widths := ui.ColumnWidths(cells)
	for spare := b.spare; spare > 0 && ui.LineWidth(widths) > width; spare-- {
		widths = widths[:len(widths)-1]
	}
	narrow(widths, width)
	out := []pictureLine{{}}
	for i, row := range cells {
		var text strings.Builder
		for column, cell := range row[:len(widths)] {
			text.WriteString(runewidth.FillRight(cutMiddle(cell, widths[column]), widths[column]+2))
		}
		l := pictureLine{text: strings.TrimRight(text.String(), " ")}
		if i == 0 {
			l.mark = ui.BoldMark
		}
		out = append(out, l)
	}
	if rows < b.total {
		leftOut.text = "… " + ui.Thousands(b.total-rows) + " more"
		out = append(out, leftOut)
	}
	return out
}

// leastColumn is the minimum width that a column is narrowed to.
const leastColumn = 8

// narrow shrinks the widest columns until the row fits, or no column is wider than leastColumn.
func narrow(columns []int, width int) {
	for over := ui.LineWidth(columns) - width; over > 0; over-- {
		widest := 0
		for i := range columns {
			if columns[i] > columns[widest] {
				widest = i
			}
		}
		if columns[widest] <= leastColumn {
			return
		}
		columns[widest]--
	}
}

// cutMiddle shortens a name by removing its middle, because similar names often differ at the end.
func cutMiddle(name string, width int) string {
	if runewidth.StringWidth(name) <= width || width < leastColumn {
		return ui.Cut(name, width)
	}
	end := runewidth.TruncateLeft(name, runewidth.StringWidth(name)-width/3, "")
	return ui.Cut(name, width-runewidth.StringWidth(end)) + end
}

// paint returns the terminal output that replaces the previous picture. To avoid flicker, the output
// overwrites the screen in one write. To avoid scrolling, the output has no final newline.
func paint(picture []pictureLine, to ui.Size, marks ui.Style) string {
	var b strings.Builder
	b.WriteString(toTopLeft)
	for i, l := range picture {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(marks.Code(l.mark, l.text))
		if runewidth.StringWidth(l.text) < to.Width {
			b.WriteString(ui.ClearLine) // On a full line, ClearLine would erase the last character.
		}
	}
	if len(picture) < to.Height {
		b.WriteString("\r\n" + clearBelow)
	}
	return b.String()
}

// troubleFirst returns a copy of the list, sorted by the given score from highest to lowest. The
// sort is stable.
func troubleFirst[T any](list []T, trouble func(*T) int) []T {
	sorted := slices.Clone(list)
	base.SortStable(sorted, func(a, b T) int { return cmp.Compare(trouble(&b), trouble(&a)) })
	return sorted
}
