package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestRefusalAppliesOnlyToEarlierEpochs(t *testing.T) {
	var o ownerships
	mine := OwnershipKey{Channel: 1, Queue: 7}
	expect := func(id entry.MessageID, arrived, now uint32, want Ownership) {
		t.Helper()
		if got := o.of(mine, id, arrived, now); got != want {
			t.Errorf("message %d arrived in epoch %d and was checked in epoch %d: its ownership is %d, want %d", id, arrived, now, got, want)
		}
	}
	expect(1, 0, 1, Unknown)
	o.refuse(mine, []entry.Range{{First: 2, Last: 3}}, 1)
	expect(2, 0, 1, Unknown) // Ownership is unknown until the leader has answered all claims.
	o.finish(1)
	expect(1, 0, 1, Owned)
	expect(2, 0, 1, Reassigned)
	expect(3, 0, 1, Reassigned)
	expect(2, 1, 2, Unknown)
	o.finish(2)
	expect(2, 1, 2, Owned) // Message 2 was delivered again after the refusal.
	expect(3, 0, 2, Reassigned)
	for epoch := uint32(3); epoch < 3+2*maxRefusals; epoch++ {
		o.refuse(mine, []entry.Range{{First: 9, Last: 9}}, epoch)
		o.finish(epoch)
	}
	if len(o.finished) > maxRefusals {
		t.Errorf("the refusals of %d epochs are kept, want at most %d", len(o.finished), maxRefusals)
	}
}

// Regression test. After a pause, the Client resumed its session and claimed an unacked message. The
// leader refused the claim, and delivered the message to the same consumer again. A second pause
// then interrupted the unfinished resume. The Client treated the new delivery as reassigned, so no
// consumer ever got the message.
func TestRefusalFromUnfinishedResumeDoesNotAffectLaterDeliveries(t *testing.T) {
	var o ownerships
	mine := OwnershipKey{Channel: 1, Queue: 7}
	o.refuse(mine, []entry.Range{{First: 1, Last: 2}}, 1)
	o.refuse(mine, []entry.Range{{First: 3, Last: 3}}, 2)
	o.finish(2)
	for id, want := range []Ownership{Owned, Reassigned, Reassigned, Reassigned} {
		if got := o.of(mine, entry.MessageID(id), 0, 2); got != want {
			t.Errorf("message %d from before both pauses: ownership is %d, want %d", id, got, want)
		}
	}
	for id, want := range []Ownership{Owned, Owned, Owned, Reassigned} {
		if got := o.of(mine, entry.MessageID(id), 1, 2); got != want {
			t.Errorf("message %d from between the pauses: ownership is %d, want %d", id, got, want)
		}
	}
}
