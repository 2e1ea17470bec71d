package ui

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/mattn/go-runewidth"
	"golang.org/x/term"
)

// ForTerminal reports whether output to w reaches a terminal. Such output must be escaped: control
// characters in a message could move the cursor or inject input.
func ForTerminal(w io.Writer) bool {
	_, buffered := w.(*Frame)
	return buffered || IsTerminal(w)
}

// IsControl reports whether a terminal might interpret r instead of displaying it. That applies to
// control characters other than tab, and to characters that change the text direction.
func IsControl(r rune) bool {
	switch {
	case r == '\t':
		return false
	case r < ' ', r >= 0x7f && r < 0xa0:
		return true
	}
	return (r >= 0x202a && r <= 0x202e) || (r >= 0x2066 && r <= 0x2069)
}

// Visible escapes control characters in the form \u001b, which is also valid in JSON. It escapes
// invalid UTF-8 bytes in the form \x9b. It keeps line endings.
func Visible(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return (IsControl(r) && r != '\n') || r == utf8.RuneError }) < 0 {
		return text
	}
	var b strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case r == '\n', r == '\r' && strings.HasPrefix(text[i+1:], "\n"), !IsControl(r):
			b.WriteString(text[i : i+size])
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		i += size
	}
	return b.String()
}

// VisibleCell is like Visible, but also escapes line endings and tabs for use in a table.
func VisibleCell(text string) string {
	return strings.NewReplacer("\n", `\n`, "\r", `\u000d`, "\t", `\t`).Replace(Visible(text))
}

// Escaping returns a writer that applies Visible, if w is a terminal. Otherwise it returns w
// itself. Each write must hold whole characters.
func Escaping(w io.Writer) io.Writer {
	if ForTerminal(w) {
		return escaper{w}
	}
	return w
}

type escaper struct{ terminal io.Writer }

func (e escaper) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.terminal, Visible(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// IsTerminal reports whether stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Style is true if output may use bold and color, as on a terminal.
type Style bool

// StyleOf returns the style for w. It respects NO_COLOR and TERM=dumb.
func StyleOf(w io.Writer) Style {
	return Style(IsTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb")
}

// ANSI codes of the text styles.
const (
	BoldMark  = "1"
	AlarmMark = "1;31"
)

// Bold emphasizes text.
func (s Style) Bold(text string) string { return s.Code(BoldMark, text) }

// Alarm marks text in red.
func (s Style) Alarm(text string) string { return s.Code(AlarmMark, text) }

// Code wraps text in an ANSI style code, if the output allows it. The code "" means plain text.
func (s Style) Code(code, text string) string {
	if !s || code == "" {
		return text
	}
	return "\x1b[" + code + "m" + text + "\x1b[0m"
}

// ClearLine is the ANSI sequence that erases the rest of the line.
const ClearLine = "\x1b[K"

// Size is the size of a terminal, in characters.
type Size struct{ Width, Height int }

// SizeOf returns the size of the terminal w, or 80 by 24 if the size is unknown.
func SizeOf(w io.Writer) Size {
	if f, ok := w.(interface{ Fd() uintptr }); ok {
		if width, height, err := term.GetSize(int(f.Fd())); err == nil && width > 0 && height > 0 {
			return Size{width, height}
		}
	}
	return Size{80, 24}
}

// Cut shortens text to a width.
func Cut(text string, width int) string {
	if width < 1 {
		return ""
	}
	return runewidth.Truncate(text, width, "…")
}

// Frame buffers output that may reach a terminal later. Text printed to a Frame is escaped, and has
// no styles.
type Frame struct{ bytes.Buffer }
