package adminstyle

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// answer returns the usage error that points to the built-in rabbitmqadmin.
func (l *line) answer(inAdvance bool) error {
	var hints []string
	if inAdvance && len(l.named) <= len(strings.Fields(l.op.places)) && !strings.HasPrefix(l.named[0], "password") {
		hints = append(hints, fmt.Sprintf("if %s really is the name, write -- before it, after all flags", ui.ShellWord(l.named[0])))
	}
	if slices.Contains(onlyOurs, l.op.name()) {
		return exit.Errorf(exit.Usage, strings.Join(hints, "; "), "that is rabbitmqadmin's syntax; leave out %q", l.op.places+"=")
	}
	if len(l.unknown) > 0 {
		hints = append(hints, "left out, since rabbitmqadmin doesn't know it either: "+ui.ShellLine(l.unknown))
	}
	hints = append(hints, "rabbitmqadmin takes the broker from -H and -P, not from --url; mirrormq help lists our own commands")
	return exit.Errorf(exit.Usage, strings.Join(hints, "; "),
		"that is rabbitmqadmin's syntax; write instead:\n   mirrormq rabbitmqadmin %s", ui.ShellLine(l.forTheTool()))
}

// forTheTool returns the user's words in rabbitmqadmin's order. A placeholder stands for each password,
// because standard error often ends up in a log.
func (l *line) forTheTool() (words []string) {
	for _, f := range l.flags {
		words = append(words, f.shown...)
	}
	words = append(words, strings.Fields(l.op.name())...)
	for _, key := range l.op.keys() {
		switch value, given := l.fields[key]; {
		case !given:
		case key == "file":
			words = append(words, value)
		case strings.HasPrefix(key, "password"):
			words = append(words, key+"="+strings.ToUpper(key))
		default:
			words = append(words, key+"="+value)
		}
	}
	return append(words, l.columns...)
}
