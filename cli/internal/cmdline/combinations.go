package cmdline

import (
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// This file keeps commands from ignoring a part of their command line. refuseIgnored runs before every command. A
// command calls Excludes, Needs and NotEmpty for what only it can know.

// typedFlag is a flag on the command line.
type typedFlag struct {
	cli.Flag
	value string
}

func (f typedFlag) name() string { return f.Names()[0] }

// typedFlags returns the command's flags, in the order of the command line.
// REQUIRES: the parser has accepted them.
func typedFlags(c *cli.Context) (flags []typedFlag) {
	args := ownArgs(c)
	for i := 1; i < len(args) && len(args[i]) > 1 && args[i][0] == '-' && args[i] != "--"; i++ {
		f := typedFlag{Flag: FlagOf(c.Command, args[i]), value: "true"}
		if _, value, isAssigned := strings.Cut(args[i], "="); isAssigned {
			f.value = value
		} else if TakesValue(c.Command, args[i]) {
			i++
			f.value = args[i]
		}
		flags = append(flags, f)
	}
	return flags
}

// ownArgs returns the command line from the command's name on, with the flags first.
func ownArgs(c *cli.Context) []string {
	if parent := c.Lineage()[1]; parent.Command != nil {
		return parent.Args().Slice()
	}
	return TypedArgs(c)
}

// IsTyped reports whether a flag is on the command line, and not only in the environment or in a file.
func IsTyped(c *cli.Context, name string) bool {
	return slices.ContainsFunc(typedFlags(c), func(f typedFlag) bool { return f.name() == name })
}

// isGiven is like IsTyped, but a switch counts only if it changes its default. So --json=false is not given.
func isGiven(c *cli.Context, name string) bool {
	if f, isSwitch := FlagOf(c.Command, name).(*cli.BoolFlag); isSwitch && len(f.EnvVars) == 0 && c.Bool(name) == f.Value {
		return false
	}
	return IsTyped(c, name)
}

// refuseIgnored returns an error for the parts of a command line that the parser would drop without a word.
func refuseIgnored(c *cli.Context) error {
	flags := typedFlags(c)
	for i, f := range flags {
		differs := func(earlier typedFlag) bool { return earlier.name() == f.name() && !earlier.hasValueOf(f) }
		if !isRepeatable(f.Flag) && slices.ContainsFunc(flags[:i], differs) { // The error shows no value, which may be a secret.
			return exit.Usagef("%s is given twice, with different values: give it once", dashed(f.name()))
		}
	}
	switch first := c.Args().First(); {
	case len(flags) > 0 && c.Command.Command(first) != nil:
		return exit.Usagef("%s must come after the command: %s %s %[1]s …", dashed(flags[0].name()), c.Command.HelpName, first)
	case c.NArg() > 0 && c.Command.ArgsUsage == "" && len(c.Command.Subcommands) == 0:
		return exit.Usagef("unexpected argument %q: %s takes only flags", first, c.Command.HelpName)
	}
	return nil
}

func (f typedFlag) hasValueOf(other typedFlag) bool {
	if _, isSwitch := f.Flag.(*cli.BoolFlag); !isSwitch {
		return f.value == other.value
	}
	own, _ := strconv.ParseBool(f.value) // The parser has accepted both.
	others, _ := strconv.ParseBool(other.value)
	return own == others
}

func isRepeatable(f cli.Flag) bool {
	list, is := f.(cli.DocGenerationSliceFlag)
	return is && list.IsSliceFlag()
}

// Excludes returns a usage error if the command line has a flag together with one of the others.
func Excludes(c *cli.Context, flag string, others ...string) error {
	for _, other := range others {
		if isGiven(c, flag) && isGiven(c, other) {
			return exit.Usagef("--%s can't be combined with --%s", flag, other)
		}
	}
	return nil
}

// Needs returns a usage error if the command line has a flag without another one.
func Needs(c *cli.Context, flag, other string) error {
	return OnlyIf(c, isGiven(c, other), "--"+other, flag)
}

// OnlyIf returns a usage error if the command line has one of the flags although a condition doesn't hold. The
// argument needed describes the condition, such as "--fsync interval".
func OnlyIf(c *cli.Context, holds bool, needed string, flags ...string) error {
	for _, flag := range flags {
		if !holds && isGiven(c, flag) {
			return exit.Usagef("--%s needs %s", flag, needed)
		}
	}
	return nil
}

// NotEmpty returns a usage error if one of the flags is empty. It is for flags that narrow a command: a script's
// unset variable must not select everything.
func NotEmpty(c *cli.Context, flags ...string) error {
	for _, flag := range flags {
		if IsTyped(c, flag) && c.String(flag) == "" {
			return exit.Usagef("--%s is empty", flag)
		}
	}
	return nil
}
