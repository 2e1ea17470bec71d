package serve

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/memory"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/log"
)

// Command returns the command "serve".
func Command() *cli.Command {
	return &cli.Command{
		Name:  "serve",
		Usage: "run a broker",
		Description: `By default the broker listens on loopback only, and the user guest (password guest)
may log in only from this machine. Create other users with mirrormq user add. Ctrl-C
stops the broker cleanly.

Flags are also keys in the file of --config, and environment variables: --log-level
is the key log-level, and the variable MIRRORMQ_LOG_LEVEL.

Examples:
   mirrormq serve --data ./data
   mirrormq serve --amqp 0.0.0.0:5672 --http 0.0.0.0:15672
   mirrormq serve --config /etc/mirrormq/mirrormq.yaml --check
   mirrormq serve --config /etc/mirrormq/mirrormq.yaml`,
		Flags:  serveFlags(),
		Action: serve,
	}
}

// serve runs a broker until a signal arrives or the broker fails.
func serve(c *cli.Context) error {
	config, file, err := serveConfig(c)
	if err != nil {
		return err
	}
	if c.Bool("check") {
		return file.origins.locate(checkServing(c, config, file.left))
	}
	logLeft(config.Logger, file.left)
	// Keep running even if the process that reads the broker's log output exits.
	signal.Ignore(syscall.SIGPIPE)
	received := hangups()
	stopProfiler, err := startProfiler(c.String("pprof"), config.Logger)
	if err != nil {
		return err
	}
	defer stopProfiler()
	if other := brokerBelow(config.Data); other != "" {
		config.Logger.Warn("the data directory belongs to a cluster on this machine, and this broker doesn't have that cluster's messages; to start the cluster, run mirrormq cluster", "data", config.Data, "has", other)
	}
	following, stopFollowing := context.WithCancel(c.Context)
	defer stopFollowing()
	freed := memory.NewFreed()
	config.OnFreed = freed.Add
	go memory.Follow(following, config.Logger, freed)
	systemd := &supervisor{logger: config.Logger}
	defer systemd.release()
	systemd.tell(statusStarting)
	for {
		err := serveOnce(c, config, file.plugins, received, systemd)
		if staysUp(config, err) {
			return stayRemoved(c.Context, config, systemd)
		}
		if !errors.Is(err, broker.ErrNewcomer) {
			return file.origins.locate(err)
		}
		if why, is := errors.AsType[broker.NewRole](err); is {
			config.Logger.Warn("starting again in another role", "why", string(why))
		} else {
			config.Logger.Warn("starting again as a new member of the cluster")
		}
		systemd.watched(newcomer{})
		config = file.plugins.forRestart(config)
	}
}

// serveOnce runs a broker until a signal arrives or the broker fails.
func serveOnce(c *cli.Context, config broker.Config, plugins *plugins, hangups <-chan os.Signal, systemd *supervisor) error {
	config.OnCutOff = func(b *broker.Broker) { systemd.ready(c.Context, b) }
	wanted, stop := context.WithCancel(c.Context)
	defer stop()
	config.OnStopRequest, config.SetLogLevel = stop, config.Logger.Handler().(adjustable).level.Set
	config.ReadPlugins = plugins.reader(config)
	b, err := broker.Start(wanted, config)
	switch {
	case errors.Is(err, broker.ErrNewcomer):
		return err
	case err != nil && exit.Terminated(c.Context):
		return nil
	case err != nil && c.Context.Err() != nil:
		return context.Canceled
	case err != nil && wanted.Err() != nil:
		return nil
	case errors.Is(err, broker.ErrRemoved) && !staysUp(config, err): // A supervisor must not restart it, as below.
		ui.Say(c, "%v; %s", err, rejoinHint)
		return nil
	case err != nil:
		return startError(err)
	}
	if ui.IsTerminal(c.App.ErrWriter) {
		ui.Say(c, "ready; try in another terminal: mirrormq publish --declare hello 'first message'")
	}
	printStartupLines(c, b)
	systemd.ready(c.Context, b)

	var failed error
	for running := true; running; {
		select {
		case <-hangups:
			systemd.reloading()
			reload(c, b, config, plugins)
			systemd.ready(c.Context, b)
		case <-wanted.Done():
			running = false
		case failed = <-b.Failed():
			running = false
		}
	}
	goesOn := errors.Is(failed, broker.ErrNewcomer) || staysUp(config, failed)
	if !goesOn { // If the process goes on, don't send STOPPING: systemd would expect the process to exit.
		systemd.stopping(c.Duration("stop-timeout"))
	}
	stopping, cancel := context.WithTimeout(context.WithoutCancel(c.Context), c.Duration("stop-timeout"))
	defer cancel()
	err = b.Stop(stopping)
	switch {
	case goesOn:
		return failed
	case errors.Is(failed, broker.ErrRemoved): // The operator removed the broker. Exit with success, so that a supervisor doesn't restart it.
		ui.Say(c, "%s is no longer a member of its cluster, and has stopped; its data directory can be deleted", c.String("name"))
		return nil
	case errors.Is(failed, broker.ErrLost):
		return startError(failed)
	case damageHint(failed) != "":
		return exit.Errorf(exit.Damaged, damageHint(failed), "the broker failed: %w", failed)
	case failed != nil:
		return exit.Errorf(exit.Failure, cmp.Or(diskHint(failed), "nothing that was confirmed is lost; fix the cause and start the broker again"), "the broker failed: %w", failed)
	case errors.Is(err, context.DeadlineExceeded):
		return exit.Errorf(exit.Timeout, "nothing that was confirmed is lost; the next start replays the log", "the broker did not stop within %v", c.Duration("stop-timeout"))
	}
	return err
}

// startError adds an exit code and a hint to an error from starting the broker.
func startError(err error) error {
	code, hint := startAdvice(err)
	return &exit.Error{Code: code, Err: err, Hint: hint}
}

const rejoinHint = "the other brokers have this broker's messages. Empty the data directory, and run mirrormq serve --join; add --standby if it was a standby"

func startAdvice(err error) (code int, hint string) {
	switch {
	case errors.Is(err, broker.ErrRemoved):
		return exit.Usage, rejoinHint
	case errors.As(err, new(broker.Superseded)):
		return exit.Refused, "if it has had clients, save those messages with mirrormq salvage --data DIR FILE. " +
			"Then empty the data directory, and run mirrormq serve --standby --join. An unrelated cluster needs another secret"
	case errors.Is(err, broker.ErrAbandoned):
		return exit.Refused, "start it with an empty --data directory, and it rejoins by itself. The old one may have the only copy of " +
			`confirmed messages: see "A broker or its cluster has lost entries" under "Troubleshooting" in the manual`
	case errors.Is(err, broker.ErrLost):
		return exit.Refused, "to join the others: mirrormq serve --join, with an empty data directory; add --standby if they are at another site"
	case errors.Is(err, broker.ErrDefinitions):
		return exit.Usage, "nothing in the file was applied"
	case errors.Is(err, log.ErrLocked):
		return exit.Failure, "another broker uses this --data directory; stop that broker, or choose another directory"
	case damageHint(err) != "":
		return exit.Damaged, damageHint(err)
	case errors.Is(err, syscall.EADDRINUSE):
		return exit.Failure, listenerOf(err) + " listens there; stop it, or choose another --amqp, --http or --backbone, " +
			"or whichever listener the error names"
	case errors.Is(err, syscall.EROFS):
		return exit.Failure, "--data is read-only for the broker. Under systemd, ProtectSystem causes that: add the directory to " +
			"ReadWritePaths= with systemctl edit mirrormq. In a container, mount a volume there. Otherwise check the disk (see dmesg)"
	case errors.Is(err, os.ErrPermission):
		return exit.Failure, "the user that runs the broker must own its --data directory, and may need rights for ports below 1024"
	}
	// Set the exit code here, because exit.Classify would report a listener's error as a lost connection.
	return exit.Failure, diskHint(err)
}

// damageHint returns the remedy if the broker or its cluster has lost data, or "" for other errors.
func damageHint(err error) string {
	switch {
	case errors.Is(err, broker.ErrNoReplay): // It comes with log.ErrDamaged.
		return "empty no directory: stop all brokers, and copy their directories. mirrormq recover --data DIR --dry-run shows how much each has. " +
			`Run mirrormq recover --data DIR on the most complete one: see "The log is damaged" under "Troubleshooting" in the manual`
	case errors.Is(err, log.ErrDamaged):
		return "see mirrormq log verify; " + damagedHint
	case errors.Is(err, broker.ErrStreamsMissing):
		return "mount the volume that has them, or put them back. If they are gone for good, create the empty file " + broker.LostStreamsFile +
			" in the --data directory, and start again: the streams then lack the messages that neither the log nor another broker has"
	case errors.Is(err, broker.ErrDefinitionsLost):
		return "keep clients away, create the empty file " + broker.LostDefinitionsFile + " in the --data directory, and start again. " +
			"Then check the users and their permissions. All sound messages are kept"
	case errors.Is(err, broker.ErrLostEntries):
		return "--data is an old copy, or its disk has lost writes: start the broker with an empty --data directory and refill it with mirrormq replace"
	case errors.Is(err, broker.ErrDiverged):
		return "keep this --data directory, which may have the only copy of confirmed messages. Save them with mirrormq recover, backup and restore, " +
			`as "A broker or its cluster has lost entries" under "Troubleshooting" in the manual says. Only then empty the directory, and refill it with mirrormq replace`
	}
	return ""
}

// diskHint returns the hint for a full or failing disk, or "" for other errors.
func diskHint(err error) string {
	switch {
	case errors.Is(err, files.ErrDisplaced):
		return "put the broker's own data back at --data before you start it again; in a cluster, you can instead refill it with mirrormq replace"
	case files.IsFull(err):
		return roomHint(err) + ", and start the broker again; nothing that was confirmed is lost"
	case errors.Is(err, syscall.EIO), errors.Is(err, syscall.EROFS):
		return "the disk of --data can't be read or written (see dmesg): start the broker again when the disk works"
	}
	return ""
}

// roomHint says which file system is full, and whether it lacks bytes or inodes.
func roomHint(err error) string {
	const fewInodes = 16
	folder := "--data"
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		folder = filepath.Dir(failed.Path)
		if volume, err := files.OS.Volume(folder); err == nil && !volume.HasInodes(fewInodes) {
			return "the file system of " + folder + " has run out of inodes: delete 100 other files there at least"
		}
	}
	return "make room in the file system of " + folder + ", 16 MiB at least"
}

// startProfiler serves Go's profiler at the given address, unless that is empty or "-". The returned
// function stops the profiler and waits for it.
func startProfiler(address string, logger *slog.Logger) (stop func(), err error) {
	if address == "" || address == "-" {
		return func() {}, nil
	}
	l, err := network.Real{}.Listen(address)
	if err != nil {
		return nil, exit.Errorf(exit.Failure, "choose another --pprof address", "--pprof: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			logger.Error("profiler stopped", "error", err)
		}
	})
	logger.Info("profiler is on", "address", "http://"+l.Addr().String()+"/debug/pprof/")
	return func() {
		_ = server.Close() // This interrupts any running profile.
		serving.Wait()
	}, nil
}
