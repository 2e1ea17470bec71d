package serve

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestCommandsListAndRestartAStaticShovel(t *testing.T) {
	t.Parallel()
	const shovels = `{good: {src-uri: 'amqp://', src-queue: a, dest-uri: 'amqp://', dest-queue: b}, bad: {colour: red}}`
	wantPrinted(t, clitest.Run(t, "", "serve", "--check", "--data", t.TempDir(), "--amqp", "-", "--http", "-", "--shovels", shovels),
		"good starts", "bad stays stopped: Unrecognised terms: colour")
	s := clitest.ServeAt(t, t.TempDir(), "--shovels", shovels)
	s.Stderr.WaitFor(t, "a link is running")
	wantPrinted(t, clitest.Run(t, "", "shovel", "list", "--api", s.HTTP), "(static)", "stopped", "colour")
	wantPrinted(t, clitest.Run(t, "", "shovel", "restart", "good", "--api", s.HTTP), "was restarted, and runs")
	clitest.Run(t, "", "shovel", "delete", "good", "--api", s.HTTP).Want(t, exit.Failure, "is static")
	s.End(t)
}

// wantPrinted expects a command to succeed, and to print each of the texts.
func wantPrinted(t *testing.T, r clitest.Result, texts ...string) {
	t.Helper()
	r.Want(t, exit.OK)
	for _, text := range texts {
		if !strings.Contains(r.Stdout+r.Stderr, text) {
			t.Errorf("the command printed %s%s, want %q", r.Stdout, r.Stderr, text)
		}
	}
}
