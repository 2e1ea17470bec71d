package ui

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/text/shell"
)

// BlanksAround returns a warning about the first name that begins or ends with white space, or ""
// if there is none. Such white space is invisible, but is part of the name.
func BlanksAround(names ...string) string {
	for _, name := range names {
		if name != strings.TrimSpace(name) {
			return strconv.Quote(name) + " begins or ends with white space, which is part of the value"
		}
	}
	return ""
}

// ProgramName returns os.Args[0] if that begins with "./", and "mirrormq" otherwise.
func ProgramName() string {
	if strings.HasPrefix(os.Args[0], "./") {
		return os.Args[0]
	}
	return "mirrormq"
}

// AsTyped replaces "mirrormq" with ProgramName in the commands that a text suggests. This helps a
// user who has just built the program and must type ./mirrormq. Paths that end in "mirrormq" are
// left alone.
func AsTyped(text string) string {
	if ProgramName() == "mirrormq" {
		return text
	}
	return ownName.ReplaceAllStringFunc(text, func(found string) string {
		return strings.TrimSuffix(found, "mirrormq ") + ProgramName() + " "
	})
}

var ownName = regexp.MustCompile(`(^|[\s` + "`" + `'"(])mirrormq `)

// Thousands formats n as in 1,234,567.
func Thousands[N int | int64 | uint64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	start := 0
	if s[0] == '-' {
		start = 1
	}
	for i := len(s) - 3; i > start; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// PerSecond formats the rate of n events in the duration d.
func PerSecond(n int64, d time.Duration) string {
	if d <= 0 {
		return "0/s"
	}
	rate := float64(n) / d.Seconds()
	if rate < 10 {
		return fmt.Sprintf("%.1f/s", rate)
	}
	return Thousands(int64(rate)) + "/s"
}

// Plural formats a count with its noun.
func Plural[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return Thousands(n) + " " + noun + "s"
}

// PrintableName quotes a name that is empty or could garble a terminal or a table.
func PrintableName(name string) string {
	quoted := strconv.Quote(name)
	if quoted == `"`+name+`"` && name != "" {
		return name
	}
	return quoted
}

// PrintablePattern is like PrintableName, but leaves a regular expression's backslashes single.
func PrintablePattern(pattern string) string {
	if pattern != "" && isPrintable(pattern) {
		return pattern
	}
	return strconv.Quote(pattern)
}

// QuotedPattern puts a regular expression in quotes. Unlike %q, it leaves the backslashes single.
func QuotedPattern(pattern string) string {
	if isPrintable(pattern) {
		return `"` + pattern + `"`
	}
	return strconv.Quote(pattern)
}

// isPrintable reports whether a text needs no escapes, except for its backslashes.
func isPrintable(text string) bool {
	return strconv.Quote(text) == `"`+strings.ReplaceAll(text, `\`, `\\`)+`"`
}

// ShellWord quotes a word for a shell.
func ShellWord(s string) string { return shell.Word(s) }

// ShellLine quotes each word for a shell, and joins the words with spaces.
func ShellLine(words []string) string { return shell.Line(words) }
