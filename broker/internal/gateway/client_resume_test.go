package gateway

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/pause"
	"github.com/mirrormq/mirrormq/replicate"
)

// newResumingClient returns a Client with one submission. Its leader has not finished the resume.
func newResumingClient(t *testing.T) *clientUnderTest {
	u := newClientUnderTest(t, 3)
	u.Pause, u.OnOwnership = pause.New(u.Now), func() {}
	u.ledBy("b2", 1)
	u.hand("first", replicate.QuorumMajority)
	u.expect([]uint64{1})
	return u
}

func (u *clientUnderTest) tickAfter(d time.Duration) {
	u.clock = u.clock.Add(d)
	u.Tick()
}

func TestPausesDoNotInterruptAResume(t *testing.T) {
	u := newResumingClient(t)
	for range 3 {
		u.tickAfter(2 * pause.Threshold)
		u.expect(nil)
	}
	u.Receive("b2", &Message{Kind: MsgResumed, Group: u.Group, Term: 1, seq: 1})
	if u.mu.ownerships.known(u.Pause.Epoch()) {
		t.Error("the answer to a greeting from before the pauses released deliveries, want them held")
	}
	u.Tick()
	u.expect([]uint64{1}) // One greeting covers all three pauses.
}

func TestAPauseInterruptsAResumeThatNeverEnds(t *testing.T) {
	u := newResumingClient(t)
	u.tickAfter(maxHelloTimeout)
	u.expect([]uint64{1})
}

func TestASlowLeaderGetsTwiceAsLongForTheNextGreeting(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.SetLeader("b2", 1)
	u.clock = u.clock.Add(time.Second)
	u.ledBy("b2", 1)
	u.LinkBroken("b2")
	u.hand("first", replicate.QuorumMajority)
	u.LinkRestored("b2")
	u.expect([]uint64{1})
	u.tickAfter(time.Second)
	u.expect(nil)
	u.tickAfter(time.Second)
	u.expect([]uint64{1})
}
