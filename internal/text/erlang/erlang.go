// Package erlang reads the Erlang terms in which RabbitMQ's users write settings and LDAP queries.
package erlang

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
)

// Term is an Erlang term. Atoms, numbers, strings and binaries are all scalars: only their text is
// kept, not their type.
type Term struct {
	Kind  byte // '[' for a list, '{' for a tuple, 0 for a scalar
	Text  string
	Items []Term
	Line  int
}

// Pair returns the two parts of a term such as {key, value}.
func (t Term) Pair() (key string, value Term, ok bool) {
	if t.Kind != '{' || len(t.Items) != 2 || t.Items[0].Kind != 0 {
		return "", Term{}, false
	}
	return t.Items[0].Text, t.Items[1], true
}

const (
	maxNesting = 64
	// Quoted is a regular expression for a string in double quotes.
	Quoted      = `"(?:[^"\\]|\\.)*"`
	erlangSpace = `(?:\s|%.*)`
)

var (
	space    = base.LazyRegexp(`^` + erlangSpace + `*`)
	scalar   = base.LazyRegexp(`^(?:<<\s*(` + Quoted + `)?(?:/utf8)?\s*>>|(` + Quoted + `|'(?:[^'\\]|\\.)*')|(-?\d[\d_]*(?:\.\d+(?:[eE][-+]?\d+)?)?|[a-z][\w@]*(?:\.\w+)*))`)
	function = base.LazyRegexp(`^fun\s+\w+:\w+/\d+`)
	based    = base.LazyRegexp(`^(\d+)#(\w+)`)
	adjacent = base.LazyRegexp(`^` + Quoted)
	word     = base.LazyRegexp(`^[a-z][a-z_]*$`)
	escape   = base.LazyRegexp(`\\(.)`)
)

// scanner reads terms from a text.
type scanner struct {
	rest string
	line int
}

func (s *scanner) advance(n int) {
	s.line += strings.Count(s.rest[:n], "\n")
	s.rest = s.rest[n:]
}

// skip advances past spaces and comments, and reports whether any text remains.
func (s *scanner) skip() bool {
	s.advance(len(space().FindString(s.rest)))
	return s.rest != ""
}

// take consumes the given token if it comes next.
func (s *scanner) take(token string) bool {
	found := s.skip() && strings.HasPrefix(s.rest, token)
	if found {
		s.advance(len(token))
	}
	return found
}

// want returns a syntax error. It doesn't quote the text, which may be a secret.
func (s *scanner) want(what string) error { return fmt.Errorf("line %d: want %s", s.line, what) }

// term reads the next term. It returns a map as a list of pairs.
func (s *scanner) term(depth int) (Term, error) {
	s.skip()
	t := (Term{Line: s.line})
	switch {
	case depth > maxNesting:
		return t, s.want("fewer nested brackets")
	case s.take("["):
		return s.items('[', "]", depth)
	case s.take("{"):
		return s.items('{', "}", depth)
	case s.take("#{"):
		return s.items('[', "}", depth)
	case function().MatchString(s.rest):
		t.Text = function().FindString(s.rest)
		s.advance(len(t.Text))
		return t, nil
	case based().MatchString(s.rest):
		return s.basedNumber()
	default:
		match := scalar().FindStringSubmatch(s.rest)
		if match == nil {
			return t, s.want("an atom, a number, a string, a list or a tuple")
		}
		s.advance(len(match[0]))
		t.Text = match[3]
		if match[1]+match[2] != "" {
			quoted := match[1] + match[2]
			t.Text = escape().ReplaceAllStringFunc(quoted[1:len(quoted)-1], unescape)
		}
		if depth > 0 && strings.HasPrefix(match[2], `"`) { // At the top, blanks separate terms.
			t.Text += s.adjacentStrings()
		}
		return t, nil
	}
}

// basedNumber reads a number such as 16#ff, and returns it in decimal.
func (s *scanner) basedNumber() (Term, error) {
	match := based().FindStringSubmatch(s.rest)
	base, _ := strconv.Atoi(match[1]) // ParseUint refuses a base that is too large.
	n, err := strconv.ParseUint(match[2], base, 64)
	if err != nil {
		return Term{}, s.want("a number")
	}
	s.advance(len(match[0]))
	return Term{Text: strconv.FormatUint(n, 10), Line: s.line}, nil
}

// adjacentStrings reads the strings that continue a string.
func (s *scanner) adjacentStrings() string {
	var text strings.Builder
	for s.skip() && adjacent().MatchString(s.rest) {
		quoted := adjacent().FindString(s.rest)
		s.advance(len(quoted))
		text.WriteString(escape().ReplaceAllStringFunc(quoted[1:len(quoted)-1], unescape))
	}
	return text.String()
}

// unescape returns the character that a backslash and the next character stand for.
func unescape(sequence string) string {
	const letters, characters = "bdefnrstv", "\b\x7f\x1b\f\n\r \t\v"
	if i := strings.IndexByte(letters, sequence[1]); i >= 0 {
		return characters[i : i+1]
	}
	return sequence[1:]
}

func (s *scanner) items(kind byte, end string, depth int) (Term, error) {
	t := Term{Kind: kind, Line: s.line}
	for !s.take(end) {
		if len(t.Items) > 0 && !s.take(",") {
			return t, s.want("a comma or " + end)
		}
		item, err := s.term(depth + 1)
		if err == nil && s.take("=>") {
			var value Term
			value, err = s.term(depth + 1)
			item = Term{Kind: '{', Items: []Term{item, value}, Line: item.Line}
		}
		if err != nil {
			return t, err
		}
		t.Items = append(t.Items, item)
	}
	return t, nil
}

// ParseList parses a file that holds one list, or nothing.
func ParseList(text string) ([]Term, error) {
	s := &scanner{rest: text, line: 1}
	if !s.skip() {
		return nil, nil
	}
	if !s.take("[") {
		return nil, s.want("a list in [brackets]")
	}
	list, err := s.items('[', "]", 0)
	s.take(".")
	if err == nil && s.skip() {
		err = s.want("the end of the file")
	}
	return list.Items, err
}

// ParseAll parses the terms of a text that separates them by blanks. A full stop may end the text. With
// an error, it returns the terms that came before.
func ParseAll(text string) (all []Term, _ error) {
	for s := (&scanner{rest: text, line: 1}); s.skip() && strings.TrimSpace(s.rest) != "."; {
		t, err := s.term(0)
		if err != nil {
			return all, err
		}
		all = append(all, t)
	}
	return all, nil
}

// String returns a text that parses to the same term. It writes a plain word as an atom, and other
// scalars as strings.
func (t Term) String() string {
	if word().MatchString(t.Text) {
		return t.Text
	}
	if t.Kind == 0 {
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(t.Text) + `"`
	}
	items := make([]string, len(t.Items))
	for i, item := range t.Items {
		items[i] = item.String()
	}
	if t.Kind == '[' {
		return "[" + strings.Join(items, ", ") + "]"
	}
	return "{" + strings.Join(items, ", ") + "}"
}
