// Package wrap breaks help texts into lines.
package wrap

import (
	"strings"
	"unicode/utf8"
)

// Width is the number of columns that help may fill.
const Width = 80

// Fill appends words to start, and begins a new line at the margin whenever the next word would pass
// the width. It never splits a word: one that is too long for the margin moves to the left.
func Fill(start string, words []string, margin, width int) []string {
	var lines []string
	line := start
	for _, word := range words {
		if utf8.RuneCountInString(line)+utf8.RuneCountInString(word) > width {
			if strings.TrimSpace(line) != "" {
				lines = append(lines, strings.TrimRight(line, " "))
			}
			line = strings.Repeat(" ", max(0, min(margin, width-utf8.RuneCountInString(word))))
		}
		line += word + " "
	}
	return append(lines, strings.TrimRight(line, " "))
}

// Hang returns the lines of Fill as text.
func Hang(start string, words []string, margin int) string {
	return strings.Join(Fill(start, words, margin, Width), "\n") + "\n"
}

// Row returns an indented name, and its description from the given column on. A name that is too long
// gets a line of its own.
func Row(name string, words []string, column int) string {
	gap := column - utf8.RuneCountInString(name)
	if gap < 2 {
		return name + "\n" + Hang(strings.Repeat(" ", column), words, column)
	}
	return Hang(name+strings.Repeat(" ", gap), words, column)
}
