package cmdline

import (
	"errors"
	"flag"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// checkValues rejects a flag whose value is missing, which happens when a shell variable is empty.
// The parser would otherwise use the next flag as the value. To pass a value that looks like a flag,
// the user must write --flag=value.
func checkValues(app *cli.App, args []string) error {
	command, n := FindCommand(app, args)
	if command == nil || args[len(args)-1] == "--generate-bash-completion" {
		return nil
	}
	for i := n; i < len(args) && args[i] != "--"; i++ {
		if len(args[i]) < 2 || args[i][0] != '-' || !TakesValue(command, args[i]) {
			continue
		}
		if i+1 == len(args) {
			return exit.Usagef("%s needs a value", args[i])
		}
		next := args[i+1]
		if strings.HasPrefix(next, "--") || (len(next) > 1 && next[0] == '-' && FlagOf(command, next) != nil) {
			return exit.Usagef("%s needs a value, and is followed by %s; if that is the value, write %s=%s", args[i], next, args[i], next)
		}
		i++
	}
	return nil
}

// spacedBool looks for a boolean flag written as "--flag true" or "--flag false". The parser treats
// such a value as a positional argument. spacedBool returns a hint such as "write --flag=true", or ""
// if there is no such flag.
func spacedBool(app *cli.App, args []string) string {
	command, n := FindCommand(app, args)
	for i := n; command != nil && i+1 < len(args) && args[i] != "--"; i++ {
		_, is := FlagOf(command, args[i]).(*cli.BoolFlag)
		if is && strings.HasPrefix(args[i], "-") && (args[i+1] == "true" || args[i+1] == "false") {
			return "write " + args[i] + "=" + args[i+1]
		}
	}
	return ""
}

// FlagOf returns the command's flag that matches arg, or nil.
func FlagOf(command *cli.Command, arg string) cli.Flag {
	name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
	if at := slices.IndexFunc(command.Flags, func(f cli.Flag) bool { return slices.Contains(f.Names(), name) }); at >= 0 {
		return command.Flags[at]
	}
	return nil
}

// usageError explains why the flag parser has refused a command's arguments. The parser's errors
// are plain text, so usageError sets the flags again, one at a time, to find the one at fault.
func usageError(c *cli.Context, parsing error, _ bool) error {
	set := flag.NewFlagSet("", flag.ContinueOnError)
	for _, f := range c.Command.Flags {
		if err := f.Apply(set); err != nil { // An environment variable is wrong.
			return exit.Usagef("%w", err)
		}
	}
	args := ownArgs(c)
	var names []string
	for i := 1; i < len(args) && len(args[i]) > 1 && args[i][0] == '-' && args[i] != "--"; i++ {
		name, value, assigned := strings.Cut(strings.TrimPrefix(args[i][1:], "-"), "=")
		switch takes := TakesValue(c.Command, args[i]); {
		case name == "", name[0] == '-', takes && i+1 == len(args):
			return exit.Usagef("%w", parsing)
		case set.Lookup(name) == nil:
			return noFlag(c, name)
		case takes:
			i++
			value = args[i]
		case !assigned:
			value = "true"
		}
		if err := set.Set(name, value); err != nil {
			return exit.Usagef("--%s %q: %w", name, value, ValueError(c.Command, name, err))
		}
		names = append(names, name)
	}
	for _, f := range c.Command.Flags {
		if used := slices.DeleteFunc(f.Names(), func(name string) bool { return !slices.Contains(names, name) }); len(used) > 1 {
			return exit.Usagef("%s and %s are two names of one flag: give one of them", dashed(used[1]), dashed(used[0]))
		}
	}
	return exit.Usagef("%w", parsing)
}

// ValueError returns an error that describes the valid values of a numeric or boolean flag. For
// other flags it returns the given error.
func ValueError(command *cli.Command, name string, said error) error {
	switch FlagOf(command, name).(type) {
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag:
		return errors.New("expected a whole number")
	case *cli.Float64Flag:
		return errors.New("expected a number")
	case *cli.BoolFlag:
		return errors.New("write true or false")
	}
	return said
}

// Keyword returns a flag's value, trimmed and in lower case.
func Keyword(c *cli.Context, flag string) string {
	return strings.ToLower(strings.TrimSpace(c.String(flag)))
}
