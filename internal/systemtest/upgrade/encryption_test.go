package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Release 0.7.0 talks plain text. Its cluster ends encrypted under load, with the same command lines.
func TestAClusterGetsEncryptedBrokerByBroker(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make upgrade)")
	}
	old, today := testcluster.BuildRelease(t, *released), systemtest.Binary(t)
	c := testcluster.SetUp(t, testcluster.Config{Binary: old, Brokers: 3, Records: true, Args: []string{"--groups", "2", "--cluster-secret", secret}})
	load, err := c.StartLoad(t.Context(), testcluster.LoadConfig{
		Queue: "orders", Arguments: amqp091.Table{"x-queue-type": "quorum"}, Rate: 100, Window: 100, Size: 256, Seed: 1,
	})
	testsupport.Must(t, err)
	t.Cleanup(load.Close)
	restart := func(b *testcluster.Broker, end testcluster.Fault) {
		t.Helper()
		b.Upgrade(today)
		_, err := load.Play(t.Context(), end, b, 0)
		testsupport.Must(t, err)
	}
	c.Ledger.LeadersHandOver() // Each broker's switch to encryption makes its groups change their leaders.
	for _, b := range c.Brokers {
		restart(b, testcluster.Stopped)
	}
	for _, b := range c.Brokers {
		wait.For(t, b.Name+" to log that it encrypts", func() bool { return strings.Contains(b.Tail(1<<20), "between brokers is encrypted") })
	}

	before := c.Recordings()
	for _, b := range c.Brokers {
		restart(b, testcluster.Killed)
	}
	c.Ledger.LeadersStay()
	expectEncrypted(t, before, c.Recordings())
	replayed := 0
	for _, r := range before {
		if !r.Shows(`"pass"`) {
			continue
		}
		replayed++
		if answer := r.Replay(t).Received; len(answer) > 0 {
			t.Fatalf("%s answers a recorded login with %q, want no answer", r.Target, answer)
		}
	}
	if replayed == 0 {
		t.Fatal("the capture has no plain login, want those of the old release")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*wait.Patience)
	defer cancel()
	drained := load.Drain(ctx)
	counts, problems := c.Ledger.Judge()
	if problems = append(problems, c.Problems()...); len(problems) > 0 || drained != nil || counts.Confirmed == 0 {
		t.Fatalf("%v\n%s\nwant confirmed messages, and no problem", counts, errors.Join(drained, fmt.Errorf("%q", problems)))
	}
}

// expectEncrypted checks that the later of two captures has no more plain text than the earlier one.
func expectEncrypted(t *testing.T, before, after []proxy.Recording) {
	t.Helper()
	count := func(capture []proxy.Recording) (plain, encrypted int) {
		for _, r := range capture {
			if r.Shows(`"pass"`) || r.Shows("INFO {") {
				plain++
			} else if len(r.Received) > 0 {
				encrypted++
			}
		}
		return plain, encrypted
	}
	plainBefore, encryptedBefore := count(before)
	if plain, encrypted := count(after); plain != plainBefore || encrypted == encryptedBefore {
		t.Errorf("after the upgrade, the brokers made %d plain and %d encrypted connections, want only encrypted ones",
			plain-plainBefore, encrypted-encryptedBefore)
	}
}
