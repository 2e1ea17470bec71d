package serve

import (
	"log/slog"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
)

const startupLinesFlag = "rabbitmq-startup-lines"

// printStartupLines prints the lines of RabbitMQ's log for which Testcontainers' modules wait. They go to standard
// output, because the module for Rust reads nothing else. The log level doesn't apply, because a missing line ends in a
// timeout that explains nothing.
func printStartupLines(c *cli.Context, b *broker.Broker) {
	if !c.Bool(startupLinesFlag) {
		return
	}
	out := slog.New(logHandler(c, c.App.Writer, slog.LevelInfo))
	if at := b.AMQPAddr(); at != nil {
		out.Info("started TCP listener on " + at.String())
	}
	if at := b.AMQPSAddr(); at != nil {
		out.Info("started TLS (SSL) listener on " + at.String())
	}
	out.Info("Server startup complete")
}
