package gateway

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestRefusedClaimsFollowAMovedQueue(t *testing.T) {
	moved, other := OwnershipKey{Channel: 1, Queue: 7}, OwnershipKey{Channel: 1, Queue: 8}
	from, to := NewClient(Config{Group: 1}), NewClient(Config{Group: 2})
	from.mu.ownerships.refuse(moved, []entry.Range{{First: 3, Last: 3}}, 1)
	from.mu.ownerships.refuse(other, []entry.Range{{First: 3, Last: 3}}, 1)
	from.mu.ownerships.finish(1)
	to.mu.ownerships.finish(1)

	passOn(moved.Queue, from, to, 1)

	if got := to.OwnershipOf(moved, 3, 0, 1); got != Reassigned {
		t.Errorf("the refused message has the ownership %d, want Reassigned", got)
	}
	if to.OwnershipOf(moved, 4, 0, 1) != Owned || to.OwnershipOf(other, 3, 0, 1) != Owned {
		t.Error("another message is not owned, want only the refusals of the moved queue")
	}
}
