package rabbitmqctl

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

var nodeCommands = []command{
	{"await_startup", "[--timeout <timeout>]", "waits until the broker serves clients", 0, 0, 5 * time.Minute, awaited, awaitStartup},
	{"wait", "[<pidfile>] [--pid|-P <pid>] [--timeout <timeout>]", "waits until the broker serves clients", 0, 1, 5 * time.Minute, unconnected, wait},
	{"stop", "[--idempotent] [<pidfile>]", "stops the broker, and waits until it has stopped", 0, 1, 0, unconnected, stop},
	{"shutdown", "[--wait] [--no-wait]", "stops the broker", 0, 0, 2 * time.Minute, connected, shutdown},
	{"stop_app", "", "closes the AMQP ports and connections; the broker keeps its replicas up to date", 0, 0, 0, connected, stopApp},
	{"start_app", "", "serves clients again after stop_app", 0, 0, 0, connected, startApp},
	{"suspend_listeners", "", "closes the AMQP ports, and keeps the open connections", 0, 0, 0, connected, suspendListeners},
	{"resume_listeners", "", "opens the AMQP ports again after suspend_listeners", 0, 0, 0, connected, resumeListeners},
	{"set_log_level", "<log_level>", "sets the log level, until the broker restarts or reloads", 1, 1, 0, connected, setLogLevel},
	{"force_gc", "", "collects garbage, and returns free memory to the system", 0, 0, 0, connected, collectGarbage},
}

// ready returns nil if the broker is ready to serve clients.
func (x *ctl) ready(ctx context.Context) error { return x.api.Probe(ctx, "/readyz") }

func awaitStartup(ctx context.Context, x *ctl, _ []string) error {
	return x.awaitReady(ctx, func() bool { return false })
}

// awaitReady waits until the broker serves clients, or the callback reports that its process is gone.
func (x *ctl) awaitReady(ctx context.Context, gone func() bool) error {
	for {
		if gone() {
			return fail(exitFailed, "Error: process is not running.")
		}
		err := x.connect(ctx, false) // The broker may have restarted with a new address and token.
		if err == nil {
			err = x.ready(ctx)
		} else if !errors.Is(err, errNoBroker) {
			return err
		}
		if err == nil {
			return nil
		}
		if err := base.Sleep(ctx, startPoll); err != nil {
			return err
		}
	}
}

// wait runs the command "wait". The pid file need not exist, because only the rabbitmq-server command
// of the container image writes such a file.
func wait(ctx context.Context, x *ctl, args []string) error {
	pid, err := x.number("pid", 0)
	switch {
	case err != nil:
		return err
	case len(args) > 0 && x.has("pid"):
		return fail(exitUsage, `"Cannot specify both pid and pidfile"`)
	case len(args) == 0 && pid == 0:
		return fail(exitUsage, `"No pid or pidfile specified"`)
	}
	gone := func() bool { return pid > 0 && !isRunning(pid) }
	if len(args) > 0 {
		gone = watchPIDFile(args[0])
	}
	if err := x.awaitReady(ctx, gone); err != nil {
		return err
	}
	x.say("Applications 'rabbit_and_plugins' are running on node '%s'", x.broker)
	return nil
}

// answers reports whether the broker's HTTP server is up.
func (x *ctl) answers(ctx context.Context) bool {
	var unreachable *url.Error
	return !errors.As(x.api.Probe(ctx, "/healthz"), &unreachable)
}

func stop(ctx context.Context, x *ctl, _ []string) error {
	err := x.connect(ctx, false)
	if errors.Is(err, errOtherBroker) {
		return err
	}
	x.say("Stopping and halting node %s ...", x.broker)
	if x.has("idempotent") && (errors.Is(err, errNoBroker) || (err == nil && !x.answers(ctx) && ctx.Err() == nil)) {
		return x.value("Node " + x.broker + " is no longer running")
	}
	if err != nil {
		return err
	}
	awaitProcess := watchExit(x.pid)
	if err := x.requestStop(ctx); err != nil {
		return err
	}
	return x.awaitExit(ctx, awaitProcess)
}

func shutdown(ctx context.Context, x *ctl, _ []string) error {
	if x.has("no-wait") {
		return x.requestStop(ctx)
	}
	nodes, err := x.nodes(ctx)
	if err != nil {
		return err
	}
	pid, awaitProcess := nodes[0].PID, watchExit(x.pid)
	x.say("Shutting down RabbitMQ node %s running at PID %s", x.broker, pid)
	if err := x.requestStop(ctx); err != nil {
		return err
	}
	x.say("Waiting for PID %s to terminate", pid)
	if err := x.awaitExit(ctx, awaitProcess); err != nil {
		return err
	}
	x.say("RabbitMQ node %s running at PID %s successfully shut down", x.broker, pid)
	return nil
}

// requestStop asks the broker over HTTP to stop. A signal could hit the wrong process, because process
// ids inside a container differ from those on the host.
func (x *ctl) requestStop(ctx context.Context) error {
	return x.control(ctx, http.MethodPost, "stop", nil)
}

// awaitExit waits until the broker has stopped, so that a script can start it again at once.
func (x *ctl) awaitExit(ctx context.Context, awaitProcess func(context.Context)) error {
	for x.answers(ctx) && base.Sleep(ctx, startPoll) == nil {
	}
	awaitProcess(ctx)
	return ctx.Err()
}

// control is like askBroker, for a request without a result.
func (x *ctl) control(ctx context.Context, method, path string, body any) error {
	return x.askBroker(ctx, method, path, body, nil)
}

// askBroker sends a request that concerns the connected broker alone. If there are several URLs, the user
// must name the broker. Otherwise a repeated "stop" would stop one broker after another.
func (x *ctl) askBroker(ctx context.Context, method, path string, body, result any) error {
	if strings.Contains(os.Getenv("MIRRORMQ_API"), ",") && !x.node.names(x.broker) {
		return unsupported("MIRRORMQ_API lists several brokers, and this command acts on one: name it, as in --node %s", x.broker)
	}
	err := x.api.Do(ctx, method, "broker/"+path, body, result)
	err = ifNotFound(err, exitUnavailable, "%s runs a release that lacks this command: upgrade it", x.broker)
	return asUnavailable(ctx, asInvalid(err))
}

func (x *ctl) adjust(ctx context.Context, to apitypes.Settings) error {
	return x.control(ctx, http.MethodPut, "settings", to)
}

// errStopped is returned by the commands that fail after stop_app.
var errStopped = fail(exitUsage, "this command requires the 'rabbit' app to be running on the target node. Start it with 'rabbitmqctl start_app'.")

// isStopped reports whether stop_app is in force.
func (x *ctl) isStopped(ctx context.Context) bool {
	var state apitypes.Clients
	return x.api.Get(ctx, "broker/clients", &state) == nil && state == apitypes.ClientsStopped
}

func stopApp(ctx context.Context, x *ctl, _ []string) error {
	x.say("Stopping rabbit application on node %s ...", x.broker)
	return x.adjust(ctx, apitypes.Settings{Clients: apitypes.ClientsStopped})
}

func startApp(ctx context.Context, x *ctl, _ []string) error {
	x.say("Starting node %s ...", x.broker)
	if !x.answers(ctx) {
		return fail(exitUnavailable, "unable to perform an operation on node '%s': start it with mirrormq serve", x.broker)
	}
	if x.isStopped(ctx) {
		if err := x.adjust(ctx, apitypes.Settings{Clients: apitypes.ClientsServed}); err != nil {
			return err
		}
	}
	return awaitStartup(ctx, x, nil)
}

func suspendListeners(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will suspend client connection listeners on node %s. The node will no longer accept client connections!", x.broker)
	return x.setListeners(ctx, apitypes.ClientsSuspended)
}

func resumeListeners(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will resume client connection listeners on node %s. The node will now accept client connections", x.broker)
	return x.setListeners(ctx, apitypes.ClientsServed)
}

func (x *ctl) setListeners(ctx context.Context, state apitypes.Clients) error {
	if x.isStopped(ctx) {
		return errStopped
	}
	return x.adjust(ctx, apitypes.Settings{Clients: state})
}

// logLevels translates RabbitMQ's log levels. The broker's gravest records have the level "error".
var logLevels = map[string]slog.Level{
	"debug": slog.LevelDebug, "info": slog.LevelInfo, "notice": slog.LevelInfo, "warning": slog.LevelWarn, "error": slog.LevelError,
	"critical": slog.LevelError, "alert": slog.LevelError, "emergency": slog.LevelError, "none": slog.LevelError + 1,
}

func setLogLevel(ctx context.Context, x *ctl, args []string) error {
	level, known := logLevels[args[0]]
	if !known {
		return fail(exitUnavailable, "level %s is not supported. Try one of debug, info, warning, error, critical, none", args[0])
	}
	x.say("Setting log level to %q ...", args[0])
	return x.adjust(ctx, apitypes.Settings{LogLevel: &level})
}

func collectGarbage(ctx context.Context, x *ctl, _ []string) error {
	x.say("Will ask all processes on node %s to schedule a full sweep GC", x.broker)
	return x.control(ctx, http.MethodPost, "collect-garbage", nil)
}
