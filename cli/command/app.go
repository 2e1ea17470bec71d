package command

import (
	"context"
	"fmt"
	"io"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/admintool"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/manage"
	"github.com/mirrormq/mirrormq/cli/internal/messages"
	"github.com/mirrormq/mirrormq/cli/internal/rabbitmqctl"
	"github.com/mirrormq/mirrormq/cli/internal/redact"
	"github.com/mirrormq/mirrormq/cli/internal/serve"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// Run executes one command line and returns its exit code. Cancelling ctx stops the command
// cleanly.
func Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	if name, rest := rabbitmqctl.Invoked(args); name != "" {
		return rabbitmqctl.Run(ctx, name, rest, stdin, stdout, stderr)
	}
	if rest, is := admintool.Invoked(args); is {
		return admintool.Run(ctx, rest, stdin, stdout, stderr)
	}
	err := cmdline.Run(ctx, newApp(stdin, stdout, stderr), translateAliases(args))
	if err == nil {
		return exit.OK
	}
	f := exit.Classify(err)
	if f.Err == exit.ErrSilent {
		return f.Code
	}
	said := redact.URIs(f.Error())
	if f.Code == exit.Usage {
		said = ui.AsTyped(said)
	}
	stderr = ui.Escaping(stderr) // Errors and hints may quote a broker's response, so escape them.
	_, _ = fmt.Fprintf(stderr, "mirrormq: %s\n", said)
	if f.Hint != "" {
		_, _ = fmt.Fprintf(stderr, "hint: %s\n", ui.AsTyped(f.Hint))
	}
	return f.Code
}

// translateAliases translates forms that users know from other programs: --version, -v and help [COMMAND].
func translateAliases(args []string) []string {
	if len(args) < 2 {
		return args
	}
	switch args[1] {
	case "--version", "-version", "-v":
		return append([]string{args[0], "version"}, args[2:]...)
	case "help":
		return append(append([]string{args[0]}, args[2:]...), "--help")
	}
	return args
}

func hidden(c *cli.Command) *cli.Command {
	c.Hidden = true
	return c
}

func newApp(stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	return &cli.App{
		Name:    "mirrormq",
		Usage:   "a replicated message queue broker that RabbitMQ's clients can use",
		Version: broker.BuildVersion,
		Description: ui.AsTyped("Start a broker, then talk to it:\n\n"+
			"   mirrormq serve --data ./data\n"+
			"   mirrormq publish --declare hello 'first message'\n"+
			"   mirrormq consume hello\n\n"+
			"Or three brokers that mirror one another: mirrormq cluster --data ./cluster\n\n") + exit.Help,
		Commands: []*cli.Command{
			serve.Command(), serve.ClusterCommand(),
			messages.PublishCommand(), messages.ConsumeCommand(), messages.GetCommand(),
			queueCommand(), exchangeCommand(), manage.BindingCommand(), messages.BindCommand(), messages.UnbindCommand(), messages.PurgeCommand(),
			manage.ConnectionCommand(), manage.ChannelCommand(), manage.ConsumerCommand(),
			manage.UserCommand(), manage.VhostCommand(), manage.ShovelCommand(),
			manage.StatusCommand(), manage.QueuesCommand(), manage.LeaderCommand(), manage.TransferCommand(), manage.ReplaceCommand(),
			manage.DrainCommand(), manage.RemoveCommand(), manage.SetCommand(), manage.MoveCommand(), serve.RecoverCommand(), manage.RetryCommand(),
			manage.BackupCommand(), manage.RestoreCommand(), manage.DefinitionsCommand(), manage.MigrateCommand(), serve.TranslateCommand(),
			serve.LogCommand(), benchCommand(),
			completionCommand(), versionCommand(),
			hidden(messages.DeclareCommand()), hidden(messages.DeleteCommand()), // These are older names of commands.
		},
		Reader:    stdin,
		Writer:    stdout,
		ErrWriter: stderr,
	}
}

// queueCommand groups all operations on queues, as the commands "exchange" and "user" do for their
// objects. `declare queue` and `delete queue` are older names for two of these operations.
func queueCommand() *cli.Command {
	list := manage.QueuesCommand()
	list.Name = "list"
	return &cli.Command{Name: "queue", Usage: "manage queues: declare, list, purge, delete", Subcommands: []*cli.Command{
		named(messages.DeclareCommand(), "queue", "declare"), list, messages.PurgeCommand(), named(messages.DeleteCommand(), "queue", "delete"),
	}}
}

func exchangeCommand() *cli.Command {
	return &cli.Command{Name: "exchange", Usage: "manage exchanges: declare, list, delete", Subcommands: []*cli.Command{
		named(messages.DeclareCommand(), "exchange", "declare"), manage.ExchangeListCommand(), named(messages.DeleteCommand(), "exchange", "delete"),
	}}
}

// named finds a subcommand in a group of commands, renames the subcommand and returns it.
func named(group *cli.Command, subcommand, name string) *cli.Command {
	for _, c := range group.Subcommands {
		if c.Name == subcommand {
			c.Name = name
			return c
		}
	}
	panic("no subcommand " + subcommand)
}
