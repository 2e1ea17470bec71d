// Package cmdline parses a command line with urfave/cli. It lets flags follow arguments, refuses
// what a command would ignore, and explains mistakes.
package cmdline

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// Run gives the application the settings that all commands share, and executes a command line. A
// wrong command line yields an error with a hint.
func Run(ctx context.Context, app *cli.App, args []string) error {
	app.HideVersion, app.HideHelpCommand, app.EnableBashCompletion = true, true, true
	app.DisableSliceFlagSeparator = true // --header 'a=1,2' is one header.
	app.ExitErrHandler = func(*cli.Context, error) {}
	app.OnUsageError, app.Action = usageError, groupAction
	app.Metadata = map[string]any{givenArgs: args}
	applyDefaults(app.Commands)
	err := checkValues(app, args)
	if err == nil {
		err = app.RunContext(ctx, permute(app, args))
	}
	if err == nil {
		return nil
	}
	f := exit.Classify(err)
	if f.Code == exit.Usage {
		f.Hint = cmp.Or(spacedBool(app, args), f.Hint, "see mirrormq "+commandPath(app, args)+"--help")
	}
	return f
}

// givenArgs is the key of the command line in the app's Metadata.
const givenArgs = "args"

// TypedArgs returns the whole command line, in the order in which the user wrote it.
func TypedArgs(c *cli.Context) []string { return c.App.Metadata[givenArgs].([]string) }

// applyDefaults applies the settings that all commands share.
func applyDefaults(commands []*cli.Command) {
	for _, c := range commands {
		c.OnUsageError, c.Before = usageError, refuseIgnored
		// `publish help` publishes to the queue "help".
		c.HideHelpCommand = true
		for i, f := range c.Flags {
			if d, is := f.(*cli.DurationFlag); is {
				c.Flags[i] = timeFlag{d}
			}
		}
		if len(c.Subcommands) > 0 && c.Action == nil {
			c.Action = groupAction
		}
		applyDefaults(c.Subcommands)
	}
}

// groupAction is the action of a command that only has subcommands. It returns an error that suggests
// a subcommand.
func groupAction(c *cli.Context) error { return noCommand(c, c.Args().First()) }

// permute puts the command's flags before its arguments. urfave/cli requires that order, but users
// also write flags last. Arguments after "--" are left alone.
func permute(app *cli.App, args []string) []string {
	if len(args) == 0 || args[len(args)-1] == "--generate-bash-completion" {
		return args
	}
	command, n := FindCommand(app, args)
	if command == nil {
		return args
	}
	var flags, positional []string
	rest := args[n:]
	for i := 0; i < len(rest); i++ {
		arg := rest[i]
		if arg == "--" {
			positional = append(positional, rest[i+1:]...)
			break
		}
		if len(arg) < 2 || arg[0] != '-' {
			positional = append(positional, arg)
			continue
		}
		flags = append(flags, oneForm(command, arg))
		if TakesValue(command, arg) && i+1 < len(rest) {
			i++
			flags = append(flags, rest[i])
		}
	}
	out := append(slices.Clone(args[:n]), flags...)
	if len(positional) > 0 {
		out = append(append(out, "--"), positional...)
	}
	return out
}

// oneForm replaces an alias of a repeatable flag with its main name, because urfave/cli refuses a
// mix such as "-H a=1 --header b=2".
func oneForm(command *cli.Command, arg string) string {
	repeated, is := FlagOf(command, arg).(*cli.StringSliceFlag)
	if !is {
		return arg
	}
	if _, value, has := strings.Cut(arg, "="); has {
		return "--" + repeated.Name + "=" + value
	}
	return "--" + repeated.Name
}

// FindCommand returns the innermost command that appears in args, and the index of its first
// argument. It returns nil if there is no such command, or if the command only has subcommands.
func FindCommand(app *cli.App, args []string) (*cli.Command, int) {
	at := Root(app)
	for i := 1; i < len(args) && at != nil; i++ {
		if at = at.Command(args[i]); at != nil && len(at.Subcommands) == 0 {
			return at, i + 1
		}
	}
	return nil, 0
}

// Root returns a command whose subcommands are the application's commands.
func Root(app *cli.App) *cli.Command {
	return &cli.Command{Usage: app.Usage, Description: app.Description, Subcommands: app.Commands}
}

// commandPath returns the command names in args, each followed by a space, for use in a hint.
func commandPath(app *cli.App, args []string) string {
	path, at := "", Root(app)
	for _, arg := range args[min(1, len(args)):] {
		if at = at.Command(arg); at == nil {
			break
		}
		path += at.Name + " "
	}
	return path
}

// TakesValue reports whether arg is one of the command's flags and takes the next argument as its value.
func TakesValue(command *cli.Command, arg string) bool {
	_, isBool := FlagOf(command, arg).(*cli.BoolFlag)
	return FlagOf(command, arg) != nil && !isBool && !strings.Contains(arg, "=")
}

// Positional returns the command's arguments. It fails unless there is exactly one argument for each
// of the given names.
func Positional(c *cli.Context, names ...string) ([]string, error) {
	args := c.Args().Slice()
	if len(args) < len(names) {
		return nil, exit.Errorf(exit.Usage, "write "+c.Command.HelpName+" "+c.Command.ArgsUsage+"; see mirrormq "+strings.TrimPrefix(c.Command.HelpName, "mirrormq ")+" --help",
			"%s needs %s", c.Command.HelpName, strings.Join(names[len(args):], " and "))
	}
	if len(args) == len(names)+1 && len(names) > 0 && args[0] == "queue" { // For example: mirrormq purge queue orders
		return nil, exit.Usagef("unexpected argument %q; did you mean %s %s?%s", args[1], c.Command.HelpName, ui.ShellWord(args[1]), flagsReminder(c))
	}
	if len(args) > len(names) {
		return nil, exit.Usagef("unexpected argument %q", args[len(names)])
	}
	return args, nil
}

// flagsReminder follows a suggested command, which lacks the user's flags. Without --url or --vhost it would act on
// another object. The suggestion can't repeat the flags, because they may hold a password.
func flagsReminder(c *cli.Context) string {
	if slices.ContainsFunc(TypedArgs(c), func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		return " Give it your flags again."
	}
	return ""
}

// WithArgument returns the action of a command that takes exactly one argument. The parameter `what`
// names the argument in the error that reports it as missing.
func WithArgument(what string, do func(c *cli.Context, argument string) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		args, err := Positional(c, what)
		if err != nil {
			return err
		}
		return do(c, args[0])
	}
}

// OneOf checks that a flag has one of the allowed values.
func OneOf(flag, value string, allowed ...string) error {
	if slices.Contains(allowed, value) {
		return nil
	}
	return exit.Usagef("--%s %q: use %s", flag, value, strings.Join(allowed, ", "))
}
