// Package argflags turns flags into the arguments of a queue or an exchange, or into the definition
// of a policy, and back. The catalogue names the flags, and says which values each takes and where it applies.
package argflags

import (
	"fmt"
	"maps"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

// Target is the kind of object that gets the settings.
type Target string

// These are the targets.
const (
	Queue          Target = catalogue.Queue
	Exchange       Target = catalogue.Exchange
	Policy         Target = "policy"
	OperatorPolicy Target = "operator policy"
	Override       Target = "override"
)

// isPolicy reports whether the target has the keys of a policy.
func (t Target) isPolicy() bool { return t == Policy || t == OperatorPolicy || t == Override }

// keyOf returns the name that a setting has in the target, or "" if the target can't have it.
func (t Target) keyOf(a *catalogue.Argument) string {
	switch {
	case t == Policy, t == OperatorPolicy && a.OperatorPolicy, t == Override && a.Override:
		return a.PolicyKey
	case slices.Contains(a.Of, string(t)):
		return a.Name
	}
	return ""
}

// boundFlag is the flag of a setting, for one target.
type boundFlag struct {
	*catalogue.Argument
	key string // the name of the argument, or the policy's key
}

// flags returns the named flags that the target takes.
func (t Target) flags() (list []boundFlag) {
	for _, a := range catalogue.WithFlags() {
		if key := t.keyOf(a); key != "" {
			list = append(list, boundFlag{a, key})
		}
	}
	return list
}

// Flags returns the target's named flags, and --arg for all other settings.
func (t Target) Flags() (flags []cli.Flag) {
	for _, f := range t.flags() {
		switch f.Kind {
		case catalogue.Milliseconds:
			flags = append(flags, &cli.DurationFlag{Name: f.Flag, Usage: f.Usage})
		case catalogue.Count:
			flags = append(flags, &cli.Int64Flag{Name: f.Flag, Usage: f.Usage})
		case catalogue.Boolean:
			flags = append(flags, &cli.BoolFlag{Name: f.Flag, Usage: f.Usage})
		default:
			flags = append(flags, &cli.StringFlag{Name: f.Flag, Usage: f.Usage})
		}
	}
	return append(flags, &cli.StringSliceFlag{Name: "arg", Usage: "another setting: `NAME=TEXT` or NAME:=JSON, repeatable"})
}

// Read returns the settings from --arg and from the named flags. It warns of each --arg
// that MirrorMQ does not know, but keeps it: the broker may be RabbitMQ with a plugin.
func (t Target) Read(c *cli.Context) (amqp091.Table, error) {
	given, err := ParseTable("arg", c.StringSlice("arg"))
	if err != nil {
		return nil, err
	}
	table := amqp091.Table{}
	maps.Copy(table, given)
	offered := t
	if t == OperatorPolicy { // One command sets both kinds of policies.
		offered = Policy
	}
	flags := slices.DeleteFunc(offered.flags(), func(f boundFlag) bool { return !c.IsSet(f.Flag) })
	for _, f := range flags {
		if t.keyOf(f.Argument) == "" {
			return nil, exit.Errorf(exit.Usage, "set it in a policy without --operator", "an operator policy can't have --%s", f.Flag)
		}
		if table[f.key], err = f.read(c); err != nil {
			return nil, err
		}
		if other, isGiven := given[f.key]; isGiven && fmt.Sprint(other) != fmt.Sprint(table[f.key]) {
			return nil, exit.Usagef("--%s and --arg %s set the same thing to different values: give one of them", f.Flag, f.key)
		}
	}
	for _, f := range flags {
		if f.Needs != "" && table[f.Needs] == nil && !t.isPolicy() { // The queue's own arguments may complete a policy.
			return nil, exit.Usagef("--%s needs --%s", f.Flag, catalogue.Named(f.Needs).Flag)
		}
		if t == Queue && slices.Equal(f.Types, []string{"stream"}) && table["x-queue-type"] != "stream" { // A queue would ignore it.
			return nil, exit.Usagef("--%s needs --type stream", f.Flag)
		}
		if t == Exchange && len(f.Types) > 0 && c.String("type") != f.Types[0] {
			return nil, exit.Usagef("--%s needs --type %s", f.Flag, f.Types[0])
		}
	}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if warning := t.warningOf(key); warning != "" {
			ui.Say(c, "warning: %s", warning)
		}
	}
	return table, nil
}

// read returns the flag's value, in the unit and type that the broker expects.
func (f *boundFlag) read(c *cli.Context) (any, error) {
	switch f.Kind {
	case catalogue.Milliseconds:
		d := c.Duration(f.Flag)
		if d != 0 && d < time.Millisecond {
			return nil, exit.Usagef("--%s %v: must be at least 1ms", f.Flag, d)
		}
		return d.Milliseconds(), f.checkRange(d.Milliseconds())
	case catalogue.Bytes:
		n, err := bytesize.Parse(c.String(f.Flag))
		if err != nil {
			return nil, exit.Usagef("--%s: %w", f.Flag, err)
		}
		return n, nil
	case catalogue.Count:
		return c.Int64(f.Flag), f.checkRange(c.Int64(f.Flag))
	case catalogue.Boolean:
		return c.Bool(f.Flag), nil
	}
	return c.String(f.Flag), f.checkText(c.String(f.Flag))
}

func (f *boundFlag) checkRange(n int64) error {
	least, most := f.Min, f.Max
	if f.Flag == "consumer-timeout" {
		least = 1 // The argument takes 0 for no limit, but "0s" would read as the shortest limit.
	}
	switch {
	case n < least && least >= 0: // If -1 means no limit, so does every negative number.
		return exit.Usagef("--%s %s: must be at least %s", f.Flag, f.format(n), f.format(least))
	case most != nil && n > *most:
		return exit.Usagef("--%s %s: must be at most %s", f.Flag, f.format(n), f.format(*most))
	}
	return nil
}

func (f *boundFlag) checkText(text string) error {
	switch {
	case len(text) > MaxName:
		return exit.Usagef("--%s: %.20q… has %d bytes, but at most %d are allowed", f.Flag, text, len(text), MaxName)
	case f.Kind == catalogue.Choice && f.Flag != "type" && f.Flag != "delayed-type": // RabbitMQ has more types.
		return cmdline.OneOf(f.Flag, text, f.Choices...)
	case f.Has(catalogue.Age):
		if _, is := fieldvalue.ParseAge(text); !is {
			return exit.Usagef("--%s %q: want a positive number and one of the units Y, M, D, h, m and s, such as 7D", f.Flag, text)
		}
	}
	return nil
}

// unit is a suffix of a number, with its factor.
type unit struct {
	suffix string
	factor int64
}

// units lists the units of each kind of number, largest first.
var units = map[catalogue.Kind][]unit{
	catalogue.Milliseconds: {{"d", 86_400_000}, {"h", 3_600_000}, {"m", 60_000}, {"s", 1000}, {"ms", 1}},
	catalogue.Bytes:        {{"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}},
}

// format writes a number as the flag takes it, in the largest unit that loses nothing.
func (f *boundFlag) format(n int64) string {
	if n == 0 && f.Kind == catalogue.Milliseconds {
		return "0s"
	}
	for _, u := range units[f.Kind] {
		if n != 0 && n%u.factor == 0 {
			return fmt.Sprint(n/u.factor, u.suffix)
		}
	}
	return fmt.Sprint(n)
}

// Choices returns the values that shell completion offers for a flag, or nil.
func Choices(flag string) []string {
	for _, a := range catalogue.WithFlags() {
		if a.Flag == flag && len(a.Choices) > 0 {
			return a.Choices
		}
	}
	return nil
}
