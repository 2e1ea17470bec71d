package amqpcommands

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// consume gives up each message that publish has read. So each must be in the target, in the source or in the saved input.
func TestAPipeFromConsumeIntoPublishLosesNothing(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	self, err := os.Executable()
	testsupport.Must(t, err)
	var all []string
	for i := range 600 {
		all = append(all, fmt.Sprintf("%04d", i))
	}
	for _, row := range []struct{ name, consume, publish, format string }{
		{"a full target", "--json", "target --input json", "json"},
		{"a refusing target", "", "target", "body"},
		{"a target that drops its head", "", "ring", "body"},
		{"a missing target", "", "missing", "body"},
		{"a missing target of records", "--json", "missing --input json", "json"},
		{"one body for a missing target", "--count 1 --output raw", "missing --file -", "body"},
		{"one body", "--count 1 --output raw", "target --file -", "body"},
		{"a refused login", "", "target --vhost missing", "body"},
		{"a count", "", "target --count 5", "body"},
		{"a count of records", "--json", "target --input json --count 5", "json"},
	} {
		c.Run(t, "", "queue", "declare", "target", "--max-length", "10", "--overflow", "reject-publish").Want(t, exit.OK)
		c.Run(t, "", "queue", "declare", "ring", "--max-length", "10").Want(t, exit.OK)
		c.Run(t, strings.Join(all, "\n"), "publish", "source", "--declare").Want(t, exit.OK)
		saved := t.TempDir()
		script := exec.Command("sh", "-c", fmt.Sprintf(`"$0" consume source %s | "$0" publish %s`, row.consume, row.publish), self)
		script.Env = append(os.Environ(), clitest.AsCommand+"=1", "MIRRORMQ_URL="+url, "TMPDIR="+saved)
		said, _ := script.CombinedOutput()
		files, err := filepath.Glob(filepath.Join(saved, "*"))
		testsupport.Must(t, err)
		for _, file := range files {
			text, err := os.ReadFile(file)
			testsupport.Must(t, err)
			c.Run(t, string(text), "publish", "source", "--input", row.format).Want(t, exit.OK)
			testsupport.ExpectText(t, "the output", string(said), file)
		}
		var got []string
		for _, queue := range []string{"target", "ring", "source"} {
			got = append(got, strings.Fields(c.Run(t, "", "consume", queue).Stdout)...)
		}
		slices.Sort(got)
		if !slices.Equal(got, all) {
			t.Errorf("BROKEN PROMISE: %s: %d messages are left, want each of the %d once\n%s", row.name, len(got), len(all), said)
		}
	}
}

// shell runs a script in which $0 is the command.
func shell(t *testing.T, url, script string) error {
	t.Helper()
	self, err := os.Executable()
	testsupport.Must(t, err)
	command := exec.Command("sh", "-c", script, self)
	command.Env = append(os.Environ(), clitest.AsCommand+"=1", "MIRRORMQ_URL="+url, "TMPDIR="+t.TempDir())
	return command.Run()
}

func TestAnIndirectMoveStopsAtAFullQueue(t *testing.T) {
	t.Parallel()
	for _, script := range []string{
		`"$0" consume source --exec "'$0' publish ring --file -"`,
		`"$0" consume source | cat | "$0" publish ring --keep-limits`,
	} {
		url, _ := clitest.StartBroker(t)
		c := clitest.Shell{URL: url}
		c.Run(t, "", "queue", "declare", "ring", "--max-length", "2").Want(t, exit.OK)
		c.Run(t, "1\n2\n3\n", "publish", "source", "--declare").Want(t, exit.OK)
		err := shell(t, url, script)
		if got := strings.Join(strings.Fields(c.Run(t, "", "consume", "ring").Stdout), " "); got != "1 2" || err == nil {
			t.Errorf("%s left %q with the error %v, want the first two messages and an error", script, got, err)
		}
	}
}

func TestTheLinesOfConsumeStayAsTheyAre(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	bodies := []string{"\xff\xfeab", "c\r", "\ufeffd", ""}
	for _, body := range bodies {
		c.Run(t, body, "publish", "source", "--declare", "--file", "-").Want(t, exit.OK)
	}
	testsupport.Must(t, shell(t, url, `"$0" consume source | "$0" publish target --declare`))
	if got, want := c.Run(t, "", "consume", "target").Stdout, strings.Join(bodies, "\n")+"\n"; got != want {
		t.Errorf("the target had %q, want %q", got, want)
	}
}

// New messages are no move: the user's limit is meant to drop the oldest.
func TestLinesOfAnotherProgramObeyTheQueuesOverflow(t *testing.T) {
	t.Parallel()
	url, _ := clitest.StartBroker(t)
	c := clitest.Shell{URL: url}
	c.Run(t, "", "queue", "declare", "ring", "--max-length", "2").Want(t, exit.OK)
	testsupport.Must(t, shell(t, url, `seq 5 | "$0" publish ring`))
	if got := c.Run(t, "", "consume", "ring").Stdout; got != "4\n5\n" {
		t.Errorf("the queue had %q, want the last two lines", got)
	}
}

// The rate keeps the command from publishing more than its first line.
func TestASignalSavesTheInputOfAPipe(t *testing.T) {
	t.Parallel()
	self, err := os.Executable()
	testsupport.Must(t, err)
	for _, first := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(first) {
			continue // The command would inherit that.
		}
		url, _ := clitest.StartBroker(t)
		c := clitest.Shell{URL: url}
		queue, saved := c.Queue(t), t.TempDir()
		command := exec.Command(self, "publish", queue, "--rate", "0.001")
		command.Env = append(os.Environ(), clitest.AsCommand+"=1", "MIRRORMQ_URL="+url, "TMPDIR="+saved)
		input, err := command.StdinPipe()
		testsupport.Must(t, err)
		testsupport.Must(t, command.Start())
		t.Cleanup(func() { _ = command.Process.Kill(); _ = command.Wait() })
		_, err = io.WriteString(input, "a\nb\nc\n")
		testsupport.Must(t, err)
		wait.For(t, "the first message", func() bool { return c.Run(t, "", "peek", queue).Stdout == "a\n" })

		testsupport.Must(t, command.Process.Signal(first))
		testsupport.Must(t, command.Process.Signal(syscall.SIGTERM)) // timeout(1) sends a second signal at once.
		wait.For(t, "the rest in a file", func() bool {
			files, _ := filepath.Glob(filepath.Join(saved, "*"))
			if len(files) != 1 {
				return false
			}
			text, _ := os.ReadFile(files[0])
			return strings.HasSuffix(string(text), "b\nc\n")
		})
	}
}
