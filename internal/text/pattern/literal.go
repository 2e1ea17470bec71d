package pattern

import (
	"regexp/syntax"
	"strings"
	"unicode/utf8"
)

// Literal returns a substring that every matching name contains, or "" if it can't find one.
func (m *Matcher) Literal() string {
	if len(m.alternatives) != 1 {
		return ""
	}
	parsed, err := syntax.Parse(m.alternatives[0].rest.String(), flags)
	if err != nil {
		return ""
	}
	return literal(parsed)
}

// literal returns the longest literal text that every match of e must contain.
func literal(e *syntax.Regexp) (longest string) {
	switch {
	case e.Op == syntax.OpLiteral && e.Flags&syntax.FoldCase == 0:
		// Cut the literal at U+FFFD, because that rune also matches bytes that are not valid UTF-8.
		longest, _, _ = strings.Cut(string(e.Rune), string(utf8.RuneError))
	case e.Op == syntax.OpConcat || e.Op == syntax.OpCapture:
		for _, part := range e.Sub {
			if text := literal(part); len(text) > len(longest) {
				longest = text
			}
		}
	}
	return longest
}
