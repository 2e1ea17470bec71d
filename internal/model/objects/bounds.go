// Package objects has what the objects of the topology share, such as users, policies and queues: the bounds on
// their names, texts and patterns, and the key that identifies an object.
package objects

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/text/pattern"
)

// MaxName is the maximum length of a name, which is an AMQP short string.
const MaxName = 255

// ValidName reports whether a name has from 1 to MaxName bytes.
func ValidName(name string) bool { return name != "" && len(name) <= MaxName }

// CheckName returns why a name is invalid, or "". Use it for an object whose type has no check of its own.
func CheckName(name string) string {
	if !ValidName(name) {
		return fmt.Sprintf("its name must have from 1 to %d bytes", MaxName)
	}
	return ""
}

// maxTexts limits the total size of an object's description and tags, in bytes. Every broker keeps
// these texts in memory, and reads them from a checkpoint as one record.
const maxTexts = 64 << 10

// CheckTexts is like CheckName, and also limits the total size of the description and the tags.
func CheckTexts(name string, texts ...string) string {
	size := 0
	for _, text := range texts {
		size += len(text)
	}
	if size > maxTexts {
		return fmt.Sprintf("its description and tags have %d bytes, where at most %d are allowed", size, maxTexts)
	}
	return CheckName(name)
}

// MaxArguments limits the encoded arguments of a new exchange, queue or binding, in bytes. Every
// broker keeps the arguments in memory for the object's lifetime.
const MaxArguments = 8 << 10

// MaxPattern limits the length of a permission's regular expression, in bytes, because every broker
// keeps the expression in memory. For a new expression, MaxPattern also limits the number of steps
// in the compiled form.
const MaxPattern = 4096

// CheckPattern validates the regular expression of a new permission or policy. It also limits the
// expression's complexity (the steps of its matcher). That limit does not apply to expressions that
// are already committed.
func CheckPattern(text string) error {
	_, err := pattern.NewMatcher(text, MaxPattern)
	return err
}
