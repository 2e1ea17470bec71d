package pattern

import (
	"fmt"
	"regexp"
	"strings"
)

// Matcher matches names against regular expressions written for RabbitMQ. Such expressions often use
// a lookahead. For example, ^(?!amq\.).* matches all names except the broker's own.
//
// RE2 has no lookaheads. Engines that have them can take unbounded time, and a timeout could give
// different results on different brokers. Matcher therefore splits off the lookaheads at the start of
// each alternative, and matches them as separate expressions at the same position. It does not support
// backreferences, or lookaheads in any other place: NewMatcher returns an error for them.
//
// Every broker compiles the patterns of the topology, so a wider syntax would need a format level.
type Matcher struct{ alternatives []alternative }

// An alternative matches at a position if its main expression and all positive lookaheads match
// there, and no negative lookahead does.
type alternative struct {
	not, and []*regexp.Regexp // negative and positive lookaheads, anchored where the main expression begins
	rest     *regexp.Regexp   // the main expression, which follows the lookaheads; anchored if it has lookaheads
	anywhere bool             // the match may begin at any position of the name
}

// NewMatcher compiles an expression. See Compile for the meaning of maxSteps.
func NewMatcher(text string, maxSteps int) (*Matcher, error) {
	if !strings.Contains(text, "(?=") && !strings.Contains(text, "(?!") {
		whole, err := compile(text, maxSteps)
		if err != nil {
			return nil, err
		}
		return &Matcher{[]alternative{{rest: whole}}}, nil
	}
	flags, text := cutFlags(text)
	return withLookaheads(flags, text, maxSteps)
}

// NewFilter is like NewMatcher, for a pattern that selects from a list and is not stored. The text may begin
// with several groups of flags, so that the caller can put (?i) before it. maxSteps bounds all parts together.
func NewFilter(text string, maxSteps int) (*Matcher, error) {
	whole, err := compile(text, maxSteps)
	if err == nil {
		return &Matcher{[]alternative{{rest: whole}}}, nil
	}
	if len(text) > maxSteps || nextLookahead(text) < 0 {
		return nil, err
	}
	if tooLarge(strings.NewReplacer("(?=", "(?:", "(?!", "(?:").Replace(text), maxSteps) {
		return nil, errSteps(maxSteps)
	}
	flags := ""
	for next, rest := cutFlags(text); next != ""; next, rest = cutFlags(rest) {
		flags, text = flags+next, rest
	}
	return withLookaheads(flags, text, maxSteps)
}

// withLookaheads compiles an expression whose leading flags are already cut off.
func withLookaheads(flags, text string, maxSteps int) (*Matcher, error) {
	m := &Matcher{}
	if later := laterFlags(text); later != "" {
		return nil, fmt.Errorf("in an expression with lookaheads, flags can only be at the beginning, as in (?i)^(?!amq).*: %q", later)
	}
	for _, part := range split(text) {
		a, err := newAlternative(flags, part, maxSteps)
		if err != nil {
			return nil, err
		}
		m.alternatives = append(m.alternatives, a)
	}
	return m, nil
}

// Match reports whether the expression matches somewhere in a name.
func (m *Matcher) Match(name string) bool {
	for i := range m.alternatives {
		if m.alternatives[i].match(name) {
			return true
		}
	}
	return false
}

func (a *alternative) match(name string) bool {
	if len(a.not)+len(a.and) == 0 {
		return a.rest.MatchString(name)
	}
	for at := 0; at <= len(name) && (at == 0 || a.anywhere); at++ {
		if a.matchAt(name[at:]) {
			return true
		}
	}
	return false
}

func (a *alternative) matchAt(rest string) bool {
	for _, e := range a.not {
		if e.MatchString(rest) {
			return false
		}
	}
	for _, e := range a.and {
		if !e.MatchString(rest) {
			return false
		}
	}
	return a.rest.MatchString(rest)
}

// newAlternative compiles one alternative, splitting off its leading lookaheads.
func newAlternative(flags, text string, maxSteps int) (alternative, error) {
	var a alternative
	anchored := false
	rest := text
	for {
		if after, found := cutAnchor(rest); found {
			anchored, rest = true, after
			continue
		}
		negative := strings.HasPrefix(rest, "(?!")
		if !negative && !strings.HasPrefix(rest, "(?=") {
			break
		}
		end := groupEnd(rest)
		if end < 0 {
			return a, fmt.Errorf("a lookahead is not closed: %q", rest)
		}
		e, err := compileAt(flags, rest[3:end], maxSteps)
		if err != nil {
			return a, err
		}
		if negative {
			a.not = append(a.not, e)
		} else {
			a.and = append(a.and, e)
		}
		rest = rest[end+1:]
	}
	if len(a.not)+len(a.and) == 0 {
		whole, err := compile(flags+text, maxSteps)
		a.rest = whole
		return a, err
	}
	a.anywhere = !anchored
	if !anchored && looksBack(text) {
		return a, fmt.Errorf(`a lookahead needs a ^ before it if ^, \A or \b comes later, as in ^(?!amq).*\bjobs: %q`, text)
	}
	var err error
	a.rest, err = compileAt(flags, rest, maxSteps)
	return a, err
}

// compileAt compiles an expression anchored at the start of the input.
func compileAt(flags, text string, maxSteps int) (*regexp.Regexp, error) {
	if _, err := compile(flags+text, maxSteps); err != nil { // Check the text alone first: an unbalanced ")" would close the group added below.
		return nil, err
	}
	return compile(flags+`\A(?:`+text+")", maxSteps)
}

func cutAnchor(text string) (rest string, found bool) {
	if rest, found = strings.CutPrefix(text, "^"); !found {
		rest, found = strings.CutPrefix(text, `\A`)
	}
	return rest, found
}

// cutFlags splits off leading flags such as (?i), which apply to the whole expression.
func cutFlags(text string) (flags, rest string) {
	if end := strings.IndexByte(text, ')'); strings.HasPrefix(text, "(?") && end > 2 && strings.Trim(text[2:end], "imsU-") == "" {
		return text[:end+1], text[end+1:]
	}
	return "", text
}

// laterFlags returns the part of text that begins at its first flag group, such as (?i). It returns
// "" if there is no flag group.
func laterFlags(text string) (found string) {
	scan(text, func(at, _ int) bool {
		if flags, _ := cutFlags(text[at:]); flags != "" {
			found = text[at:]
		}
		return found == ""
	})
	return found
}

// scan calls fn with the index and group depth of each character, until fn returns false. It skips
// escaped characters, character classes and \Q…\E quotations.
func scan(text string, fn func(at, depth int) bool) {
	depth := 0
	for at := 0; at < len(text); at++ {
		switch text[at] {
		case '\\':
			if strings.HasPrefix(text[at:], `\Q`) {
				end := strings.Index(text[at:], `\E`)
				if end < 0 {
					return
				}
				at += end
			}
			at++
			continue
		case '[':
			at = classEnd(text, at)
			continue
		case ')':
			depth--
		}
		if !fn(at, depth) {
			return
		}
		if text[at] == '(' {
			depth++
		}
	}
}

// classEnd returns the index of the ] that closes the class at text[at], or the end of text.
func classEnd(text string, at int) int {
	at++
	if at < len(text) && text[at] == '^' {
		at++
	}
	for first := at; at < len(text); at++ {
		switch {
		case text[at] == '\\':
			at++
		case strings.HasPrefix(text[at:], "[:") && strings.Contains(text[at:], ":]"):
			at += strings.Index(text[at:], ":]") + 1
		case text[at] == ']' && at > first:
			return at
		}
	}
	return at
}

// split cuts an expression into its alternatives.
func split(text string) (parts []string) {
	from := 0
	scan(text, func(at, depth int) bool {
		if text[at] == '|' && depth == 0 {
			parts = append(parts, text[from:at])
			from = at + 1
		}
		return true
	})
	return append(parts, text[from:])
}

// groupEnd returns the index of the ) that closes the group at the start of text, or -1.
func groupEnd(text string) int {
	end := -1
	scan(text, func(at, depth int) bool {
		if text[at] == ')' && depth == 0 {
			end = at
		}
		return end < 0
	})
	return end
}

func nextLookahead(text string) int {
	found := -1
	scan(text, func(at, _ int) bool {
		if strings.HasPrefix(text[at:], "(?=") || strings.HasPrefix(text[at:], "(?!") {
			found = at
		}
		return found < 0
	})
	return found
}

// looksBack reports whether an expression uses ^, \A, \b or \B, which depend on the preceding text.
func looksBack(text string) bool {
	found := false
	scan(text, func(at, _ int) bool {
		found = found || text[at] == '^'
		return !found
	})
	return found || strings.Contains(text, `\A`) || strings.Contains(text, `\b`) || strings.Contains(text, `\B`)
}
