package command

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/adminstyle"
	"github.com/mirrormq/mirrormq/cli/internal/admintool"
	"github.com/mirrormq/mirrormq/cli/internal/amqpcommands"
	"github.com/mirrormq/mirrormq/cli/internal/apicommands"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/diagnose"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/help"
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
	args = translateAliases(args)
	err := execute(ctx, newApp(commandsFor(args), stdin, stdout, stderr), args)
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

// execute prints the help that a command line asks for, or else runs the command.
func execute(ctx context.Context, app *cli.App, args []string) error {
	if topic, asked := help.Asked(app, args); asked {
		return topic.Print(app.Writer, layouts[topic.Path])
	}
	return adminstyle.Guard(app, args, func() error { return cmdline.Run(ctx, app, args) })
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

func newApp(commands []*cli.Command, stdin io.Reader, stdout, stderr io.Writer) *cli.App {
	return &cli.App{
		Name:    "mirrormq",
		Usage:   "a replicated message queue broker that RabbitMQ's clients can use",
		Version: broker.BuildVersion,
		Description: `Start a broker, then talk to it from another terminal:
   mirrormq serve --data ./data
   mirrormq publish --declare hello 'first message'
   mirrormq consume hello

Or start three brokers that mirror one another:
   mirrormq cluster --data ./cluster`,
		Commands:  diagnose.Wrap(commands),
		Reader:    stdin,
		Writer:    stdout,
		ErrWriter: stderr,
	}
}

// commandsFor returns the commands that a command line can reach. A broker would keep the flags of all
// other commands for as long as it runs, and they take 250 KiB.
func commandsFor(args []string) []*cli.Command {
	if len(args) > 1 && args[1] == "serve" {
		return []*cli.Command{serve.Command()}
	}
	return commands()
}

// commands returns all commands in the order of the help: in groups, with the most used first.
func commands() []*cli.Command {
	return slices.Concat(
		category("Run brokers", serve.Command(), serve.ClusterCommand()),
		category("Messages", amqpcommands.PublishCommand(), amqpcommands.ConsumeCommand(), amqpcommands.GetCommand(), amqpcommands.PeekCommand(),
			amqpcommands.PurgeCommand(), apicommands.RetryCommand(), apicommands.DelayedCommand(), apicommands.TraceCommand()),
		category("Queues and routing",
			queueCommand(), apicommands.StreamCommand(), exchangeCommand(), amqpcommands.BindCommand(), amqpcommands.UnbindCommand(),
			apicommands.BindingCommand(), apicommands.ShovelCommand()),
		category("Look at a broker",
			apicommands.StatusCommand(), apicommands.EventsCommand(),
			apicommands.QueuesCommand(), apicommands.ConsumerCommand(), apicommands.ConnectionCommand(), apicommands.ChannelCommand(), apicommands.LeaderCommand(),
			apicommands.BugReportCommand(broker.BuildVersion)),
		category("Administration", apicommands.UserCommand(), apicommands.LoginCommand(), apicommands.VhostCommand(), apicommands.PolicyCommand(), apicommands.MQTTSessionCommand(),
			apicommands.RetainedCommand(),
			apicommands.DefinitionsCommand(), apicommands.BackupCommand(), apicommands.RestoreCommand()),
		category("Change or repair a cluster",
			apicommands.DrainCommand(), apicommands.RemoveCommand(), apicommands.ReplaceCommand(), apicommands.SetCommand(), apicommands.MoveCommand(), apicommands.TransferCommand(),
			apicommands.UpgradeCommand(), serve.RecoverCommand(apicommands.RecoverGroups)),
		category("Disaster recovery", apicommands.StandbyCommand(), apicommands.PromoteCommand(), serve.SalvageCommand()),
		category("Move from RabbitMQ", apicommands.MigrateCommand(), serve.TranslateCommand()),
		category("Tools", versionCommand(), completionCommand(), benchCommand(), serve.LogCommand()),
	)
}

// category puts commands under one title of the help.
func category(title string, commands ...*cli.Command) []*cli.Command {
	for _, c := range commands {
		c.Category = title
	}
	return commands
}

// queueCommand groups all operations on queues, as the commands "exchange" and "user" do for their
// objects.
func queueCommand() *cli.Command {
	list := apicommands.QueuesCommand()
	list.Name = "list"
	return &cli.Command{Name: "queue", Usage: "manage queues: declare, show, set, pause, purge, delete", Subcommands: []*cli.Command{
		amqpcommands.DeclareQueueCommand(), list, apicommands.QueueShowCommand(),
		apicommands.QueueSetCommand(), apicommands.QueuePauseCommand(), apicommands.QueueResumeCommand(),
		amqpcommands.PurgeCommand(), amqpcommands.DeleteQueueCommand(),
	}}
}

func exchangeCommand() *cli.Command {
	return &cli.Command{Name: "exchange", Usage: "manage exchanges: declare, list, delete", Subcommands: []*cli.Command{
		amqpcommands.DeclareExchangeCommand(), apicommands.ExchangeListCommand(), amqpcommands.DeleteExchangeCommand(),
	}}
}
