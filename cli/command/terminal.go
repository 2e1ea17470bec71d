package command

import (
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// forTerminal says whether what is written to w comes to a terminal, which obeys control
// characters: those in a message could move its cursor, or type for its user.
func forTerminal(w io.Writer) bool {
	_, marked := w.(interface{ style() style })
	return marked || isTerminal(w)
}

// obeyed says whether a terminal might do something with r rather than show it: control
// characters, and those that turn the direction of the text around them. A tab is harmless.
func obeyed(r rune) bool {
	switch {
	case r == '\t':
		return false
	case r < ' ', r >= 0x7f && r < 0xa0:
		return true
	}
	return r >= 0x202a && r <= 0x202e || r >= 0x2066 && r <= 0x2069
}

// visible writes what a terminal would obey as \u001b, which is right in JSON too, and bytes
// that are no UTF-8 as \x9b. Ends of line stay.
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

// visibleCell is visible for a table, whose rows have one line.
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
