package amqpcommands

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// backlog is the number of messages in the queues of these tests.
const backlog = 2000

// numbers returns the bodies from first to last, one a line.
func numbers(first, last int) string {
	var lines strings.Builder
	for n := first; n <= last; n++ {
		fmt.Fprintln(&lines, n)
	}
	return lines.String()
}

// script is a shell script that runs in a directory and a process group of its own. It calls this program as "$0".
type script struct {
	cmd    *exec.Cmd
	stdout *os.File
	stderr *clitest.Watched
}

func startScript(t *testing.T, url, text string) *script {
	t.Helper()
	self, err := os.Executable()
	testsupport.Must(t, err)
	reader, writer, err := os.Pipe()
	testsupport.Must(t, err)
	defer writer.Close()
	s := &script{cmd: exec.Command("sh", "-c", text, self), stdout: reader, stderr: clitest.NewWatched()}
	s.cmd.Env = append(os.Environ(), clitest.AsCommand+"=1", "MIRRORMQ_URL="+url)
	s.cmd.Dir, s.cmd.Stdout, s.cmd.Stderr = t.TempDir(), writer, s.stderr
	s.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	testsupport.Must(t, s.cmd.Start())
	t.Cleanup(func() {
		if s.cmd.ProcessState == nil {
			s.signal(syscall.SIGKILL)
			_ = s.cmd.Wait()
		}
		_ = reader.Close()
	})
	return s
}

// signal reaches all processes of the script, as Ctrl-C does.
func (s *script) signal(signal syscall.Signal) { _ = syscall.Kill(-s.cmd.Process.Pid, signal) }

// file returns the text of the script's file "out".
func (s *script) file() string {
	text, _ := os.ReadFile(filepath.Join(s.cmd.Dir, "out")) // It may not exist yet.
	return string(text)
}

// end reads the rest of the output, and waits for the script.
func (s *script) end() clitest.Result {
	text, _ := io.ReadAll(s.stdout) // The test may have closed the pipe.
	_ = s.cmd.Wait()
	return clitest.Result{Code: s.cmd.ProcessState.ExitCode(), Stdout: string(text), Stderr: s.stderr.String()}
}

// awaitReturns waits until the broker has noticed that a queue's consumers are gone, and has this many ready messages.
func awaitReturns(t *testing.T, url, queue string, atLeast int) {
	t.Helper()
	connection, channel := clitest.Connect(t, url)
	defer connection.Close()
	wait.Until(t, "BROKEN PROMISE: the unprinted messages are back in "+queue, func() error {
		q, err := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err == nil && (q.Consumers > 0 || q.Messages < atLeast) {
			return fmt.Errorf("%d consumers and %d messages, want 0 and at least %d", q.Consumers, q.Messages, atLeast)
		}
		return err
	})
}

// takers are the commands that take messages away. %s stands for the queue.
var takers = map[string]string{
	"consume": `"$0" consume %s --prefetch 10`,
	"get":     `"$0" get %s --count 2000`,
	"exec":    `"$0" consume %s --output body --exec cat`,
	"stream":  `"$0" consume %s --reader r --prefetch 10`,
}

// taking is one cell of the table: a taker that writes to a file or to a pipe.
type taking struct {
	*script
	taker, queue string
	read         string // from the pipe, so far
}

// awaitOutput returns once the taker is in the middle of its work.
func (k *taking) awaitOutput(t *testing.T, output string) {
	if output == "file" {
		wait.For(t, "output in the file of "+k.queue, func() bool { return k.file() != "" })
		return
	}
	greedy := bufio.NewReader(k.stdout)
	for range 5 {
		line, err := greedy.ReadString('\n')
		testsupport.Must(t, err)
		k.read += line
	}
	if k.taker == "exec" { // Its command answers for its own output.
		ahead, _ := greedy.Peek(greedy.Buffered())
		k.read += string(ahead)
	}
}

// check demands that each message is in the output, or still in the queue.
func (k *taking) check(t *testing.T, url, output string) {
	missing := map[string]bool{}
	for line := range strings.Lines(numbers(1, backlog)) {
		missing[line] = true
	}
	for line := range strings.Lines(output) {
		delete(missing, line)
	}
	rest := []string{"consume", k.queue}
	if k.taker == "stream" {
		rest = append(rest, "--reader", "r")
		awaitReturns(t, url, k.queue, 0)
	} else {
		awaitReturns(t, url, k.queue, len(missing))
	}
	for line := range strings.Lines(clitest.Shell{URL: url}.Run(t, "", rest...).Want(t, exit.OK).Stdout) {
		delete(missing, line)
	}
	if len(missing) > 0 {
		t.Errorf("BROKEN PROMISE: %s: %d messages are neither in the output nor in the queue", k.queue, len(missing))
	}
}

func startTaking(t *testing.T, url, taker, output, fault string) *taking {
	k := &taking{taker: taker, queue: taker + "-" + output}
	declare := []string{"queue", "declare", k.queue, "--type", "stream"}
	if taker != "stream" {
		declare = declare[:3]
	}
	c := clitest.Shell{URL: url}
	c.Run(t, "", declare...).Want(t, exit.OK)
	c.Run(t, numbers(1, backlog), "publish", k.queue).Want(t, exit.OK)
	text := "exec " + fmt.Sprintf(takers[taker], k.queue)
	if taker == "exec" && fault == "the reader quits" {
		text = `exec "$0" consume ` + k.queue + ` --exec 'n=$(cat); [ "$n" -le 5 ] && echo "$n"'`
	}
	if output == "file" {
		text += " > out"
	}
	if fault == "a full disk" {
		text = "ulimit -f 1; " + text
	}
	k.script = startScript(t, url, text)
	k.awaitOutput(t, output)
	return k
}

func TestEachMessageIsInTheOutputOrInTheQueue(t *testing.T) {
	t.Parallel()
	for fault, outputs := range map[string][]string{
		"the reader quits": {"pipe"}, "a full disk": {"file"},
		"SIGINT": {"pipe", "file"}, "SIGKILL": {"pipe", "file"}, "a killed broker": {"pipe", "file"},
	} {
		for _, output := range outputs {
			t.Run(fault+"/"+output, func(t *testing.T) {
				t.Parallel()
				playFault(t, fault, output)
			})
		}
	}
}

func playFault(t *testing.T, fault, output string) {
	data := t.TempDir()
	broker := clitest.ServeAt(t, data)
	for taker := range takers {
		k := startTaking(t, broker.AMQP, taker, output, fault)
		switch fault {
		case "the reader quits":
			testsupport.Must(t, k.stdout.Close())
		case "SIGINT":
			k.signal(syscall.SIGINT)
		case "SIGKILL":
			k.signal(syscall.SIGKILL)
		case "a killed broker":
			broker.Signal(t, syscall.SIGKILL)
			k.signal(syscall.SIGINT) // consume would wait for a broker.
			broker = clitest.ServeAt(t, data)
		}
		result := k.end()
		if fault == "a full disk" {
			result.Want(t, exit.Failure, map[bool]string{true: "the command failed", false: "file too large"}[taker == "exec"])
		}
		k.check(t, broker.AMQP, k.read+result.Stdout+k.file())
	}
}

func TestReadersThatQuitLeaveTheRest(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	for _, row := range []struct {
		text    string
		removed int
		summary string
	}{
		{`"$0" consume %s | head -n 1`, 1, "1 message acknowledged; the reader has quit"},
		{`"$0" consume %s --follow | while read -r n; do [ "$n" = 3 ] && break; done`, 3, "3 messages acknowledged"},
		{`"$0" consume %s | true`, 0, "0 messages acknowledged"},
		{`"$0" consume %s --follow --exec false | true`, 0, "the reader has quit"},
		{`"$0" get %s --count 100 | head -n 2`, 2, "2 messages, 1,998 left"},
		{`"$0" consume %s --count 7 > out`, 7, "7 messages acknowledged"},
		{`"$0" consume %s > /dev/full || true`, 0, "no space left"},
	} {
		q := c.Queue(t)
		c.Run(t, numbers(1, backlog), "publish", q).Want(t, exit.OK)
		startScript(t, url, fmt.Sprintf(row.text, q)).end().Want(t, exit.OK, row.summary)
		c.Run(t, "", "consume", q).WantMessages(t, numbers(row.removed+1, backlog)).Want(t, exit.OK)
	}
}

func TestNoAckSaysThatItHasLostMessages(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "", "publish", q, "--count", "200", "--size", "1KiB").Want(t, exit.OK)
	s := startScript(t, c.URL, `exec "$0" consume --no-ack `+q)
	_, err := s.stdout.Read(make([]byte, 1))
	testsupport.Must(t, err)
	testsupport.Must(t, s.stdout.Close())
	s.end().Want(t, exit.Failure, "are lost", "leave out --no-ack")
}

// Any counted return would drop the messages of the first queue, and hide those of the second.
func TestUnremovedMessagesReturnAtNoCost(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	_, channel := clitest.Connect(t, url)
	for q, arguments := range map[string]amqp091.Table{
		"limited": {"x-queue-type": "quorum", "x-delivery-limit": 0},
		"pausing": {"x-delayed-retry-type": "all", "x-delayed-retry-min": 3_600_000},
	} {
		autoDelete := q == "pausing"
		_, err := channel.QueueDeclare(q, true, autoDelete, false, false, arguments)
		testsupport.Must(t, err)
		c.Run(t, "", "consume", q, "--requeue").Want(t, exit.OK)
		c.Run(t, numbers(1, 5), "publish", q).Want(t, exit.OK)
		c.Run(t, "", "consume", q, "--requeue").WantMessages(t, numbers(1, 5)).Want(t, exit.OK, "5 messages put back", "mirrormq peek")
		c.Run(t, "", "get", q, "--requeue", "--count", "9").WantMessages(t, numbers(1, 5)).Want(t, exit.OK, "5 in the queue", "mirrormq peek")
		startScript(t, url, `"$0" consume `+q+` | head -n 1`).end().WantMessages(t, "1\n")
		for _, row := range []struct {
			text   string
			signal syscall.Signal
		}{
			{`exec "$0" consume %s`, syscall.SIGKILL},
			{`exec "$0" get %s`, syscall.SIGKILL},
			{`exec "$0" consume %s --exec 'trap "exit 1" INT; echo started; while sleep 0.1; do :; done; exit 1'`, syscall.SIGINT},
		} {
			s := startScript(t, url, fmt.Sprintf(row.text, q))
			_, err := s.stdout.Read(make([]byte, 1))
			testsupport.Must(t, err)
			s.signal(row.signal)
			s.end()
			awaitReturns(t, url, q, 4)
		}
		startScript(t, url, `"$0" consume --count 4 `+q+` > out; cat out`).end().WantMessages(t, numbers(2, 5))
	}
	c.Run(t, "", "get", "limited").Want(t, exit.Empty)
	c.Run(t, "", "get", "pausing").Want(t, exit.NotFound) // An auto-delete queue ends once it is empty.
}

func TestExecPassesAMessageAsTextOnly(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	const code = `$(echo run) "; echo run`
	publish := []string{"publish", q, code, "--type", code, "--header", "x-note=" + code, "--header", "n:=[1,2]", "--header", "nul=a\x00b"}
	c.Run(t, "", publish...).Want(t, exit.OK)
	c.Run(t, "", "consume", q, "--exec", `cat; echo "|$MESSAGE_ROUTING_KEY|$MESSAGE_TYPE|$MESSAGE_HEADER_X_NOTE|$MESSAGE_HEADER_N"`).
		WantMessages(t, strings.Join([]string{code, q, code, code, "[1,2]\n"}, "|")).
		Want(t, exit.OK, "1 message acknowledged", "MESSAGE_HEADER_NUL has a NUL byte")
	c.Run(t, "", "publish", q, "body").Want(t, exit.OK)
	testsupport.ExpectText(t, "the command's input", c.Run(t, "", "consume", q, "--json", "--exec", "cat").Want(t, exit.OK).Stdout, `"payload":"body"`)
	c.Run(t, "", "get", q).Want(t, exit.Empty)
}

func TestAFailedCommandUsesUpOneAttempt(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	c.Run(t, "", "queue", "declare", "q", "--type", "quorum", "--delivery-limit", "2").Want(t, exit.OK)
	c.Run(t, "good\nbad\nlast\n", "publish", "q").Want(t, exit.OK)
	const handler = `m=$(cat); echo "$m"; [ "$m" != bad ]`
	c.Run(t, "", "consume", "q", "--exec", handler).Want(t, exit.Failure, "1 message acknowledged", "exit status 1").WantOut(t, "good\nbad\n")
	c.Run(t, "", "consume", "q", "--follow", "--exec", "/no/such/program").Want(t, exit.Failure, "can't run the command")
	c.Run(t, "", "consume", "q", "--follow", "--count", "1", "--exec", handler).
		WantMessages(t, "bad\nbad\nlast\n").Want(t, exit.OK, "going on in 100ms", "going on in 200ms", "1 message acknowledged")
}

func TestASlowCommandIsNoTimeout(t *testing.T) {
	t.Parallel()
	c := clitest.Shell{URL: amqpBroker(t)}
	q := c.Queue(t)
	c.Run(t, "1.2\n0\n", "publish", q).Want(t, exit.OK)
	c.Run(t, "", "consume", q, "--count", "2", "--timeout", "1s", "--exec", `sleep "$(cat)"`).Want(t, exit.OK, "2 messages acknowledged")
}
