package cmdline

import (
	"cmp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// otherVerbs maps the verbs of other programs to our subcommands.
var otherVerbs = map[string][]string{
	"create": {"declare", "add"}, "new": {"declare", "add"}, "make": {"declare", "add"}, "add": {"declare"}, "declare": {"add"},
	"remove": {"delete"}, "rm": {"delete"}, "drop": {"delete"}, "del": {"delete"}, "ls": {"list"}, "show": {"list"}, "get": {"list"},
	"passwd": {"password"}, "grant": {"permit"}, "revoke": {"forbid"}, "clear": {"purge"}, "empty": {"purge"},
}

// meant guesses the intended command line when the user has swapped words, or has used a plural or
// another program's verb. It takes the arguments before the first flag, and returns "" if it has no
// guess.
func meant(app *cli.App, words []string) string {
	for i, word := range words[:min(len(words), 3)] {
		noun := app.Command(strings.TrimSuffix(strings.Replace(word, "policies", "policy", 1), "s"))
		if noun == nil || noun.Hidden || len(noun.Subcommands) == 0 {
			continue
		}
		others := slices.Delete(slices.Clone(words), i, i+1)
		for j, word := range others[:min(len(others), 2)] {
			if verb := verbOf(noun, word); verb != "" {
				return commandLine(noun.Name, verb, slices.Delete(others, j, j+1))
			}
		}
		if len(others) == 0 && word != noun.Name {
			return commandLine(noun.Name, verbOf(noun, "list"), nil)
		}
	}
	return ""
}

// verbOf returns the name of the subcommand that corresponds to the typed word, or "".
func verbOf(noun *cli.Command, word string) string {
	for _, verb := range append([]string{word}, otherVerbs[word]...) {
		if slices.ContainsFunc(noun.Subcommands, func(c *cli.Command) bool { return c.Name == verb }) {
			return verb
		}
	}
	return ""
}

func commandLine(noun, verb string, rest []string) string {
	return strings.TrimSpace("mirrormq " + noun + " " + verb + " " + ui.ShellLine(rest))
}

// noCommand returns the error for an unknown command.
func noCommand(c *cli.Context, given string) error {
	words := TypedArgs(c)[1:]
	if flag := slices.IndexFunc(words, func(word string) bool { return strings.HasPrefix(word, "-") }); flag >= 0 {
		words = words[:flag]
	}
	if line := meant(c.App, words); line != "" {
		return exit.Usagef("no command %q; did you mean %s?%s", given, line, flagsReminder(c))
	}
	var names []string
	for _, command := range c.Command.VisibleCommands() {
		names = append(names, command.Names()...)
	}
	if near := Nearest(given, names); near != "" {
		return exit.Usagef("no command %q; did you mean %q?", given, near)
	}
	return exit.Usagef("no command %q", given)
}

// noFlag returns the error for an unknown flag.
func noFlag(c *cli.Context, name string) error {
	given := dashed(name)
	flags := c.Command.Flags
	var names []string
	for _, f := range flags {
		names = append(names, f.Names()...)
	}
	if near := cmp.Or(Nearest(name, names), shortened(name, names)); near != "" {
		return exit.Usagef("no such flag: %s; did you mean %s?", given, dashed(near))
	}
	if slices.ContainsFunc(c.App.Commands, func(command *cli.Command) bool { return FlagOf(command, name) != nil }) && len(flags) <= 1 {
		return exit.Usagef("%s must come after the command: mirrormq COMMAND %s …", given, given)
	}
	return exit.Usagef("no such flag: %s", given)
}

// shortened returns the longest name that has only words of the given name, or "". For example,
// "dead-letter-key" is a short form of RabbitMQ's "dead-letter-routing-key".
func shortened(given string, names []string) (best string) {
	words := strings.Split(given, "-")
	foreign := func(word string) bool { return !slices.Contains(words, word) }
	for _, name := range names {
		if len(name) > max(1, len(best)) && !slices.ContainsFunc(strings.Split(name, "-"), foreign) {
			best = name
		}
	}
	return best
}

// dashed returns a flag's name with its leading dashes.
func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

// Nearest returns the name that is most similar to the given string, or "" if no name is close.
func Nearest(given string, names []string) string {
	best, least := "", 3
	for _, name := range names {
		if d := distance(given, name); d < least && d < len(name) {
			best, least = name, d
		}
	}
	return best
}

// distance is Levenshtein's edit distance.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			diagonal = row[j+1]
			row[j+1] = min(cost, row[j]+1, diagonal+1)
		}
	}
	return row[len(b)]
}
