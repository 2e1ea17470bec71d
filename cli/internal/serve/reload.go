package serve

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
)

// adjustable is a log handler whose level can change.
type adjustable struct {
	slog.Handler
	level *slog.LevelVar
}

// hangups returns a channel that receives SIGHUP, which a supervisor or an operator sends to reload
// the configuration. It returns nil if the process has a terminal: SIGHUP then means that the
// terminal is gone, and ends the broker.
func hangups() <-chan os.Signal {
	terminal, err := os.Open("/dev/tty")
	if err == nil {
		_ = terminal.Close()
		if !signal.Ignored(syscall.SIGHUP) { // Without nohup, SIGHUP means that the terminal has closed, and must end the broker.
			return nil
		}
	}
	received := make(chan os.Signal, 1)
	signal.Notify(received, syscall.SIGHUP)
	return received
}

// reloadable lists the flags that take effect without a restart.
var reloadable = []string{"log-level", "cluster-secret", "cluster-secret-file"}

// reload reads the configuration again, as a restart would. It applies the certificates, the
// cluster's secret and the log level to the running broker, and logs any other changed flags. If
// the configuration is invalid, reload only reads the certificates again from their current paths.
func reload(c *cli.Context, b *broker.Broker, running broker.Config, plugins *plugins) {
	logger := running.Logger
	again, config, err := readAgain(c)
	if err != nil {
		logger.Error("SIGHUP: the configuration is invalid; keeping the current one", "err", err)
		if err := b.ReloadCertificates(); err != nil {
			logger.Error("SIGHUP: a certificate can't be reloaded; keeping the current one", "err", err)
		}
		return
	}
	from, to := logger.Handler().(adjustable).level, config.Logger.Handler().(adjustable).level
	from.Set(to.Level())
	if err := b.Reload(config); err != nil {
		logger.Error("SIGHUP: a certificate or secret can't be reloaded; keeping the current one", "err", err)
	}
	isApplied := func(flag string) bool { return plugins.hasApplied(flag, fmt.Sprint(again.Value(flag))) }
	if waiting := slices.DeleteFunc(changedFlags(c, again), isApplied); len(waiting) > 0 {
		logger.Warn("SIGHUP: these changed flags take effect at the next start", "flags", waiting)
	}
	logger.Info("SIGHUP: certificates, secrets and the log level are up to date", "log level", logger.Handler().(adjustable).level.Level())
}

// readAgain reads the command line, the environment variables and the configuration file in the
// same way as the serve command.
func readAgain(c *cli.Context) (again *cli.Context, config broker.Config, err error) {
	command := Command()
	command.Action = func(c *cli.Context) (err error) {
		again = c
		config, _, err = serveConfig(c)
		return err
	}
	app := &cli.App{Commands: []*cli.Command{command}, ErrWriter: c.App.ErrWriter}
	err = cmdline.Run(context.WithoutCancel(c.Context), app, cmdline.TypedArgs(c))
	return again, config, err
}

// changedFlags returns the changed flags that need a restart to take effect.
func changedFlags(before, now *cli.Context) (names []string) {
	for _, f := range now.Command.Flags {
		name := f.Names()[0]
		if !slices.Contains(reloadable, name) && fmt.Sprint(before.Value(name)) != fmt.Sprint(now.Value(name)) {
			names = append(names, name)
		}
	}
	return names
}
