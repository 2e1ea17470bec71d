package membership

import (
	"testing"
	"time"
)

func TestTheGracePeriodCountsOnlyOneOutageThatThisBrokerHasWatched(t *testing.T) {
	const step, memoryQueueGrace = 100 * time.Millisecond, 2 * time.Second
	var g grace
	now := time.Unix(1000, 0)
	outage := now
	passesWithin := func(d time.Duration) (passed bool) {
		for range d / step {
			passed = g.watch(now, outage) >= memoryQueueGrace
			now = now.Add(step)
		}
		return passed
	}
	if passesWithin(memoryQueueGrace - step) {
		t.Error("the grace period has passed early")
	}
	outage = now
	if passesWithin(memoryQueueGrace / 2) {
		t.Error("two short outages have used up one grace period")
	}
	now = now.Add(time.Minute)
	if passesWithin(step) {
		t.Error("a pause of this broker has used up the grace period")
	}
	if !passesWithin(memoryQueueGrace / 2) {
		t.Error("the grace period has not passed, although this broker has watched for all of it")
	}
}
