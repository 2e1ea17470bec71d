package serve

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/files"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	maxLocalBrokers = 9
	// readyPoll is the interval of the readiness checks while a broker starts.
	readyPoll = 50 * time.Millisecond
)

// ClusterCommand returns the command "cluster".
func ClusterCommand() *cli.Command {
	return &cli.Command{
		Name:      "cluster",
		Usage:     "run a cluster of brokers on this machine",
		ArgsUsage: "[-- FLAGS OF serve]",
		Description: `Starts brokers b1, b2, … as separate processes on consecutive ports. SIGTERM or
Ctrl-C stops them all. A second signal kills them, which loses no confirmed
messages. The signals also stop any dead broker that you have restarted by hand.

Each line of output begins with the broker's name. Brokers print only warnings and
errors, unless you pass --log-level after --. A flag there replaces the cluster's own.

STOMP, MQTT and the stream protocol get free ports if their usual ones are taken, or
if you set the ports for AMQP, HTTP or the backbone.

Use this command for experiments and tests: if the machine fails, all brokers fail.

Examples:
   mirrormq cluster --data ./data
   mirrormq cluster --data ./data --brokers 5 --restart
   mirrormq cluster --data ./data -- --ack-quorum all --log-level debug`,
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "brokers", Value: 3, Usage: "run `N` brokers, up to 9; an odd number is best"},
			&cli.IntFlag{Name: "groups", Usage: "spread queues over `N` groups", DefaultText: "same as serve"},
			&cli.IntFlag{Name: "copies", Usage: "keep each queue on `N` of the brokers", DefaultText: "same as serve"},
			&cli.StringFlag{Name: "data", Value: "mirrormq-data", Usage: "`DIR` that holds one data directory per broker; created if missing"},
			&cli.IntFlag{Name: "amqp-port", Value: 5672, Usage: "first `PORT` for AMQP; 0 picks free ports"},
			&cli.IntFlag{Name: "http-port", Value: 15672, Usage: "first `PORT` for the management API; 0 picks free ports"},
			&cli.IntFlag{Name: "prometheus-port", Usage: "first `PORT` for metrics under RabbitMQ's names", DefaultText: "20 above --http-port"},
			&cli.IntFlag{Name: "backbone-port", Value: 6222, Usage: "first `PORT` for traffic between the brokers; 0 picks free ports"},
			&cli.BoolFlag{Name: "restart", Usage: "start a broker again when it dies"},
		}, protocolPortFlags()...),
		Action:      runCluster,
		Subcommands: []*cli.Command{clusterOpenCommand()},
	}
}

// runCluster runs a cluster until a signal arrives, or until no broker is left.
func runCluster(c *cli.Context) error {
	signal.Ignore(syscall.SIGPIPE) // Keep running if the reader of the output exits.
	out := newPrefixes(c.App.ErrWriter)
	brokers, err := planCluster(c, out)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.Context)
	defer cancel(nil)
	l := &localCluster{
		brokers: brokers, data: c.String("data"), restart: c.Bool("restart"), fail: cancel, kill: make(chan struct{}), say: out.say,
	}
	stopListening := l.killOnSignal(ctx)
	defer stopListening()
	if files.IsDirectory(filepath.Join(l.data, "log", "wal")) {
		l.say("%s is also the data directory of a single broker, whose messages this cluster doesn't have; to start that broker, run: %s serve --data %s", l.data, ui.ProgramName(), ui.ShellWord(l.data))
	}
	l.run(ctx)
	cause := context.Cause(ctx)
	switch {
	case c.Context.Err() == nil:
		return cause
	case l.killed():
		return context.Canceled
	}
	return l.unclean()
}

// planCluster builds the brokers' command lines, but starts nothing.
func planCluster(c *cli.Context, out *prefixes) ([]*localBroker, error) {
	n := c.Int("brokers")
	if n < 1 || n > maxLocalBrokers {
		return nil, exit.Usagef("--brokers %d: from 1 to %d", n, maxLocalBrokers)
	}
	if c.String("data") == "" {
		return nil, exit.Usagef("--data is empty")
	}
	if info, err := os.Stat(c.String("data")); err == nil && !info.IsDir() {
		return nil, exit.Usagef("--data %s is not a directory", c.String("data"))
	}
	if arg := c.Args().First(); arg != "" && arg[0] != '-' {
		return nil, exit.Usagef("unexpected argument %q: the number of brokers is --brokers; only flags of serve may follow --", arg)
	}
	ports, err := clusterPorts(c, n)
	if err != nil {
		return nil, err
	}
	metrics, err := prometheusAddresses(c, n, slices.Concat(ports...))
	if err != nil {
		return nil, err
	}
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var members []string
	for i, backbone := range ports[2] {
		members = append(members, fmt.Sprintf("b%d=%s", i+1, backbone))
	}
	var shape []string
	for _, flag := range []string{"groups", "copies"} {
		if c.IsSet(flag) {
			shape = append(shape, "--"+flag, strconv.Itoa(c.Int(flag)))
		}
	}
	secret, err := localSecret(c.String("data"), c.Args().Slice())
	if err != nil {
		return nil, exit.Errorf(exit.Failure, "the brokers' secret is kept in the --data directory", "%w", err)
	}
	brokers := make([]*localBroker, n)
	for i := range brokers {
		b := &localBroker{
			name: fmt.Sprintf("b%d", i+1), program: program, ended: make(chan struct{}),
			data: filepath.Join(c.String("data"), fmt.Sprintf("b%d", i+1)),
			amqp: "amqp://guest:guest@" + ports[0][i], http: "http://guest:guest@" + ports[1][i],
		}
		var listeners []string
		for k, p := range clusterProtocols {
			b.protocols = append(b.protocols, ports[len(portFlags)+k][i])
			listeners = append(listeners, "--"+p.Flag, b.protocols[k])
		}
		own := []string{
			"--name", b.name, "--data", b.data,
			"--amqp", ports[0][i], "--http", ports[1][i], "--prometheus", metrics[i], "--backbone", ports[2][i], "--cluster", strings.Join(members, ","),
		}
		if b.args, err = withPassedFlags(c, slices.Concat(own, listeners, secret, shape)); err != nil {
			return nil, err
		}
		b.out = out.with(b.name, i)
		brokers[i] = b
	}
	return slices.DeleteFunc(brokers, func(b *localBroker) bool {
		removed := b.wasRemoved()
		if removed {
			out.say("%s was removed from the cluster, and is not started", b.name)
		}
		return removed
	}), nil
}

// localCluster manages the brokers that this process has started.
type localCluster struct {
	brokers []*localBroker
	data    string // parent of the brokers' data directories
	restart bool
	say     func(format string, args ...any)
	// fail ends the cluster with an error.
	fail context.CancelCauseFunc
	// kill is closed to kill the brokers instead of waiting for a clean stop.
	kill chan struct{}
	// wasReady is set once all brokers have become ready.
	wasReady atomic.Bool
}

// run starts the brokers and returns when all have ended.
func (l *localCluster) run(ctx context.Context) {
	events := make(chan event)
	for _, b := range l.brokers {
		go b.supervise(ctx, l, events)
	}
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(func() {
		if l.awaitReady(ctx) {
			l.wasReady.Store(true)
			l.welcome()
		}
	})
	running, up, died := len(l.brokers), make(map[string]bool), make(map[string]bool)
	for running > 0 {
		e := <-events
		up[e.broker.name] = e.kind == brokerStarted
		died[e.broker.name] = died[e.broker.name] || e.kind == brokerDied
		switch {
		case e.kind == brokerStarted && died[e.broker.name]:
			l.say("%s runs again, pid %d", e.broker.name, e.broker.pid.Load())
		case e.kind == brokerGaveUp:
			running--
		case e.kind == brokerDied && ctx.Err() == nil:
			l.tellDeath(e, countUp(up))
		}
		if running == 0 || (!l.restart && len(up) == len(l.brokers) && countUp(up) == 0) {
			l.fail(exit.Errorf(exit.Failure, "", "no broker is left")) // This call does nothing if ctx has ended.
		}
	}
}

// members returns all brokers, except any that exited after being removed from the cluster.
func (l *localCluster) members() (members []*localBroker) {
	for _, b := range l.brokers {
		if b.isMember() {
			members = append(members, b)
		}
	}
	return members
}

func countUp(up map[string]bool) (n int) {
	for _, is := range up {
		if is {
			n++
		}
	}
	return n
}

// tellDeath reports a broker's unexpected exit, and says when or how the broker can be restarted.
// It warns if no majority is left.
func (l *localCluster) tellDeath(e event, living int) {
	l.say("%s has died: %v", e.broker.name, e.err)
	if 2*living <= len(l.members()) {
		l.say("   too few brokers are left to confirm anything; what was confirmed is safe")
	}
	if l.restart {
		l.say("   it will be restarted in %v", e.again)
	} else {
		l.say("   start it again with: %s", e.broker.commandLine())
	}
}

// killOnSignal kills the brokers on the second signal. The first signal only cancels ctx. The
// returned function stops listening for signals.
func (l *localCluster) killOnSignal(ctx context.Context) (stop func()) {
	done, quit := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		select {
		case <-ctx.Done():
		case <-quit:
			return
		}
		signals := make(chan os.Signal, 1)
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
		defer signal.Stop(signals)
		l.say("stopping the brokers; send the signal again to kill them")
		select {
		case <-signals:
			close(l.kill)
		case <-quit:
		}
	}()
	return func() {
		close(quit)
		<-done
	}
}

func (l *localCluster) killed() bool { return base.IsClosed(l.kill) }

// unclean returns an error if any broker did not stop cleanly.
func (l *localCluster) unclean() error {
	for _, b := range l.brokers {
		if b.stopError != nil {
			return exit.Errorf(exit.Failure, "nothing that was confirmed is lost", "%s did not stop cleanly: %w", b.name, b.stopError)
		}
	}
	return nil
}
