package queuegroup

import (
	"testing"
	"time"
)

func TestAQueueThatIsBeingDeletedIsNotCheckedAgain(t *testing.T) {
	now := time.Unix(1000, 0)
	var timers queueTimers
	timers.start(func() time.Time { return now })
	timers.watch(1, time.Hour)
	timers.watch(2, time.Minute)
	if q := timers.next(now); q != nil {
		t.Fatalf("queue %d is due at once, want none", q.id)
	}
	timers.setDeleting(timers.next(now.Add(time.Minute)))
	if at, _ := timers.nextCheck(); !timers.isDeleting(2) || at.Sub(now) != time.Hour {
		t.Errorf("queue 2 is being deleted: %v, and the next check is in %v; want true and one hour", timers.isDeleting(2), at.Sub(now))
	}
}
