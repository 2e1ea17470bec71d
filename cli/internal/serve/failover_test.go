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

// The test kills the broker that leads the queue while publish and consume are connected to it.
// Both commands continue, and no message is lost or printed twice.
func TestPublishAndConsumeOutliveTheirBroker(t *testing.T) {
	l := clusterAt(t)
	clitest.Run(t, "", "declare", "queue", "q", "--url", l.urls()).Want(t, exit.OK)
	leader := l.leaderOf(t, "q")
	urls := l.urls(leader)
	publisher := clitest.Start(t, "publish", "q", "--url", urls, "--count", "3000", "--size", "32", "--rate", "1500", "--window", "50")
	consumer := clitest.Start(t, "consume", "q", "--url", urls, "--follow")
	consumer.Stdout.WaitFor(t, fmt.Sprintf("%010d", 600))
	l.kill(t, leader)
	publisher.Stderr.WaitFor(t, "lost the connection to ")
	publisher.Stderr.WaitFor(t, "connected to ")
	publisher.Stderr.WaitFor(t, "3,000 messages published, 3,000 confirmed")
	consumer.Stderr.WaitFor(t, "connected to ")
	for i := 1; i <= 3000; i++ {
		consumer.Stdout.WaitFor(t, fmt.Sprintf("%010d", i))
	}
	if code := consumer.Signal(t, os.Interrupt); code != exit.OK {
		t.Errorf("exit code %d, want 0: %s", code, consumer.Stderr.WaitFor(t, ""))
	}
	lines := strings.Fields(strings.ReplaceAll(consumer.Stdout.WaitFor(t, ""), " ", "_"))
	slices.Sort(lines)
	if distinct := len(slices.Compact(slices.Clone(lines))); len(lines) != 3000 || distinct != 3000 {
		t.Errorf("%d messages were printed, %d distinct; want 3000 of each", len(lines), distinct)
	}
	if code := l.Signal(t, os.Interrupt); code != exit.OK {
		t.Errorf("exit code %d, want 0", code)
	}
}
