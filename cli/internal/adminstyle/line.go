// Package adminstyle recognises a command line in the style of rabbitmqadmin, such as "declare queue
// name=orders", and points to "mirrormq rabbitmqadmin", which runs such lines. That tool knows neither
// our flags nor our variables, so a line that depends on them points to our own command instead.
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
		return l.answer(app, true)
	}
	err := run()
	if err == nil {
		return nil
	}
	if code := exit.Classify(err).Code; code == exit.Usage || code == exit.NotFound && l.keyFirst {
		return l.answer(app, false)
	}
	return err
}

// line is a command line that names an operation of rabbitmqadmin.
type line struct {
	op       *operation
	flags    []flag
	fields   map[string]string // the values of the operation's keys
	named    []string          // the words that have one of these keys
	unknown  []string          // the keys of the other words with "="
	columns  []string          // the arguments of "list" and "show"
	keyFirst bool              // the first argument is one of the named words
	complete bool              // the operation's first key is among the named words
}

// flag is a flag on the command line.
type flag struct {
	shown  []string // the words as they were typed, but without rabbitmqadmin's password
	option string   // the key of rabbitmqadmin's option, or "" for a flag of mirrormq
}

// parse returns nil if the line is not in rabbitmqadmin's style. The typed command may be nil.
func parse(typed *cli.Command, args []string) *line {
	if slices.Contains(args, "--") {
		return nil
	}
	l := &line{fields: map[string]string{}}
	var words []string
	for len(args) > 0 {
		if len(args[0]) < 2 || args[0][0] != '-' {
			words, args = append(words, args[0]), args[1:]
			continue
		}
		f, length := parseFlag(typed, args)
		l.flags, args = append(l.flags, f), args[length:]
	}
	if l.op, words = findOperation(words); l.op == nil || !l.read(words) {
		return nil
	}
	return l
}

// parseFlag reads the flag at the start of args, and returns its number of words too. The typed command may be nil.
func parseFlag(typed *cli.Command, args []string) (f flag, length int) {
	name, value, joined := strings.Cut(args[0], "=")
	takesValue := slices.Contains([]string{"--url", "--api", "--timeout", "--connect-timeout"}, name)
	i := slices.IndexFunc(rabbitmqadmin.Options, func(o rabbitmqadmin.Option) bool {
		return o.Short != "" && strings.HasPrefix(name, o.Short) || len(name) > 3 && strings.HasPrefix(o.Long, name)
	})
	if typed != nil && cmdline.FlagOf(typed, name) != nil {
		takesValue = cmdline.TakesValue(typed, name)
	} else if i >= 0 {
		f.option, takesValue = rabbitmqadmin.Options[i].Key, rabbitmqadmin.Options[i].Sets == ""
		if args[0][1] != '-' && len(args[0]) > 2 { // The value follows the letter, as in -Vtest.
			value, joined = args[0][2:], true
		}
	}
	length = 1
	if takesValue && !joined && len(args) > 1 {
		length, value = 2, args[1]
	}
	if name == "-u" && strings.Contains(value, ":") { // The flag is our --url, not rabbitmqadmin's user.
		f.option = ""
	}
	f.shown = args[:length]
	if f.option == "password" {
		f.shown = []string{"-p", "PASSWORD"}
	}
	return f, length
}

// has reports whether the line has one of these flags of mirrormq.
func (l *line) has(names ...string) bool {
	return slices.ContainsFunc(l.flags, func(f flag) bool {
		name, _, _ := strings.Cut(strings.TrimLeft(f.shown[0], "-"), "=")
		return f.option == "" && slices.Contains(names, name)
	})
}

// read sorts the arguments into fields, and reports whether they are in rabbitmqadmin's style.
func (l *line) read(words []string) bool {
	places := strings.Fields(l.op.places)
	if l.op.places == "" {
		l.columns = words
		return true
	}
	var plain []string
	for i, word := range words {
		key, value, paired := strings.Cut(word, "=")
		switch key = l.usualKey(key); {
		case paired && l.op.takes(key):
			l.fields[key], l.named, l.keyFirst = value, append(l.named, word), l.keyFirst || i == 0
		case paired && len(words) > len(places):
			l.unknown = append(l.unknown, key)
		default:
			plain = append(plain, word)
		}
	}
	_, l.complete = l.fields[places[0]]
	for _, key := range places {
		if _, given := l.fields[key]; !given && len(plain) > 0 {
			l.fields[key], plain = plain[0], plain[1:]
		}
	}
	if l.op.name() == "publish" && (!l.keyFirst || l.has("exchange", "e", "routing-key", "k")) {
		return false // A body may look like anything.
	}
	return len(plain) == 0 && (len(l.named) > 0 || places[0] == "file")
}

// usualKey accepts "name" and "queue" for each other, where that can't refuse a valid line, and where
// publish would declare the queue.
func (l *line) usualKey(key string) string {
	switch {
	case key == "name" && l.op.name() == "publish" && l.has("declare"):
		return "routing_key"
	case !l.op.creates && (key == "name" && l.op.places == "queue" || key == "queue" && l.op.places == "name"):
		return l.op.places
	}
	return key
}

func (l *line) createsByMistake() bool {
	return l.op.creates && !l.has("passive") && l.keyFirst && (l.complete || len(l.named) > 1)
}
