package users

import (
	"fmt"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// namePattern is a compiled regular expression.
type namePattern struct {
	all        bool // set for ".*" and the like, which need no matching
	expression *pattern.Matcher
}

func (p *namePattern) matches(name string) bool { return p.all || p.expression.Match(name) }

// errPatternLength is returned for an expression that is too long. The length is limited because
// every broker keeps the expression in memory.
var errPatternLength = fmt.Errorf("regular expression longer than %d bytes", objects.MaxPattern)

func compilePattern(text string) (namePattern, error) {
	if len(text) > objects.MaxPattern {
		return namePattern{}, errPatternLength
	}
	switch text {
	case "":
		text = "^$" // As in RabbitMQ, an empty expression matches only the empty name.
	case ".*", "^.*$", "^.*", ".*$":
		// "." doesn't match a newline, but names contain none (docs/contributing/behaviours.md 8). So these
		// expressions match every name.
		return namePattern{all: true}, nil
	}
	// Set no limit on the expression's complexity: a stored expression must always compile. objects.CheckPattern
	// limits new ones.
	expression, err := pattern.NewMatcher(text, math.MaxInt32)
	return namePattern{expression: expression}, err
}
