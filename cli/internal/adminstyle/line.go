// Package adminstyle recognises a command line in the style of rabbitmqadmin, such as "declare queue
// name=orders", and points to "mirrormq rabbitmqadmin", which runs such lines.
//
// "name=orders" is also a valid name, which a script may use. So a line is refused in advance only if
// it would create or publish something, and begins with a word that rabbitmqadmin has for exactly that
// command. Any other line runs first, and gets the answer only if it fails. A line with "--" is never
// touched.
package adminstyle

import (
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/rabbitmqadmin"
)

// Guard calls run, which executes the command line, unless the line would create something by mistake.
// It returns the error of run, or a usage error that points to rabbitmqadmin.
func Guard(app *cli.App, args []string, run func() error) error {
	typed, _ := cmdline.FindCommand(app, args)
	l := parse(typed, args[min(1, len(args)):])
	if l == nil {
		return run()
	}
	if l.createsByMistake() {
		return wrongSyntax()
	}
	err := run()
	if err == nil {
		return nil
	}
	if code := exit.Classify(err).Code; code == exit.Usage || (code == exit.NotFound && l.keyFirst) {
		return wrongSyntax()
	}
	return err
}

// wrongSyntax returns the one answer. It repeats nothing of the line, which may hold a password. It offers no line
// to paste either: the tool ignores our flags and variables, so such a line could act on another broker.
func wrongSyntax() error {
	const hint = "mirrormq help lists our own commands; mirrormq rabbitmqadmin runs this syntax, but takes the broker from -H and -P. " +
		"If a name really has a =, write -- before it, after all flags"
	return exit.Errorf(exit.Usage, hint, "that is rabbitmqadmin's syntax")
}

// line is a command line that names an operation of rabbitmqadmin.
type line struct {
	op       *operation
	flags    []string // the names of the flags that are not rabbitmqadmin's, without dashes
	keys     []string // the operation's keys that the line has, as in "name=orders"
	keyFirst bool     // the first argument has one of these keys
}

// parse returns nil if the line is not in rabbitmqadmin's style. The typed command may be nil.
func parse(typed *cli.Command, args []string) *line {
	if slices.Contains(args, "--") {
		return nil
	}
	l := &line{}
	var words []string
	for len(args) > 0 {
		if len(args[0]) < 2 || args[0][0] != '-' {
			words = append(words, args[0])
			args = args[1:]
			continue
		}
		args = l.readFlag(typed, args)
	}
	l.op, words = findOperation(words)
	if l.op == nil || !l.read(words) {
		return nil
	}
	return l
}

// readFlag reads the flag at the start of args, and returns the words after it and its value. The typed
// command may be nil.
func (l *line) readFlag(typed *cli.Command, args []string) (rest []string) {
	name, _, joined := strings.Cut(args[0], "=")
	option := slices.IndexFunc(rabbitmqadmin.Options, func(o rabbitmqadmin.Option) bool {
		return (o.Short != "" && strings.HasPrefix(name, o.Short)) || (len(name) > 3 && strings.HasPrefix(o.Long, name))
	})
	var takesValue bool
	switch {
	case typed != nil && cmdline.FlagOf(typed, name) != nil:
		takesValue = cmdline.TakesValue(typed, name)
		l.flags = append(l.flags, strings.TrimLeft(name, "-"))
	case option >= 0:
		takesValue = rabbitmqadmin.Options[option].Sets == ""
		joined = joined || (args[0][1] != '-' && len(args[0]) > 2) // The value follows the letter, as in -Vtest.
	default:
		takesValue = slices.Contains([]string{"--url", "--api", "--timeout", "--connect-timeout"}, name)
		l.flags = append(l.flags, strings.TrimLeft(name, "-"))
	}
	if takesValue && !joined && len(args) > 1 {
		return args[2:]
	}
	return args[1:]
}

// has reports whether the line has one of these flags of mirrormq.
func (l *line) has(names ...string) bool {
	return slices.ContainsFunc(l.flags, func(name string) bool { return slices.Contains(names, name) })
}

// read finds the keys among the arguments, and reports whether the arguments are in rabbitmqadmin's style.
func (l *line) read(words []string) bool {
	places := strings.Fields(l.op.places)
	if len(places) == 0 {
		return true
	}
	plain := 0 // the words without a key
	for i, word := range words {
		key, _, paired := strings.Cut(word, "=")
		key = l.usualKey(key)
		switch {
		case paired && l.op.takes(key):
			l.keys = append(l.keys, key)
			l.keyFirst = l.keyFirst || i == 0
		case paired && len(words) > len(places): // Our command has no room for the word, so its key is just unknown.
		default:
			plain++
		}
	}
	if l.op.name() == "publish" && (!l.keyFirst || l.has("exchange", "e", "routing-key", "k")) {
		return false // A body may look like anything.
	}
	free := 0 // the places that a word without a key may fill
	for _, key := range places {
		if !slices.Contains(l.keys, key) {
			free++
		}
	}
	return plain <= free && (len(l.keys) > 0 || places[0] == "file")
}

// usualKey accepts "name" and "queue" for each other, where that can't refuse a valid line, and where
// publish would declare the queue.
func (l *line) usualKey(key string) string {
	switch {
	case key == "name" && l.op.name() == "publish" && l.has("declare"):
		return "routing_key"
	case !l.op.creates && ((key == "name" && l.op.places == "queue") || (key == "queue" && l.op.places == "name")):
		return l.op.places
	}
	return key
}

// createsByMistake reports whether our command would create or publish something with a name such as "name=orders".
func (l *line) createsByMistake() bool {
	if !l.op.creates || l.has("passive") || !l.keyFirst {
		return false
	}
	firstPlace := strings.Fields(l.op.places)[0]
	return slices.Contains(l.keys, firstPlace) || len(l.keys) > 1
}
