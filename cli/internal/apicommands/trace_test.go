package apicommands_test

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestTracesAreKeptFollowedAndSearched(t *testing.T) {
	t.Parallel()
	_, api := clitest.StartBroker(t)
	run := func(line string) clitest.Result { return clitest.Shell{URL: api}.Run(t, "", strings.Fields(line)...) }
	prints := func(line, want string) {
		t.Helper()
		if out := run(line).Want(t, exit.OK).Stdout; !strings.Contains(out, want) || strings.Contains(out, "\x1b") {
			t.Errorf("%s printed %q, want %q and no escape code", line, out, want)
		}
	}
	run("queue declare q").Want(t, exit.OK)
	run("trace start t --bodies --keep 7d").Want(t, exit.OK)
	run("trace start t").Want(t, exit.Refused, "another trace")
	run("trace start u --for 0s").Want(t, exit.Usage, "--for")
	run("trace extend t --for 2h").Want(t, exit.OK)
	live, kept := clitest.Start(t, "trace", "follow", "--key", "q", "--url", api), clitest.Start(t, "trace", "follow", "t", "--json", "--url", api)
	live.Stderr.WaitFor(t, "following")
	kept.Stderr.WaitFor(t, "following")
	run("publish q \x1b[2Jhello --header customer=17").Want(t, exit.OK)
	run("get q").Want(t, exit.OK)
	live.Stdout.WaitFor(t, `User "guest" acked it in queue "q".`)
	kept.Stdout.WaitFor(t, `"kind":"acked"`)
	run("trace stop t").Want(t, exit.OK)
	prints("trace list", "ended at")
	prints("trace find t --header customer=17 --since 1h", "hello")
	run("trace find t --step dead-lettered").Want(t, exit.OK, "no message matches")
	run("trace find t --queue further").Want(t, exit.OK, "no message matches", "only 100 queues of a route")
	kept.Stderr.WaitFor(t, "has ended")
	run("trace delete t --yes").Want(t, exit.OK)
	run("trace find t").Want(t, exit.NotFound, "no trace")
	if runtime.GOOS != "windows" {
		live.Signal(t, os.Interrupt)
		run("trace list").Want(t, exit.OK, "no traces")
	}
}
