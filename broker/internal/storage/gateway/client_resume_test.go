package gateway

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

// newPausableClient returns a Client with a session and one pending submission.
func newPausableClient(t *testing.T) *clientUnderTest {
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

// answerCheck answers the Client's last call. That call asks whether the session has survived a pause
// of the process. The helper then verifies the ownership of a delivery from before the pause.
func (u *clientUnderTest) answerCheck(want Ownership) {
	u.t.Helper()
	u.hearReply("b2", 1, u.mu.calls.last, groupmsg.NewReply(nil))
	if got := u.OwnershipOf(OwnershipKey{}, 1, 0, u.Pause.Epoch()); got != want {
		u.t.Errorf("the ownership of a delivery from before the pause is %d, want %d", got, want)
	}
}

func TestPausesDoNotRestartALiveSession(t *testing.T) {
	u := newPausableClient(t)
	for range 3 {
		u.tickAfter(2 * pause.Threshold)
	}
	u.answerCheck(Unknown) // The answer proves nothing, because the call was sent before the last pause.
	u.Tick()
	u.answerCheck(Owned)
	u.expect(nil)
}

func TestASessionThatDidNotSurviveAPauseIsResumed(t *testing.T) {
	u := newPausableClient(t)
	u.tickAfter(2 * pause.Threshold)
	u.hear("b2", 1, groupmsg.NotLeader{})
	u.Tick()
	u.expect([]uint64{1})
	u.ledBy("b2", 1)
	u.answerCheck(Unknown) // Only Resumed can release the deliveries now.
}

func TestAClientResumesIfItsCheckIsNeverAnswered(t *testing.T) {
	u := newPausableClient(t)
	u.tickAfter(2 * pause.Threshold)
	u.tickAfter(maxHelloTimeout)
	u.expect([]uint64{1})
}

func TestASlowLeaderGetsTwiceAsLongForTheNextGreeting(t *testing.T) {
	u := newClientUnderTest(t, 3)
	u.SetLeader("b2", 1)
	u.clock = u.clock.Add(time.Second)
	u.ledBy("b2", 1)
	u.LaneBroken("b2")
	u.hand("first", replicate.QuorumMajority)
	u.LaneRestored("b2")
	u.expect([]uint64{1})
	u.tickAfter(time.Second)
	u.expect(nil)
	u.tickAfter(time.Second)
	u.expect([]uint64{1})
}

func TestDeliveryReassignedDuringAPauseIsDropped(t *testing.T) {
	u := newPausableClient(t)
	u.tickAfter(2 * pause.Threshold)
	for range 2 { // The leader answers the Hello from before the pause, and then the next Hello.
		u.ledBy("b2", 1)
		u.hear("b2", 1, groupmsg.Reassigned{Messages: []entry.Range{{First: 1, Last: 1}}})
		u.hear("b2", 1, groupmsg.Resumed{})
	}
	u.answerCheck(Reassigned)
}
