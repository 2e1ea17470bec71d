package serve

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
)

// The test runs the README's tour twice: without pauses, and with the kill delayed until messages
// flow. The tour kills the queue's leader, which also serves the publisher and the consumer. Every
// message must arrive exactly once.
func TestTheTour(t *testing.T) {
	t.Parallel()
	t.Run("without pauses", func(t *testing.T) { tour(t, "") })
	t.Run("kill while messages flow", func(t *testing.T) {
		tour(t, `until [ "$(wc -l < got)" -ge 500 ]; do sleep 0.1; done; kill`)
	})
}

// tour runs the README's commands that follow `make run`, with fewer messages. If the string
// argument is not empty, it replaces the word `kill` at the start of a script line.
func tour(t *testing.T, kill string) {
	t.Parallel()
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(self, filepath.Join(dir, "mirrormq")); err != nil {
		t.Fatal(err)
	}
	l := clusterIn(t, filepath.Join(dir, "data"))
	script := strings.ReplaceAll(tourCommands(t), "30000", "3000")
	if kill != "" {
		script = strings.Replace(script, "\nkill", "\n"+kill, 1)
	}
	shell := exec.CommandContext(t.Context(), "sh", "-e", "-c", script)
	shell.Dir, shell.Env = dir, append(os.Environ(), clitest.AsCommand+"=1")
	said := clitest.NewWatched()
	shell.Stderr = said
	out, err := shell.Output()
	if err != nil {
		t.Fatalf("the tour failed: %v: %s\n%s", err, out, said.WaitFor(t, ""))
	}
	if !strings.Contains(string(out), "first message\n") || !strings.Contains(string(out), "\n3000\n") {
		t.Errorf("BROKEN PROMISE: want the first message and 3000 other distinct messages, got:\n%s\n%s", out, said.WaitFor(t, ""))
	}
	for _, want := range []string{"DOWN", "0 unclean"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("want %q in:\n%s\n%s", want, out, said.WaitFor(t, ""))
		}
	}
	if !strings.Contains(l.Stderr.WaitFor(t, " has died: signal: killed"), "start it again with: ") {
		t.Error("the cluster doesn't say how to start the killed broker")
	}
}

// tourCommands returns the README's code blocks that run the program built by make.
func tourCommands(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	script := ""
	for i, block := range strings.Split(string(page), "\n```") {
		if i%2 == 1 && strings.Contains(block, "\n./mirrormq ") {
			script += block
		}
	}
	if strings.Count(script, "\nkill -9 ") != 1 {
		t.Fatalf("want exactly one kill -9 in the README's tour: %s", script)
	}
	return script
}
