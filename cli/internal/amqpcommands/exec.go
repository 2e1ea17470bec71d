package amqpcommands

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/handover"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

const (
	// commandGrace is how long the command of --exec may go on after consume is interrupted. It is then killed.
	commandGrace = 5 * time.Second
	// variablePrefix starts the names of the variables that describe a message, and headerPrefix those of its headers.
	variablePrefix = "MESSAGE_"
	headerPrefix   = variablePrefix + "HEADER_"
	// maxHeaderBytes bounds the headers' variables. A larger environment may keep the command from starting.
	maxHeaderBytes = 64 << 10
	// A POSIX shell exits with these codes if it can't run a program.
	notExecutable, notFound = 126, 127
)

// commandFailure is the error of a command that has run, and has not exited with 0.
type commandFailure struct{ state *os.ProcessState }

func (f commandFailure) Error() string { return "the command failed (" + f.state.String() + ")" }

// runner is the sink for --exec. The shell gets only the user's command as code. A message reaches it as
// input and as variables.
type runner struct {
	// Output gets no message. It only tells when the reader of the output has quit: every later command would fail.
	handover.Output
	command        string
	queue          string
	format         messageFormat
	inherited      []string
	stdout, stderr io.Writer
	warn           func(format string, args ...any)
}

func newRunner(c *cli.Context, queue string, format messageFormat, bar *ui.Progress, failed func(error)) *runner {
	format.escape = false
	if !c.IsSet("output") && !c.Bool("json") {
		format.name = "raw"
	}
	r := &runner{
		Output: handover.Open(c.App.Writer, failed), command: c.String("exec"), queue: queue, format: format,
		warn: ui.StatusPrinter(c.App.ErrWriter),
	}
	// This process may itself run under --exec. The headers of that message must not pass for the next one's.
	r.inherited = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, headerPrefix) })
	r.inherited = append(r.inherited, keepLimitsVariable+"=true")
	beside := func(w io.Writer) io.Writer {
		if c.Bool("quiet") || !ui.IsTerminal(w) {
			return w
		}
		return bar.Beside(w)
	}
	r.stdout, r.stderr = beside(c.App.Writer), beside(c.App.ErrWriter)
	return r
}

// shellCommand uses PowerShell on Windows, because cmd.exe would run the text of a variable as code.
func shellCommand(ctx context.Context, command string) *exec.Cmd {
	if runtime.GOOS == "windows" {
		return exec.CommandContext(ctx, "powershell", "-NoProfile", "-NonInteractive", "-Command", command)
	}
	return exec.CommandContext(ctx, "/bin/sh", "-c", command)
}

func (r *runner) put(ctx context.Context, m *amqpjson.Message, safe func()) error {
	cmd := shellCommand(ctx, r.command)
	cmd.Env = slices.Concat(r.inherited, r.properties(m), r.headers(m))
	cmd.Stdin = bytes.NewReader(r.format.append(nil, m))
	cmd.Stdout, cmd.Stderr = r.stdout, r.stderr
	cmd.WaitDelay = time.Second // A process that the command leaves behind may hold its pipes.
	err := cmd.Run()
	switch state := cmd.ProcessState; {
	case state == nil:
		return fmt.Errorf("--exec: %w", err)
	case state.Success():
		safe()
		return nil
	case state.ExitCode() == notExecutable, state.ExitCode() == notFound: // Each message would use up its attempts.
		return exit.Errorf(exit.Failure, "check the program's name and its permissions", "--exec: the shell can't run the command (%v)", state)
	default:
		return commandFailure{state}
	}
}

// properties returns a variable for each property. One that the message lacks is empty.
func (r *runner) properties(m *amqpjson.Message) (variables []string) {
	p := &m.Properties
	values := map[string]string{
		"QUEUE": r.queue, "EXCHANGE": m.Exchange, "ROUTING_KEY": m.RoutingKey, "REDELIVERED": strconv.FormatBool(m.Redelivered),
		"CONTENT_TYPE": p.ContentType, "CONTENT_ENCODING": p.ContentEncoding, "CORRELATION_ID": p.CorrelationID,
		"REPLY_TO": p.ReplyTo, "EXPIRATION": p.Expiration, "ID": p.MessageID, "TYPE": p.Type, "USER_ID": p.UserID, "APP_ID": p.AppID,
		"DELIVERY_MODE": strconv.Itoa(int(p.DeliveryMode)), "PRIORITY": strconv.Itoa(int(p.Priority)), "TIMESTAMP": "", "OFFSET": "",
	}
	if !p.Timestamp.IsZero() {
		values["TIMESTAMP"] = strconv.FormatInt(p.Timestamp.Unix(), 10)
	}
	if m.Offset != nil {
		values["OFFSET"] = strconv.FormatInt(*m.Offset, 10)
	}
	for name, value := range values {
		if strings.ContainsRune(value, 0) {
			r.warnOfOmitted(variablePrefix+name, "has a NUL byte")
			value = ""
		}
		variables = append(variables, variablePrefix+name+"="+value)
	}
	return variables
}

// headers returns a variable for each header. A value that is no string is spelled as --json spells it.
func (r *runner) headers(m *amqpjson.Message) (variables []string) {
	room := maxHeaderBytes
	for _, header := range slices.Sorted(maps.Keys(m.Properties.Headers)) {
		value, isText := m.Properties.Headers[header].(string)
		if !isText {
			value = strings.Trim(string(amqpjson.Commands.AppendValue(nil, m.Properties.Headers[header])), `"`)
		}
		name := headerPrefix + strings.Map(variableRune, header)
		switch size := len(name) + len(value); {
		case strings.ContainsRune(value, 0):
			r.warnOfOmitted(name, "has a NUL byte")
		case size > room:
			r.warnOfOmitted(name, "is too long")
		default:
			room -= size
			variables = append(variables, name+"="+value)
		}
	}
	return variables
}

func (r *runner) warnOfOmitted(name, why string) {
	r.warn("warning: the value of %s %s, and is left out; --json passes it", name, why)
}

// variableRune returns the character that stands for r in the name of a variable.
func variableRune(r rune) rune {
	switch {
	case r >= 'a' && r <= 'z':
		return r - 'a' + 'A'
	case r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
		return r
	}
	return '_'
}
