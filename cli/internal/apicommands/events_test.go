package apicommands_test

import (
	"os"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

func TestEventsAreSearchedAndFollowed(t *testing.T) {
	t.Parallel()
	_, at := clitest.StartBroker(t)
	run := func(args ...string) clitest.Result { return clitest.Shell{URL: at}.Run(t, "", args...) }
	run("vhost", "add", "red\x1b[31m").Want(t, exit.OK)
	out := run("events", "--by", "guest", "--since", "1h", "vhost.created", "RED").Want(t, exit.OK).Stdout
	if strings.Count(out, "\n") != 1 || !strings.Contains(out, "by guest from 127.0.0.1:") || strings.Contains(out, "\x1b") {
		t.Errorf("got %q, want one line with the author, and no control character", out)
	}
	run("events", "--by", "nobody").Want(t, exit.OK, "no such changes")
	run("events", "--limit", "1").Want(t, exit.OK, "raise --limit")

	following := clitest.Start(t, "events", "--url", at, "--follow", "--json", "vhost.created")
	following.Stdout.WaitFor(t, "red")
	run("vhost", "add", "green").Want(t, exit.OK)
	if out := following.Stdout.WaitFor(t, "green"); strings.Count(out, `"kind"`) != 2 {
		t.Errorf("got %s, want each event once", out)
	}
	following.Signal(t, os.Interrupt)
}
