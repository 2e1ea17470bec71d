// Package rabbitmqctl accepts the arguments of rabbitmqctl, rabbitmq-diagnostics, rabbitmq-queues,
// rabbitmq-streams, rabbitmq-plugins and rabbitmq-upgrade, and imitates their output, so that scripts for
// RabbitMQ keep working. Each topic's file begins with its table of commands, and commands.go assigns the
// tables to the tools. The commands in replaced.go do nothing but tell the user what to do instead.
package rabbitmqctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/redact"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
)

// Exit codes of RabbitMQ's tools, from sysexits.h.
const (
	exitUsage       = 64
	exitBadData     = 65
	exitNoUser      = 67
	exitUnavailable = 69
	exitFailed      = 70
	exitTimeout     = 75
)

// Invoked returns the name of the RabbitMQ tool that a command line invokes, and the tool's
// arguments. The name is "" for other command lines.
func Invoked(args []string) (name string, rest []string) {
	for i, arg := range args[:min(2, len(args))] { // Invoked through a link, or as `mirrormq rabbitmqctl`.
		name := strings.TrimSuffix(filepath.Base(arg), ".exe")
		if commandsOf(name) != nil {
			return name, args[i+1:]
		}
	}
	return "", nil
}

// ctlError is an error in the format of RabbitMQ's tools.
type ctlError struct {
	code int
	text string
	bare bool // omit the "Error:" line
}

func (e *ctlError) Error() string { return e.text }

func fail(code int, format string, args ...any) error {
	return &ctlError{code: code, text: fmt.Sprintf(format, args...)}
}

// badArgument returns the error for an argument with an invalid value.
func badArgument(format string, args ...any) error {
	return &ctlError{exitBadData, "Error (argument validation): Bad argument: " + fmt.Sprintf(format, args...), true}
}

// ifNotFound replaces the API's "not found" with a ctlError. It returns other errors unchanged.
func ifNotFound(err error, code int, format string, args ...any) error {
	if exit.IsNotFound(err) {
		return fail(code, format, args...)
	}
	return err
}

// asInvalid converts the broker's rejection of a request to a ctlError.
func asInvalid(err error) error {
	if f, is := errors.AsType[*exit.Error](err); is && (f.Code == exit.Usage || f.Code == exit.Refused) {
		return fail(exitUnavailable, "%v", f.Err)
	}
	return err
}

// asUnavailable converts the status 503 to a ctlError with the broker's reason. Without this
// conversion, the status would be reported as a timeout.
func asUnavailable(ctx context.Context, err error) error {
	if f, is := errors.AsType[*exit.Error](err); is && f.Code == exit.Timeout && ctx.Err() == nil {
		return fail(exitUnavailable, "%v", f.Err)
	}
	return err
}

// ctl holds the state of one invocation.
type ctl struct {
	name           string     // the tool's name
	broker         string     // the broker's name
	node           chosenNode // connect sets it
	api            *api.Client
	in             io.Reader
	out, err       io.Writer // both writers escape control characters
	styled         io.Writer // standard output without escaping, for bold titles
	options        map[string]string
	quiet, headers bool
	answered       bool // the command has printed its result
	pid            int  // the broker's process id; 0 if the broker may be on another machine
}

// Run runs one command of RabbitMQ's tools.
func Run(ctx context.Context, name string, args []string, in io.Reader, out, errOut io.Writer) int {
	errOut = ui.Escaping(errOut)
	if len(args) == 1 && args[0] == "--version" {
		args = []string{"version"}
	}
	command, code := chooseCommand(name, args, out, errOut)
	if command == nil {
		return code
	}
	options, rest, err := parseOptions(args, command.arguments)
	if err != nil {
		return refuse(errOut, name, command, args, err)
	}
	if len(rest) == 0 || rest[0] != command.name { // An option has taken the command's name as its value.
		return refuse(errOut, name, command, args, fail(exitUsage, "the option before %s needs a value.", command.name))
	}
	if options["help"] != "" {
		command.printHelp(out, name)
		return exit.OK
	}
	if problem := command.checkCount(rest[1:]); problem != "" {
		return refuse(errOut, name, command, args, fail(exitUsage, "%s", problem))
	}
	for _, option := range []string{"node", "vhost"} { // An unset shell variable must not select the default.
		if value, given := options[option]; given && value == "" {
			return refuse(errOut, name, command, args, fail(exitUsage, "--%s is empty", option))
		}
	}
	if options["dry-run"] != "" {
		return exit.OK
	}
	timeout, err := timeoutOf(options, command)
	if err != nil {
		return refuse(errOut, name, command, args, err)
	}
	x := &ctl{
		name: name, broker: cmp.Or(options["node"], hostName()), in: in, out: ui.Escaping(out), styled: out, err: errOut, options: options,
		quiet: options["quiet"]+options["silent"] != "" || isForPrograms(options["formatter"]), headers: options["silent"]+options["no-table-headers"] == "",
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	defer x.close()
	if command.needs != unconnected {
		err = x.connect(ctx, command.needs == awaited)
	}
	if err == nil {
		err = command.run(ctx, x, rest[1:])
	}
	if err == nil && !x.answered && x.wantsJSON() {
		err = x.answer("", object{"result": "ok", "node": x.broker})
	}
	return x.finish(ctx, command, args, timeout, err)
}

// timeoutOf returns a command's timeout.
func timeoutOf(options map[string]string, c *command) (time.Duration, error) {
	text, given := options["timeout"]
	switch {
	case !given:
		return cmp.Or(c.timeout, 10*time.Minute), nil
	case text == "infinity":
		return math.MaxInt64, nil
	}
	seconds, err := strconv.Atoi(text)
	if err != nil || seconds < 0 {
		return 0, fail(exitUsage, "Invalid options for this command:\n\n--timeout: %s", text)
	}
	return time.Duration(seconds) * time.Second, nil
}

// finish prints the command's error, if any, and returns the exit code.
func (x *ctl) finish(ctx context.Context, c *command, args []string, timeout time.Duration, err error) int {
	var told *ctlError
	switch {
	case err == nil:
		return exit.OK
	case errors.As(err, &told):
		if told.code == exitUsage && !told.bare {
			return refuse(x.err, x.name, c, args, told)
		}
	case ctx.Err() != nil || exit.HasCode(err, exit.Timeout):
		told = &ctlError{code: exitTimeout, text: fmt.Sprintf("operation %s on node %s timed out. Timeout value used: %d", c.name, x.broker, timeout.Milliseconds())}
	case exit.HasCode(err, exit.Connect):
		told = &ctlError{code: exitUnavailable, text: fmt.Sprintf("unable to perform an operation on node '%s': %v", x.broker, err)}
	default:
		told = &ctlError{code: exitFailed, text: err.Error()}
	}
	text := told.text
	if !told.bare {
		text = "Error:\n" + text
	}
	fmt.Fprintln(x.err, text)
	return told.code
}

// refuse prints a usage error and returns its exit code.
func refuse(w io.Writer, name string, c *command, args []string, err error) int {
	fmt.Fprintf(w, "Error (argument validation): %v\nArguments given:\n\t%s\n", err, redact.URIs(strings.Join(args, " ")))
	c.printUsage(w, name)
	return exitUsage
}

// say prints a status line, unless the options ask for quiet output.
func (x *ctl) say(format string, args ...any) {
	if !x.quiet {
		fmt.Fprintf(x.out, format+"\n", args...)
	}
}

func (x *ctl) vhost() string { return cmp.Or(x.options["vhost"], "/") }

// at returns a copy of x that works in another vhost.
func (x *ctl) at(vhost string) *ctl {
	other := *x
	other.options = maps.Clone(x.options)
	other.options["vhost"] = vhost
	return &other
}

// pathOf returns the API path for all objects of one kind in the vhost. If names are given, it returns
// the path of the object that they identify.
func (x *ctl) pathOf(kind string, names ...string) string {
	for _, name := range append([]string{x.vhost()}, names...) {
		kind += "/" + url.PathEscape(name)
	}
	return kind
}

// put sends a PUT request to the API.
func (x *ctl) put(ctx context.Context, path string, body any) error {
	return x.api.Do(ctx, http.MethodPut, path, body, nil)
}

func (x *ctl) remove(ctx context.Context, path string) error {
	return x.api.Do(ctx, http.MethodDelete, path, nil, nil)
}
