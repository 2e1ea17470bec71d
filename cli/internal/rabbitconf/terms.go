package rabbitconf

import (
	"fmt"
	"regexp"
	"strings"
)

// term is an Erlang term. Atoms, numbers, strings and binaries are all scalars: only their text is
// kept, not their type.
type term struct {
	kind  byte // '[' for a list, '{' for a tuple, 0 for a scalar
	text  string
	items []term
	line  int
}

// pair returns the two parts of a term such as {key, value}.
func (t term) pair() (key string, value term, ok bool) {
	if t.kind != '{' || len(t.items) != 2 || t.items[0].kind != 0 {
		return "", term{}, false
	}
	return t.items[0].text, t.items[1], true
}

const (
	maxNesting  = 64
	erlangText  = `"(?:[^"\\]|\\.)*"`
	erlangSpace = `(?:\s|%.*)`
)

var (
	space   = regexp.MustCompile(`^` + erlangSpace + `*`)
	comment = regexp.MustCompile(`(?m)^\s*%.*`)
	scalar  = regexp.MustCompile(`^(?:<<\s*(` + erlangText + `)?(?:/utf8)?\s*>>|(` + erlangText + `|'(?:[^'\\]|\\.)*')|(-?\d[\d_]*(?:\.\d+(?:[eE][-+]?\d+)?)?|[a-z][\w@]*(?:\.\w+)*))`)
	escape  = regexp.MustCompile(`\\(.)`)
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
	s.advance(len(space.FindString(s.rest)))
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
func (s *scanner) term(depth int) (term, error) {
	s.skip()
	switch t := (term{line: s.line}); {
	case depth > maxNesting:
		return t, s.want("fewer nested brackets")
	case s.take("["):
		return s.items('[', "]", depth)
	case s.take("{"):
		return s.items('{', "}", depth)
	case s.take("#{"):
		return s.items('[', "}", depth)
	default:
		match := scalar.FindStringSubmatch(s.rest)
		if match == nil {
			return t, s.want("an atom, a number, a string, a list or a tuple")
		}
		s.advance(len(match[0]))
		if t.text = match[3]; match[1]+match[2] != "" {
			quoted := match[1] + match[2]
			t.text = escape.ReplaceAllString(quoted[1:len(quoted)-1], "$1")
		}
		return t, nil
	}
}

func (s *scanner) items(kind byte, end string, depth int) (term, error) {
	t := term{kind: kind, line: s.line}
	for !s.take(end) {
		if len(t.items) > 0 && !s.take(",") {
			return t, s.want("a comma or " + end)
		}
		item, err := s.term(depth + 1)
		if err == nil && s.take("=>") {
			var value term
			value, err = s.term(depth + 1)
			item = term{kind: '{', items: []term{item, value}, line: item.line}
		}
		if err != nil {
			return t, err
		}
		t.items = append(t.items, item)
	}
	return t, nil
}

// parseList parses a file that holds one list, or nothing.
func parseList(text string) ([]term, error) {
	s := &scanner{rest: text, line: 1}
	if !s.skip() {
		return nil, nil
	}
	if !s.take("[") {
		return nil, s.want("a list in [brackets]")
	}
	list, err := s.items('[', "]", 0)
	if s.take("."); err == nil && s.skip() {
		err = s.want("the end of the file")
	}
	return list.items, err
}
