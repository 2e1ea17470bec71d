package command

import (
	"encoding/json"
	"errors"
	"flag"
	"slices"
	"strconv"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"
)

// checkValues rejects a flag whose value is missing, which happens when a shell variable is empty.
// The parser would otherwise use the next flag as the value. A value that looks like a flag must
// follow "=".
func checkValues(app *cli.App, args []string) error {
	command, n := findCommand(app, args)
	if command == nil || args[len(args)-1] == "--generate-bash-completion" {
		return nil
	}
	for i := n; i < len(args) && args[i] != "--"; i++ {
		if len(args[i]) < 2 || args[i][0] != '-' || !takesValue(command, args[i]) {
			continue
		}
		if i+1 == len(args) {
			return usage("%s needs a value", args[i])
		}
		next := args[i+1]
		if strings.HasPrefix(next, "--") || len(next) > 1 && next[0] == '-' && flagOf(command, next) != nil {
			return usage("%s needs a value, and is followed by %s; if that is the value, write %s=%s", args[i], next, args[i], next)
		}
		i++
	}
	return nil
}

// spacedBool looks for a boolean flag written as "--flag true" or "--flag false", where the value
// is parsed as an argument. It returns a hint such as "write --flag=true", or "" if it finds none.
func spacedBool(app *cli.App, args []string) string {
	command, n := findCommand(app, args)
	for i := n; command != nil && i+1 < len(args) && args[i] != "--"; i++ {
		_, is := flagOf(command, args[i]).(*cli.BoolFlag)
		if is && strings.HasPrefix(args[i], "-") && (args[i+1] == "true" || args[i+1] == "false") {
			return "write " + args[i] + "=" + args[i+1]
		}
	}
	return ""
}

// maxName is AMQP's maximum length of names and keys, in bytes.
const maxName = 255

// checkNames rejects arguments and keys that are too long for AMQP. It also rejects empty
// arguments, which often come from an unset variable. Only queue declare accepts an empty name: the
// broker then generates one.
func checkNames(c *cli.Context) error {
	for _, name := range append(c.Args().Slice(), c.String("routing-key")) {
		if len(name) > maxName {
			return usage("%.20q… has %d bytes: names and keys have at most %d", name, len(name), maxName)
		}
	}
	declares := strings.HasSuffix(c.Command.HelpName, "declare queue") || strings.HasSuffix(c.Command.HelpName, "queue declare")
	if slices.Contains(c.Args().Slice(), "") && !declares {
		return usage("a name is empty")
	}
	return nil
}

const blankCounts = "begins or ends with a blank, which counts"

// blanksAround returns a warning about the first name that begins or ends with white space, or ""
// if there is none. Such white space is invisible, but is part of the name.
func blanksAround(names ...string) string {
	for _, name := range names {
		if name != strings.TrimSpace(name) {
			return strconv.Quote(name) + " " + blankCounts
		}
	}
	return ""
}

// tellBlanksAround prints the warning of blanksAround for newly created objects.
func tellBlanksAround(c *cli.Context, names ...string) {
	if text := blanksAround(names...); text != "" {
		say(c, "%s", text)
	}
}

// flagOf returns the command's flag that arg names, or nil.
func flagOf(command *cli.Command, arg string) cli.Flag {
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
			return usage("%w", err)
		}
	}
	args := typedArgs(c)
	if parent := c.Lineage()[1]; parent.Command != nil {
		args = parent.Args().Slice()
	}
	var names []string
	for i := 1; i < len(args) && len(args[i]) > 1 && args[i][0] == '-' && args[i] != "--"; i++ {
		name, value, assigned := strings.Cut(strings.TrimPrefix(args[i][1:], "-"), "=")
		switch takes := takesValue(c.Command, args[i]); {
		case name == "", name[0] == '-', takes && i+1 == len(args):
			return usage("%w", parsing)
		case set.Lookup(name) == nil:
			return noFlag(c, name)
		case takes:
			i++
			value = args[i]
		case !assigned:
			value = "true"
		}
		if err := set.Set(name, value); err != nil {
			return usage("--%s %q: %w", name, value, wanted(c.Command, name, err))
		}
		names = append(names, name)
	}
	for _, f := range c.Command.Flags {
		if used := slices.DeleteFunc(f.Names(), func(name string) bool { return !slices.Contains(names, name) }); len(used) > 1 {
			return usage("%s and %s are two names of one flag: give one of them", dashed(used[1]), dashed(used[0]))
		}
	}
	return usage("%w", parsing)
}

// wanted returns an error that describes the values of a numeric or boolean flag. For other flags
// it returns said.
func wanted(command *cli.Command, name string, said error) error {
	switch flagOf(command, name).(type) {
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag:
		return errors.New("a whole number is wanted")
	case *cli.Float64Flag:
		return errors.New("a number is wanted")
	case *cli.BoolFlag:
		return errors.New("write true or false")
	}
	return said
}

// word returns a flag's value, trimmed and in lower case.
func word(c *cli.Context, flag string) string {
	return strings.ToLower(strings.TrimSpace(c.String(flag)))
}

// parseTable reads --header and --arg flags: name=text is a string, name:=JSON
// is a number, a boolean, null, an array or an object. Whole numbers become
// int64, which brokers compare with any width.
func parseTable(flag string, pairs []string) (amqp.Table, error) {
	if len(pairs) == 0 {
		return nil, nil
	}
	t := amqp.Table{}
	for _, pair := range pairs {
		name, value, ok := strings.Cut(pair, "=")
		if !ok || name == "" || name == ":" {
			return nil, usage("--%s %q: write name=text, or name:=JSON for numbers and the like", flag, pair)
		}
		name, isJSON := strings.CutSuffix(name, ":")
		if len(name) > maxName {
			return nil, usage("--%s: the name %.20q… has %d bytes: at most %d", flag, name, len(name), maxName)
		}
		if !isJSON {
			t[name] = value
			continue
		}
		d := json.NewDecoder(strings.NewReader(value))
		d.UseNumber()
		var v any
		if err := d.Decode(&v); err != nil || d.More() {
			return nil, usage("--%s %q: %q is not JSON; for text write %s=%s", flag, pair, value, name, value)
		}
		t[name] = fieldValue(v)
	}
	return t, nil
}

// fieldValue turns decoded JSON into AMQP field values.
func fieldValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // The decoder has checked that it is a number.
		return f
	case []any:
		for i := range v {
			v[i] = fieldValue(v[i])
		}
		return v
	case map[string]any:
		t := amqp.Table{}
		for k, x := range v {
			t[k] = fieldValue(x)
		}
		return t
	}
	return v
}
