package apicommands_test

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestDelayedMessagesAreListedCancelledAndReleased(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	run("queue declare q").Want(t, exit.OK)
	run("publish q first --delay 2h").Want(t, exit.OK)
	run("publish q more --delay 2h --count 1100").Want(t, exit.OK)
	run("get q").Want(t, exit.Empty, "only 1,101 delayed messages")
	row := strings.Fields(run("delayed list q --match first").Want(t, exit.OK).Stdout)[4:]
	if len(row) != 4 || row[3] != "first" {
		t.Fatalf("the list has the cells %q, want one row for the first message", row)
	}
	run("delayed cancel q").Want(t, exit.Usage, "--all")
	run("delayed cancel q --id=").Want(t, exit.Usage, "--id is empty")
	run("delayed list missing").Want(t, exit.NotFound, "no queue")
	run("delayed release q --id "+row[0]).Want(t, exit.OK)
	run("delayed cancel q --id "+row[0]).Want(t, exit.NotFound, "no longer delayed")
	if out := run("delayed cancel q --all --json").Want(t, exit.OK).Stdout; !strings.Contains(out, "1100") {
		t.Errorf("cancelling printed %s, want 1100 messages", out)
	}
	run("get q").WantOut(t, "first\n")
}

func TestAReleaseStopsAtAFullQueue(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	run("queue declare short --max-length 5").Want(t, exit.OK)
	run("publish short m --delay 2h --count 7").Want(t, exit.OK)
	run("delayed release short --all").Want(t, exit.Undelivered, "max-length 5", "stay delayed")
	run("consume short").Want(t, exit.OK, "5 messages acknowledged")
	run("delayed release short --all").Want(t, exit.OK)
	run("consume short").Want(t, exit.OK, "2 messages acknowledged")
}
