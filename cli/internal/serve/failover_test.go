package serve

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

// The test kills the broker that leads the queue while the commands "publish" and "consume" are
// connected to that broker. Both commands continue, and no message is lost or printed twice.
func TestPublishAndConsumeOutliveTheirBroker(t *testing.T) {
	t.Parallel()
	l := clusterAt(t)
	clitest.Run(t, "", "queue", "declare", "q", "--url", l.urls()).Want(t, exit.OK)
	leader := l.leaderOf(t, "q")
	urls := l.urls(leader)
	consumer := clitest.Start(t, "consume", "q", "--url", urls, "--follow")
	publisher := clitest.Start(t, "publish", "q", "--url", urls, "--rate", "1500", "--window", "50")
	feed := func(first, last int) {
		for i := first; i <= last; i++ {
			fmt.Fprintf(publisher.Stdin, "%010d\n", i)
		}
	}
	feed(1, 2500) // The remaining lines are fed after the kill, so the publisher is still running then.
	consumer.Stdout.WaitFor(t, fmt.Sprintf("%010d", 600))
	l.kill(t, leader)
	feed(2501, 3000)
	publisher.Stdin.Close()
	publisher.Stderr.WaitFor(t, "lost the connection to ")
	publisher.Stderr.WaitFor(t, "connected to ")
	publisher.Stderr.WaitFor(t, "3,000 messages published, 3,000 confirmed")
	consumer.Stderr.WaitFor(t, "connected to ")
	consumer.Stdout.Await("\n", 3000) // If fewer lines arrive, the check below reports the missing messages.
	if code := consumer.Signal(t, os.Interrupt); code != exit.OK {
		t.Errorf("exit code %d, want 0: %s", code, consumer.Stderr.WaitFor(t, ""))
	}
	lines := slices.Sorted(strings.Lines(consumer.Stdout.WaitFor(t, "")))
	if len(lines) != 3000 {
		t.Errorf("BROKEN PROMISE: %d messages were printed, want 3000", len(lines))
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, fmt.Sprintf("%010d", i+1)) {
			t.Fatalf("BROKEN PROMISE: got %q, want message %d exactly once", line, i+1)
		}
	}
	if code := l.Signal(t, os.Interrupt); code != exit.OK {
		t.Errorf("exit code %d, want 0", code)
	}
}
