package command

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// forTerminal reports whether output to w reaches a terminal. Such output must be escaped: control
// characters in a message could move the cursor or inject input.
func forTerminal(w io.Writer) bool {
	_, buffered := w.(*frame)
	return buffered || isTerminal(w)
}

// obeyed reports whether a terminal might interpret r instead of displaying it. That applies to
// control characters other than tab, and to characters that change the text direction.
func obeyed(r rune) bool {
	switch {
	case r == '\t':
		return false
	case r < ' ', r >= 0x7f && r < 0xa0:
		return true
	}
	return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}

// visible escapes control characters as \u001b, which is also valid in JSON, and invalid UTF-8
// bytes as \x9b. It keeps line endings.
func visible(text string) string {
	if strings.IndexFunc(text, func(r rune) bool { return obeyed(r) && r != '\n' || r == utf8.RuneError }) < 0 {
		return text
	}
	var b strings.Builder
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case r == '\n', r == '\r' && strings.HasPrefix(text[i+1:], "\n"), !obeyed(r):
			b.WriteString(text[i : i+size])
		default:
			fmt.Fprintf(&b, `\u%04x`, r)
		}
		i += size
	}
	return b.String()
}

// visibleCell is like visible, but also escapes newlines and tabs for use in a table.
func visibleCell(text string) string {
	return strings.NewReplacer("\n", `\n`, "\t", `\t`).Replace(visible(text))
}

// escaping returns a writer that applies visible if w is a terminal, and w itself otherwise. Each write must hold
// whole characters.
func escaping(w io.Writer) io.Writer {
	if forTerminal(w) {
		return escaper{w}
	}
	return w
}

type escaper struct{ terminal io.Writer }

func (e escaper) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.terminal, visible(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}
