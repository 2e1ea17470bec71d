package base

import (
	"regexp"
	"sync"
)

// LazyRegexp compiles a constant expression at its first use. A package-level regexp would take memory
// and the garbage collector's time in every broker, although most serve only one command or one kind of file.
func LazyRegexp(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
