// Package pattern compiles regular expressions from clients and limits their cost. Even a short
// expression can take hundreds of MiB and minutes of CPU time. For example, "a{1000}" compiles to a
// thousand matching steps.
package pattern

import (
	"cmp"
	"fmt"
	"regexp"
	"regexp/syntax"
)

// flags are the syntax flags that regexp.Compile uses.
const flags = syntax.Perl

// compile compiles an expression in RE2 syntax, unless it has more than maxSteps steps. The number
// of steps is roughly the expression's length with its repetitions expanded. Matching takes O(steps
// × length of the name).
func compile(text string, maxSteps int) (*regexp.Regexp, error) {
	if len(text) > maxSteps {
		return nil, fmt.Errorf("regular expression of %d bytes: at most %d are allowed", len(text), maxSteps)
	}
	parsed, err := syntax.Parse(text, flags)
	if err != nil {
		return nil, cmp.Or(findUnsupported(text), err)
	}
	if steps(parsed, maxSteps) > maxSteps {
		return nil, errSteps(maxSteps)
	}
	return regexp.Compile(text)
}

func errSteps(maxSteps int) error {
	return fmt.Errorf("regular expression of over %d steps when its repetitions are expanded", maxSteps)
}

// tooLarge reports whether an expression is valid, and has more than maxSteps steps.
func tooLarge(text string, maxSteps int) bool {
	parsed, err := syntax.Parse(text, flags)
	return err == nil && steps(parsed, maxSteps) > maxSteps
}

// steps counts an expression's steps. The result is capped at enough+1.
func steps(e *syntax.Regexp, enough int) int {
	n := len(e.Rune)
	if e.Op == syntax.OpCharClass {
		n /= 8 // \pL has hundreds of ranges, but binary search makes them cheap.
	}
	for _, part := range e.Sub {
		n += steps(part, enough)
	}
	if e.Op == syntax.OpRepeat {
		n *= max(e.Min, e.Max, 1)
	}
	return min(max(n, 1), enough+1)
}
