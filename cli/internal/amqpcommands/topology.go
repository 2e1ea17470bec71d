package amqpcommands

import (
	"fmt"
	"math"
	"slices"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/argflags"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/consent"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

func argFlag(of string) cli.Flag {
	return &cli.StringSliceFlag{Name: "arg", Usage: of + " argument `NAME=TEXT`, NAME:=JSON or NAME:=JSON:TYPE, repeatable"}
}

// declareFlags returns all flags of a command that declares a queue or an exchange.
func declareFlags(of argflags.Target, own ...cli.Flag) []cli.Flag {
	return amqpFlags(slices.Concat(own, of.Flags(), []cli.Flag{jsonFlag()})...)
}

// DeclareQueueCommand returns the command "queue declare".
func DeclareQueueCommand() *cli.Command {
	return &cli.Command{
		Name: "declare", Usage: "create a queue, or check that it has these properties", ArgsUsage: "NAME",
		Description: `Examples:
   mirrormq queue declare orders
   mirrormq queue declare orders --ttl 1m --dead-letter dlx --max-length 10000
   mirrormq queue declare orders --type quorum --ack-quorum all
   mirrormq queue declare mails --retry all --retry-min 10s --retry-max 5m
   mirrormq queue declare payments --deduplicate --cache-ttl 1h
   mirrormq queue declare recent --max-length-bytes 1GiB --expires 7d
   mirrormq queue declare orders --passive        (only check that it exists)`,
		Flags: declareFlags(argflags.Queue,
			&cli.BoolFlag{Name: "transient", Usage: "not durable: lost when the broker stops"},
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete the queue when its last consumer leaves"},
			&cli.BoolFlag{Name: "passive", Usage: "don't create the queue; exit with code 4 if it is missing"},
		),
		Action: cmdline.WithArgument("a queue's name", declareQueue),
	}
}

// DeclareExchangeCommand returns the command "exchange declare".
func DeclareExchangeCommand() *cli.Command {
	return &cli.Command{
		Name: "declare", Usage: "create an exchange, or check that it has these properties", ArgsUsage: "NAME",
		Description: `Examples:
   mirrormq exchange declare logs --type topic
   mirrormq exchange declare shards --type x-consistent-hash --hash-header customer
   mirrormq exchange declare orders --type direct --alternate unrouted`,
		Flags: declareFlags(argflags.Exchange,
			&cli.StringFlag{Name: "type", Value: "direct", Usage: "`TYPE`: direct, fanout, topic, headers, x-consistent-hash, x-modulus-hash, x-random, x-local-random, x-recent-history, x-delayed-message, x-message-deduplication"},
			&cli.BoolFlag{Name: "transient", Usage: "not durable: lost when the broker stops"},
			&cli.BoolFlag{Name: "auto-delete", Usage: "delete the exchange when its last binding is removed"},
			&cli.BoolFlag{Name: "internal", Usage: "the exchange gets messages only through bindings, not from publishers"},
			&cli.BoolFlag{Name: "passive", Usage: "don't create the exchange; exit with code 4 if it is missing"},
		),
		Action: cmdline.WithArgument("an exchange's name", declareExchange),
	}
}

// readSettings returns the arguments of a declaration. A passive one compares nothing, so it takes no settings.
func readSettings(c *cli.Context, of argflags.Target) (amqp091.Table, error) {
	settings := []string{"type", "transient", "auto-delete", "internal"}
	for _, flag := range of.Flags() {
		settings = append(settings, flag.Names()[0])
	}
	if err := cmdline.Excludes(c, "passive", settings...); err != nil {
		return nil, err
	}
	return of.Read(c)
}

func declareQueue(c *cli.Context, name string) error {
	table, err := readSettings(c, argflags.Queue)
	if err != nil {
		return err
	}
	return withSession(c, func(s *session) error {
		declare := s.QueueDeclare
		if c.Bool("passive") {
			declare = s.QueueDeclarePassive
		}
		q, err := declare(name, !c.Bool("transient"), c.Bool("auto-delete"), false, false, table)
		if err != nil {
			return withChangeHint(err, s.vhost, name, table)
		}
		if name == "" && !c.Bool("json") { // Print the name that the broker generated.
			_, err := fmt.Fprintln(ui.Escaping(c.App.Writer), q.Name)
			return err
		}
		ui.WarnOfBlanks(c, name)
		tellAckQuorum(c, s.vhost, q.Name)
		return ui.Report(c, queueResult{q.Name, s.vhost, q.Messages, q.Consumers},
			"queue %q: %s, %s", q.Name, ui.Plural(q.Messages, "message"), ui.Plural(q.Consumers, "consumer"))
	})
}

func declareExchange(c *cli.Context, name string) error {
	table, err := readSettings(c, argflags.Exchange)
	if err != nil {
		return err
	}
	return withSession(c, func(s *session) error {
		declare := s.ExchangeDeclare
		if c.Bool("passive") {
			declare = s.ExchangeDeclarePassive
		}
		kind := c.String("type")
		if err := declare(name, kind, !c.Bool("transient"), c.Bool("auto-delete"), c.Bool("internal"), false, table); err != nil {
			return err
		}
		ui.WarnOfBlanks(c, name)
		return ui.Report(c, exchangeResult{name, s.vhost, kind}, "exchange %q (%s)", name, kind)
	})
}

func bindFlags() []cli.Flag {
	return amqpFlags(
		&cli.StringFlag{Name: "routing-key", Aliases: []string{"k"}, Usage: "bind with the routing `KEY`, or with a pattern for a topic exchange"},
		&cli.BoolFlag{Name: "to-exchange", Usage: "the destination is an exchange"},
		argFlag("binding"), jsonFlag(),
	)
}

// BindCommand returns the command "bind".
func BindCommand() *cli.Command {
	return &cli.Command{
		Name: "bind", Usage: "route messages from an exchange to a queue or another exchange", ArgsUsage: "EXCHANGE DESTINATION",
		Description: `Examples:
   mirrormq bind logs errors --routing-key '*.error'
   mirrormq bind amq.headers big --arg x-match=all --arg size:=5
   mirrormq bind logs archive --to-exchange --routing-key '#'`,
		Flags: bindFlags(),
		Action: func(c *cli.Context) error {
			return bind(c, "bound to", (*amqp091.Channel).ExchangeBind, (*amqp091.Channel).QueueBind)
		},
	}
}

// UnbindCommand returns the command "unbind".
func UnbindCommand() *cli.Command {
	return &cli.Command{
		Name: "unbind", Usage: "remove a binding", ArgsUsage: "EXCHANGE DESTINATION",
		Description: `The routing key and arguments must match the binding. The command also succeeds if
the binding does not exist.

Examples:
   mirrormq unbind logs errors --routing-key '*.error'`,
		Flags: append(bindFlags(), consent.YesFlag()),
		Action: func(c *cli.Context) error {
			return bind(c, unbound, (*amqp091.Channel).ExchangeUnbind,
				func(ch *amqp091.Channel, queue, key, exchange string, _ bool, t amqp091.Table) error {
					return ch.QueueUnbind(queue, key, exchange, t)
				})
		},
	}
}

const unbound = "unbound from"

type bindFunc func(ch *amqp091.Channel, destination, key, source string, noWait bool, t amqp091.Table) error

func bind(c *cli.Context, verb string, exchange, queue bindFunc) error {
	args, err := cmdline.Positional(c, "an exchange", "a queue (or, with --to-exchange, an exchange)")
	if err != nil {
		return err
	}
	table, err := argflags.ParseTable("arg", c.StringSlice("arg"))
	if err != nil {
		return err
	}
	call, kind := queue, "queue"
	if c.Bool("to-exchange") {
		call, kind = exchange, "exchange"
	}
	return withSession(c, func(s *session) error {
		change := func() error { return call(s.Channel, args[1], c.String("routing-key"), args[0], false, table) }
		var err error
		if verb != unbound {
			err = change()
		} else if err = confirmUnbinding(c, s.vhost, args[0], kind, args[1]); err == nil {
			err = unbindTelling(c, s, args[0], change)
		}
		if err != nil {
			return err
		}
		arguments, types := amqpjson.API.AppendValue(nil, table), amqpjson.API.AppendTypes(nil, table)
		ui.WarnOfBlanks(c, c.String("routing-key"))
		return ui.Report(c, bindingResult{args[0], s.vhost, args[1], kind, c.String("routing-key"), arguments, types},
			"%s %q %s exchange %q, routing key %q", kind, args[1], verb, args[0], c.String("routing-key"))
	})
}

// PurgeCommand returns the command "purge".
func PurgeCommand() *cli.Command {
	return &cli.Command{
		Name: "purge", Usage: "drop all messages that wait in a queue", ArgsUsage: "QUEUE",
		Description: `Messages that were delivered and not yet acknowledged stay. Delayed messages are dropped.

Examples:
   mirrormq purge orders`,
		Flags: amqpFlags(consent.YesFlag(), jsonFlag()),
		Action: cmdline.WithArgument("a queue", func(c *cli.Context, name string) error {
			return withSession(c, func(s *session) error {
				if err := confirmPurge(c, s, name); err != nil {
					return err
				}
				n, err := s.QueuePurge(name, false)
				if err != nil {
					return withListHint(err)
				}
				return ui.Report(c, dropResult{name, s.vhost, n}, "%s dropped from queue %q", ui.Plural(n, "message"), name)
			})
		}),
	}
}

// deleteFlags returns the flags of both deletions, with the given ones before --json.
func deleteFlags(more ...cli.Flag) []cli.Flag {
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "if-unused", Usage: "only if nothing uses it"},
		&cli.BoolFlag{Name: "if-exists", Usage: "succeed even if it does not exist"},
		consent.YesFlag(),
	}
	flags = append(flags, more...)
	return amqpFlags(append(flags, jsonFlag())...)
}

// DeleteQueueCommand returns the command "queue delete".
func DeleteQueueCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a queue and its messages", ArgsUsage: "NAME",
		Description: `Examples:
   mirrormq queue delete orders --if-empty --if-unused`,
		Flags:  deleteFlags(&cli.BoolFlag{Name: "if-empty", Usage: "only if it has no ready, unacked or delayed message"}),
		Action: cmdline.WithArgument("a queue's name", deleteQueue),
	}
}

// DeleteExchangeCommand returns the command "exchange delete".
func DeleteExchangeCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete an exchange and its bindings", ArgsUsage: "NAME",
		Description: `Examples:
   mirrormq exchange delete logs`,
		Flags:  deleteFlags(),
		Action: cmdline.WithArgument("an exchange's name", deleteExchange),
	}
}

// exists runs a passive declare before a delete. AMQP's delete succeeds for a missing object,
// but a user who mistypes a name should get an error. The declare uses a separate channel, because
// an error closes the channel.
func exists(s *session, passive func(*amqp091.Channel) error) error {
	ch, err := s.conn.Channel()
	if err != nil {
		return err
	}
	if err := passive(ch); err != nil {
		return err
	}
	return ch.Close()
}

func inspectQueue(s *session, name string) (q amqp091.Queue, err error) {
	err = exists(s, func(ch *amqp091.Channel) (err error) {
		q, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	})
	return q, err
}

func inspectExchange(s *session, name string) error {
	return exists(s, func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclarePassive(name, "direct", false, false, false, false, nil)
	})
}

func deleteQueue(c *cli.Context, name string) error {
	return withSession(c, func(s *session) error {
		q, err := inspectQueue(s, name)
		if gone, err := missing(c, err, dropResult{name, s.vhost, 0}); gone || err != nil {
			return err
		}
		if err := confirmQueueDeletion(c, s, q); err != nil {
			return err
		}
		before := &apitypes.Queue{}
		if !c.Bool("if-empty") { // AMQP's answer leaves out the unacked messages, and the dead letters that wait.
			before = diagnose.Queue(c, s.vhost, name)
		}
		n, err := s.QueueDelete(name, c.Bool("if-unused"), c.Bool("if-empty"), false)
		if err != nil {
			return err
		}
		result, dropped := deleteResult{dropResult: dropResult{name, s.vhost, n}}, ui.Plural(n, "message")
		if before == nil {
			dropped += ", not counting any unacked messages or dead letters"
		} else if before.Unacked > 0 {
			result.Unacked, dropped = before.Unacked, dropped+" and "+diagnose.Unacked(before)
		}
		return ui.Report(c, result, "queue %q deleted, with %s", name, dropped)
	})
}

func deleteExchange(c *cli.Context, name string) error {
	return withSession(c, func(s *session) error {
		if gone, err := missing(c, inspectExchange(s, name), nameResult{name, s.vhost}); gone || err != nil {
			return err
		}
		held := heldBy(s, name)
		if err := confirmExchangeDeletion(c, s, name, held); err != nil {
			return err
		}
		if err := s.ExchangeDelete(name, c.Bool("if-unused"), false); err != nil {
			return err
		}
		if held > 0 {
			return ui.Report(c, dropResult{name, s.vhost, held}, "exchange %q deleted, with %s", name, ui.Plural(held, "delayed message"))
		}
		return ui.Report(c, nameResult{name, s.vhost}, "exchange %q deleted", name)
	})
}

// heldBy returns the number of delayed messages that an exchange holds, or 0 if the broker doesn't tell.
func heldBy(s *session, exchange string) int {
	name := "amq.delayed." + exchange
	if len(name) > math.MaxUint8 {
		return 0
	}
	q, _ := inspectQueue(s, name) // Most exchanges have no such queue.
	return q.Messages
}

// missing handles the error of the passive declare before a delete. If the object is missing
// and --if-exists is set, it prints that there is nothing to delete and returns true.
func missing(c *cli.Context, err error, result any) (bool, error) {
	if err == nil {
		return false, nil
	}
	if exit.Classify(err).Code != exit.NotFound || !c.Bool("if-exists") {
		return false, withListHint(err)
	}
	return true, ui.Report(c, result, "nothing to delete: %v", exit.Classify(err))
}

// withListHint replaces the hint of a not-found error. The usual advice to declare the object makes no
// sense for purge and delete.
func withListHint(err error) error {
	f := exit.Classify(err)
	reply := exit.ReplyOf(err)
	if f.Code == exit.NotFound && ui.BlanksAround(reply.Name) == "" {
		f.Hint = "see mirrormq queue list"
		if reply.Kind == client.KindNoExchange {
			f.Hint = "see mirrormq exchange list"
		}
	}
	return f
}
