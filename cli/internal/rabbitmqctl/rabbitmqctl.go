// Package rabbitmqctl accepts the arguments of rabbitmqctl and rabbitmq-diagnostics and imitates
// their output, so that scripts written for RabbitMQ keep working. commands.go has the table of
// commands.
package rabbitmqctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/api"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/localaccess"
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
		if name == "rabbitmqctl" || name == "rabbitmq-diagnostics" {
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

// ctl holds the state of one invocation.
type ctl struct {
	name           string // the tool's name
	broker         string // the broker's name
	api            *api.Client
	in             io.Reader
	out, err       io.Writer // both writers escape control characters
	styled         io.Writer // standard output without escaping, for bold titles
	options        map[string]string
	quiet, headers bool
}

// valueOptions lists the options that take a value, and switches lists those that take none. Both
// translate an option to its key in ctl.options.
var (
	valueOptions = map[string]string{
		"-n": "node", "--node": "node", "-t": "timeout", "--timeout": "timeout", "-p": "vhost", "--vhost": "vhost", "--formatter": "formatter",
		"--priority": "priority", "--apply-to": "apply-to", "--description": "description", "--tags": "tags", "--default-queue-type": "default-queue-type",
		"--format": "format", "--erlang-cookie": "", "--printer": "", "--hostname": "",
	}
	switches = map[string]string{
		"-q": "quiet", "--quiet": "quiet", "-s": "silent", "--silent": "silent", "--no-table-headers": "no-table-headers", "--dry-run": "dry-run",
		"-l": "", "--longnames": "", "--online": "", "--offline": "offline", "--local": "local", "--skip-if-unchanged": "", "--help": "help", "-h": "help",
	}
)

// parseOptions splits a command line into options and arguments.
func parseOptions(args []string) (options map[string]string, rest []string, err error) {
	options = make(map[string]string)
	for i := 0; i < len(args); i++ {
		arg := args[i]
		name, value, given := strings.Cut(arg, "=")
		to, takes := valueOptions[name]
		set, is := switches[arg]
		switch {
		case arg == "--":
			return options, append(rest, args[i+1:]...), nil
		case takes && given:
			options[to] = value
		case takes && i+1 < len(args):
			i++
			options[to] = args[i]
		case is:
			options[set] = "true"
		case len(arg) > 1 && arg[0] == '-':
			return nil, nil, fail(exitUsage, "Invalid options for this command:\n\n%s", arg)
		default:
			rest = append(rest, arg)
		}
	}
	return options, rest, nil
}

// Run runs one command of RabbitMQ's tools.
func Run(ctx context.Context, name string, args []string, in io.Reader, out, errOut io.Writer) int {
	errOut = ui.Escaping(errOut)
	options, rest, err := parseOptions(args)
	if err != nil {
		return refuse(errOut, name, nil, args, err)
	}
	if options["help"] != "" || len(rest) == 0 || rest[0] == "help" {
		if len(rest) == 0 && options["help"] == "" {
			printHelp(errOut, name)
			return exitUsage
		}
		printHelp(out, name)
		return exit.OK
	}
	i := slices.IndexFunc(commands, func(c command) bool { return c.name == rest[0] })
	if i < 0 {
		fmt.Fprintf(errOut, "\nCommand '%s' not found. \n", rest[0])
		printHelp(errOut, name)
		return exitUsage
	}
	command, rest := &commands[i], rest[1:]
	if problem := command.checkCount(rest); problem != "" {
		return refuse(errOut, name, command, args, fail(exitUsage, "%s", problem))
	}
	if vhost, given := options["vhost"]; given && vhost == "" {
		return refuse(errOut, name, command, args, fail(exitUsage, "--vhost is empty"))
	}
	if options["dry-run"] != "" {
		return exit.OK
	}
	timeout, err := timeoutOf(options, command)
	if err != nil {
		return refuse(errOut, name, command, args, err)
	}
	x := &ctl{
		name: name, in: in, out: ui.Escaping(out), styled: out, err: errOut, options: options,
		quiet: options["quiet"]+options["silent"] != "" || options["formatter"] == "json" || options["formatter"] == "csv", headers: options["silent"]+options["no-table-headers"] == "",
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err = x.connect(ctx, command.waits); err == nil {
		err = command.run(ctx, x, rest)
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
	var refused *exit.Error
	switch {
	case err == nil:
		return exit.OK
	case errors.As(err, &told):
		if told.code == exitUsage {
			return refuse(x.err, x.name, c, args, told)
		}
	case ctx.Err() != nil || errors.As(err, &refused) && refused.Code == exit.Timeout:
		told = &ctlError{code: exitTimeout, text: fmt.Sprintf("operation %s on node %s timed out. Timeout value used: %d", c.name, x.broker, timeout.Milliseconds())}
	case errors.As(err, &refused) && refused.Code == exit.Connect:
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
	fmt.Fprintf(w, "Error (argument validation): %v\nArguments given:\n\t%s\n", err, strings.Join(args, " "))
	if c != nil {
		fmt.Fprintf(w, "\nUsage\n\n%s [--node <node>] [--longnames] [--quiet] %s %s\n", name, c.name, c.arguments)
	}
	return exitUsage
}

func printHelp(w io.Writer, name string) {
	fmt.Fprintf(w, "\nUsage\n\n%s [--node <node>] [--timeout <timeout>] [--longnames] [--quiet] <command> [<command options>]\n\nAvailable commands:\n\n", name)
	for _, c := range commands {
		fmt.Fprintf(w, "   %-28s %s\n", c.name, c.help)
	}
}

// startPoll is the retry interval while a command waits for the broker to start.
const startPoll = 100 * time.Millisecond

// connect finds the broker through MIRRORMQ_API, or else through this machine's data directory. If
// waits is set, connect waits for the local broker to start.
func (x *ctl) connect(ctx context.Context, waits bool) error {
	if list := os.Getenv("MIRRORMQ_API"); list != "" {
		return x.connectToAny(ctx, strings.Split(list, ","))
	}
	for {
		access, err := localAccess()
		if err == nil {
			x.broker = access.Broker
			if access.API == "" {
				return fail(exitUnavailable, "%s serves HTTP only over TLS or not at all: set MIRRORMQ_API to its URL, with user and password", access.Broker)
			}
			if x.api, err = api.New(access.API); err == nil {
				x.api.UseAccess(access)
				return x.checkNode()
			}
		}
		if !waits || base.Sleep(ctx, startPoll) != nil {
			return err
		}
	}
}

// answerTime is how long one of several brokers may take to answer before the next one is asked.
const answerTime = 5 * time.Second

// connectToAny chooses the first broker that responds and matches --node. If none does, it chooses
// the last broker, and the command reports that broker's error. The command itself is never
// retried, because it may have taken effect.
func (x *ctl) connectToAny(ctx context.Context, addresses []string) error {
	for i, address := range addresses {
		a, err := api.New(address)
		if err != nil {
			return err
		}
		deadline, _ := ctx.Deadline() // Every command has a deadline.
		wait := time.Until(deadline)
		if left := len(addresses) - i; left > 1 {
			wait = min(answerTime, wait/time.Duration(left))
		}
		asking, cancel := context.WithTimeout(ctx, wait)
		var o httpapi.Overview
		err = a.Get(asking, "overview?own=true", &o)
		cancel()
		a.Close()
		x.api, x.broker = a, cmp.Or(o.Node, a.Host())
		if (err == nil || exit.Classify(err).Code == exit.Refused) && x.checkNode() == nil {
			break
		}
	}
	return x.checkNode()
}

// checkNode returns an error if --node is not the name of the connected broker. It also accepts
// RabbitMQ's default node name, rabbit@HOST.
func (x *ctl) checkNode() error {
	node := x.options["node"]
	name, host, _ := strings.Cut(node, "@")
	if node == "" || node == x.broker || name == x.broker || host == x.broker || name == "rabbit" && (host == "" || host == "localhost" || host == hostName()) {
		return nil
	}
	return fail(exitUnavailable, "unable to perform an operation on node '%s': the broker on this machine is %s, and it manages the whole cluster", node, x.broker)
}

func hostName() string {
	name, _ := os.Hostname() // On an error the name is empty, so it matches no other host.
	short, _, _ := strings.Cut(name, ".")
	return short
}

// localAccess reads the local broker's address and token from its data directory.
func localAccess() (*localaccess.Access, error) {
	data := cmp.Or(os.Getenv("MIRRORMQ_DATA"), "/var/lib/mirrormq") // The default must not depend on the working directory.
	access, err := localaccess.Read(data)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fail(exitUnavailable, "there is no broker in %s: set MIRRORMQ_DATA to the broker's data directory, or MIRRORMQ_API to the URL of its API", data)
	case errors.Is(err, fs.ErrPermission):
		return nil, fail(exitUnavailable, "Only root or the user who runs the broker can manage it: %v", err)
	}
	return access, err
}

// say prints a status line, unless the options ask for quiet output.
func (x *ctl) say(format string, args ...any) {
	if !x.quiet {
		fmt.Fprintf(x.out, format+"\n", args...)
	}
}

func (x *ctl) vhost() string { return cmp.Or(x.options["vhost"], "/") }

// put sends a PUT request to the API.
func (x *ctl) put(ctx context.Context, path string, body any) error {
	return x.api.Do(ctx, http.MethodPut, path, body, nil)
}

func (x *ctl) remove(ctx context.Context, path string) error {
	return x.api.Do(ctx, http.MethodDelete, path, nil, nil)
}
