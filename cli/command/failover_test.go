package command

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// The test kills the broker that leads the queue while publish and consume are connected to it.
// Both commands continue, and no message is lost or printed twice.
func TestPublishAndConsumeOutliveTheirBroker(t *testing.T) {
	l := clusterAt(t)
	command(t, "", "declare", "queue", "q", "--url", l.urls()).want(t, exitOK)
	leader := l.leaderOf(t, "q")
	urls := l.urls(leader)
	publisher := start(t, "publish", "q", "--url", urls, "--count", "3000", "--size", "32", "--rate", "1500", "--window", "50")
	consumer := start(t, "consume", "q", "--url", urls, "--follow")
	consumer.stdout.waitFor(t, fmt.Sprintf("%010d", 600))
	l.kill(t, leader)
	publisher.stderr.waitFor(t, "lost the connection to ")
	publisher.stderr.waitFor(t, "connected to ")
	publisher.stderr.waitFor(t, "3,000 messages published, 3,000 confirmed")
	consumer.stderr.waitFor(t, "connected to ")
	for i := 1; i <= 3000; i++ {
		consumer.stdout.waitFor(t, fmt.Sprintf("%010d", i))
	}
	if code := consumer.signal(t, os.Interrupt); code != exitOK {
		t.Errorf("exit code %d, want 0: %s", code, consumer.stderr.waitFor(t, ""))
	}
	lines := strings.Fields(strings.ReplaceAll(consumer.stdout.waitFor(t, ""), " ", "_"))
	slices.Sort(lines)
	if distinct := len(slices.Compact(slices.Clone(lines))); len(lines) != 3000 || distinct != 3000 {
		t.Errorf("%d messages were printed, %d distinct; want 3000 of each", len(lines), distinct)
	}
	if code := l.signal(t, os.Interrupt); code != exitOK {
		t.Errorf("exit code %d, want 0", code)
	}
}
