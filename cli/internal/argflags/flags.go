// Package argflags turns flags into the arguments of a queue or an exchange, or into the definition
// of a policy, and back. The catalogue says which values each flag takes and where it applies.
package argflags

import (
	"fmt"
	"maps"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/model/catalogue"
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
)

func (t Target) isPolicy() bool { return t == Policy || t == OperatorPolicy }

// keyOf returns the name that a setting has in the target, or "" if the target can't have it.
func (t Target) keyOf(a *catalogue.Argument) string {
	switch {
	case t == Policy, t == OperatorPolicy && a.OperatorPolicy:
		return a.PolicyKey
	case slices.Contains(a.Of, string(t)):
		return a.Name
	}
	return ""
}

// namedFlag is a flag that stands for one setting.
type namedFlag struct {
	name    string
	setting string // an argument's name, or the key of a setting that only policies have
	usage   string
	needs   string // another flag, without which the broker would ignore or refuse this argument
}

// namedFlags lists the flags in the order of the help.
var namedFlags = []namedFlag{
	{"type", "x-queue-type", "`TYPE`: classic or quorum; MirrorMQ mirrors both", ""},
	{"ttl", "x-message-ttl", "a message expires after it has waited for `TIME`", ""},
	{"dead-letter", "x-dead-letter-exchange", "send rejected, expired and dropped messages to `EXCHANGE`", ""},
	{"dead-letter-key", "x-dead-letter-routing-key", "give dead letters the routing key `KEY`", "dead-letter"},
	{"max-length", "x-max-length", "hold at most `N` ready messages", ""},
	{"max-length-bytes", "x-max-length-bytes", "hold at most `SIZE` of ready bodies, such as 500MiB", ""},
	{"overflow", "x-overflow", "when the queue is full, use `MODE`: drop-head (the default), reject-publish or reject-publish-dlx", ""},
	{"expires", "x-expires", "delete the queue after it has been unused for `TIME`", ""},
	{"max-priority", "x-max-priority", "deliver by priority, from 0 to `N`; for classic queues", ""},
	{"delivery-limit", "x-delivery-limit", "dead-letter a message after `N` redeliveries; for quorum queues", ""},
	{"consumer-timeout", "x-consumer-timeout", "cancel a consumer that holds a message for `TIME`", ""},
	{"single-active", "x-single-active-consumer", "deliver to only one consumer at a time", ""},
	{"group-header", "x-group-header", "keep the order of messages with the same value of `HEADER`", ""},
	{"ack-quorum", "x-ack-quorum", "confirm publishes at `QUORUM`: leader, a number, majority or all", ""},
	{"retry", "x-delayed-retry-type", "make requeued messages of this `KIND` wait: all, failed or returned", "retry-min"},
	{"retry-min", "x-delayed-retry-min", "the first retry waits for `TIME`", "retry"},
	{"retry-max", "x-delayed-retry-max", "each failure makes the wait longer, up to `TIME`", "retry"},
	{"retry-multiplier", "x-delayed-retry-multiplier", "each retry multiplies the wait by `N`", "retry"},
	{"alternate", "alternate-exchange", "send messages that match no binding to `EXCHANGE`", ""},
	{"hash-header", "hash-header", "x-consistent-hash: hash `HEADER`, not the routing key", ""},
	{"hash-property", "hash-property", "x-consistent-hash: hash `PROPERTY`: message_id, correlation_id or timestamp", ""},
	{"history-length", "x-recent-history-length", "x-recent-history: keep the latest `N` messages", ""},
	{"delayed-type", "x-delayed-type", "x-delayed-message: route as an exchange of `TYPE`", ""},
	{"deduplicate", "x-message-deduplication", "drop messages whose deduplication key is known", ""},
	{"cache-size", "x-cache-size", "remember the latest `N` keys", "deduplicate"},
	{"cache-ttl", "x-cache-ttl", "remember each key for `TIME`", "deduplicate"},
	{"deduplication-header", "x-deduplication-header", "read the key from `HEADER`", "deduplicate"},
	{"federation-upstream", "federation-upstream", "federate from the upstream `NAME`", ""},
	{"federation-upstream-set", "federation-upstream-set", "federate from the upstreams of the set `NAME`, such as all", ""},
}

// boundFlag is a flag of one target.
type boundFlag struct {
	namedFlag
	key    string // the name of the argument, or the policy's key
	values *catalogue.Argument
}

// flags returns the named flags that the target takes.
func (t Target) flags() (list []boundFlag) {
	all := catalogue.All()
	for _, f := range namedFlags {
		a := &all[slices.IndexFunc(all, func(a catalogue.Argument) bool { return a.Name == f.setting || a.PolicyKey == f.setting })]
		if key := t.keyOf(a); key != "" {
			list = append(list, boundFlag{f, key, a})
		}
	}
	return list
}

// Flags returns the target's named flags, and --arg for all other settings.
func (t Target) Flags() (flags []cli.Flag) {
	for _, f := range t.flags() {
		switch f.values.Kind {
		case catalogue.Milliseconds:
			flags = append(flags, &cli.DurationFlag{Name: f.name, Usage: f.usage})
		case catalogue.Count:
			flags = append(flags, &cli.Int64Flag{Name: f.name, Usage: f.usage})
		case catalogue.Boolean:
			flags = append(flags, &cli.BoolFlag{Name: f.name, Usage: f.usage})
		default:
			flags = append(flags, &cli.StringFlag{Name: f.name, Usage: f.usage})
		}
	}
	return append(flags, &cli.StringSliceFlag{Name: "arg", Usage: "another setting: `NAME=TEXT` or NAME:=JSON, repeatable"})
}

// Read returns the settings from --arg and from the named flags, which win. It warns of each --arg
// that MirrorMQ does not know, but keeps it: the broker may be RabbitMQ with a plugin.
func (t Target) Read(c *cli.Context) (amqp.Table, error) {
	given, err := ParseTable("arg", c.StringSlice("arg"))
	if err != nil {
		return nil, err
	}
	table := amqp.Table{}
	maps.Copy(table, given)
	offered := t
	if t == OperatorPolicy { // One command sets both kinds of policies.
		offered = Policy
	}
	flags := slices.DeleteFunc(offered.flags(), func(f boundFlag) bool { return !c.IsSet(f.name) })
	for _, f := range flags {
		if t.keyOf(f.values) == "" {
			return nil, exit.Errorf(exit.Usage, "set it in a policy without --operator", "an operator policy can't have --%s", f.name)
		}
		if table[f.key], err = f.read(c); err != nil {
			return nil, err
		}
	}
	for _, f := range flags {
		if t.lacks(table, f.needs) {
			return nil, exit.Usagef("--%s needs --%s", f.name, f.needs)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if warning := t.warningOf(key); warning != "" {
			ui.Say(c, "warning: %s", warning)
		}
	}
	return table, nil
}

// lacks reports whether the table lacks the setting of a flag that another flag needs. A policy lacks
// nothing, because the queue's own arguments may complete it.
func (t Target) lacks(table amqp.Table, flag string) bool {
	return !t.isPolicy() && slices.ContainsFunc(t.flags(), func(f boundFlag) bool { return f.name == flag && table[f.key] == nil })
}

// read returns the flag's value, in the unit and type that the broker expects.
func (f *boundFlag) read(c *cli.Context) (any, error) {
	switch f.values.Kind {
	case catalogue.Milliseconds:
		d := c.Duration(f.name)
		if d != 0 && d < time.Millisecond {
			return nil, exit.Usagef("--%s %v: must be at least 1ms", f.name, d)
		}
		return d.Milliseconds(), f.checkRange(d.Milliseconds())
	case catalogue.Bytes:
		n, err := bytesize.Parse(c.String(f.name))
		if err != nil {
			return nil, exit.Usagef("--%s: %w", f.name, err)
		}
		return n, nil
	case catalogue.Count:
		return c.Int64(f.name), f.checkRange(c.Int64(f.name))
	case catalogue.Boolean:
		return c.Bool(f.name), nil
	}
	return c.String(f.name), f.checkText(c.String(f.name))
}

func (f *boundFlag) checkRange(n int64) error {
	least, most := f.values.Min, f.values.Max
	if f.name == "consumer-timeout" {
		least = 1 // The argument takes 0 for no limit, but "0s" would read as the shortest limit.
	}
	switch {
	case n < least && least >= 0: // If -1 means no limit, so does every negative number.
		return exit.Usagef("--%s %s: must be at least %s", f.name, f.format(n), f.format(least))
	case most != nil && n > *most:
		return exit.Usagef("--%s %s: must be at most %s", f.name, f.format(n), f.format(*most))
	}
	return nil
}

func (f *boundFlag) checkText(text string) error {
	switch {
	case len(text) > MaxName:
		return exit.Usagef("--%s: %.20q… has %d bytes, but at most %d are allowed", f.name, text, len(text), MaxName)
	case f.values.Kind == catalogue.Choice && f.name != "type" && f.name != "delayed-type": // RabbitMQ has more types.
		return cmdline.OneOf(f.name, text, f.values.Choices...)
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
	if n == 0 && f.values.Kind == catalogue.Milliseconds {
		return "0s"
	}
	for _, u := range units[f.values.Kind] {
		if n != 0 && n%u.factor == 0 {
			return fmt.Sprint(n/u.factor, u.suffix)
		}
	}
	return fmt.Sprint(n)
}

// Choices returns the values that shell completion offers for a flag, or nil.
func Choices(flag string) []string {
	for _, f := range slices.Concat(Queue.flags(), Exchange.flags()) {
		if f.name == flag {
			return f.values.Choices
		}
	}
	return nil
}
