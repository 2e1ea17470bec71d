package apicommands_test

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestANamedReaderFollowsTheOperatorsChanges(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	shell := clitest.Shell{URL: api}
	run := func(line string) clitest.Result { return shell.Run(t, "", strings.Fields(line)...) }
	run("queue declare s --type stream").Want(t, exit.OK)
	shell.Run(t, "a\nb\nc\nd\n", "publish", "s").Want(t, exit.OK)
	run("consume s --reader n --count 1").WantMessages(t, "a\n")
	run("stream cut s 3 --dry-run").Want(t, exit.OK, `"n" (stored offset) has not read 2`)
	run("consume s --reader n").WantMessages(t, "b\nc\nd\n")
	run("stream set-offset s n first").Want(t, exit.OK)
	run("stream cut s 4").Want(t, exit.OK)
	run("consume s --reader n").WantMessages(t, "").Want(t, exit.OK, "lacks 4 unread messages")
	run("publish s e").Want(t, exit.OK)
	if got := strings.Join(strings.Fields(run("stream offsets s").Stdout), " "); got != "NAME OFFSET LAG MISSED n -1 1 4" {
		t.Errorf("got %q, want a lag of 1 and 4 missed messages", got)
	}
	run("consume s --reader n").WantMessages(t, "e\n").Want(t, exit.OK, "lacks 4 unread messages")
	run("stream delete-offset s n").Want(t, exit.OK)
	run("stream delete-offset s n").Want(t, exit.NotFound)
	if r := run("consume s --reader n").WantMessages(t, "e\n"); strings.Contains(r.Stderr, "warning") {
		t.Errorf("a new reader printed %q, want no warning", r.Stderr)
	}
}
