package queue

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// moveTo gives queue 1 to another group, which then serves it.
func (g *moveGroup) moveTo(to *moveGroup, hold uint64) {
	copies, handOver := g.freeze(hold)
	to.submit(copies)
	to.submit(handOver)
	to.submit(AppendArrived(nil, 1))
}

func TestEachMoveKeepsTheMarksOfARecovery(t *testing.T) {
	first, second := twoGroups(Settings{}, "abc")
	first.submit(AppendSettle(AppendReserve(nil, 1, 9), 1, one(2)))
	first.changeLeader()
	first.d.Recovered() // The former leader has delivered the second message, so the first one comes out of order.
	first.moveTo(second, 10)
	second.expectLiving(t, 1, "[ar c]")

	_, third := twoGroups(Settings{}, "")
	second.moveTo(third, 20)
	third.expectLiving(t, 1, "[ar c]")
	if mark := third.m.queues.find(1).HighWater; mark != 9 {
		t.Errorf("the high-water mark is %d, want 9: a later recovery needs it to find the delivered messages", mark)
	}
}

func TestTheEffectsTellEachStepOfAnArrival(t *testing.T) {
	from, to := twoGroups(Settings{}, "a")
	from.submit(AppendReserve(nil, 1, 9))
	if _, _, found := from.d.Get(1, client, false); !found {
		t.Fatal("the queue has delivered nothing")
	}
	copies, handOver := from.freeze(10)
	queue := []entry.QueueID{1}
	fx := to.submit(append(copies, handOver...))
	if !slices.Equal(fx.Created, queue) || !slices.Equal(fx.HandedOver, queue) {
		t.Errorf("the handover has created %v and handed over %v, want the queue in both", fx.Created, fx.HandedOver)
	}
	fx = to.submit(AppendArrived(nil, 1))
	if !slices.Equal(fx.Thawed, queue) || !slices.Equal(fx.Arrived, queue) {
		t.Errorf("the arrival has thawed %v and completed %v, want the queue in both", fx.Thawed, fx.Arrived)
	}
	if awaited := to.moving().Unreported(); len(awaited) > 0 {
		t.Errorf("the served queue still awaits reports of %v, want none", awaited)
	}
}

func TestAnArrivalDoesNotThawAQueueThatIsLeaving(t *testing.T) {
	from, to := twoGroups(Settings{}, "a")
	from.moveTo(to, 10)
	to.submit(AppendFreeze(nil, 1, 20))
	for name, g := range map[string]*moveGroup{"first": from, "second": to} {
		g.submit(AppendArrived(nil, 1))
		if !g.m.IsFrozen(1) {
			t.Errorf("BROKEN PROMISE: a late op has thawed the queue in its %s group, want it frozen", name)
		}
	}
}

func TestAMovedQueueThatIsFullSaysSoToARepeatedPublish(t *testing.T) {
	from, to := twoGroups(Settings{LimitsLength: true, MaxLength: 1, Overflow: RejectPublish}, "a")
	from.moveTo(to, 10)
	payload := AppendSubmission(AppendBatch(nil, to.clock()), 5, 1, enqueueText(nil, "b", 1))
	for attempt := range 2 {
		var fx Effects
		must(to.m.Apply(to.m.Applied()+1, payload, &fx))
		if got := fx.Results[0].Ops; len(got) != 1 || got[0].Code != Full {
			t.Errorf("attempt %d has the results %+v, want %v", attempt, got, Full)
		}
	}
}

func TestAMoveSeesInheritedRoom(t *testing.T) {
	g, _ := twoGroups(Settings{LimitsLength: true, MaxLength: 5}, "a")
	g.d.Inherit(g.m.Applied())
	if !g.moving().HasInheritedRoom() {
		t.Error("the queue has no inherited room, want some")
	}
	g.submit(AppendSettle(nil, 1, one(1)))
	if g.moving().HasInheritedRoom() {
		t.Error("the queue has inherited room, want none once that message is gone")
	}
}

func TestAPageOfACopyingEndsWithItsRange(t *testing.T) {
	g, _ := twoGroups(Settings{}, "abc")
	if page := g.moving().Messages(entry.Range{First: 1, Last: 2}, 9); len(page) != 2 {
		t.Errorf("the page has %+v, want two messages", page)
	}
}

func TestTheNewGroupRemovesADroppedMessage(t *testing.T) {
	from, to := twoGroups(Settings{}, "ab")
	from.submit(AppendDrop(nil, 1, one(1)))
	from.moveTo(to, 10)
	var removable []entry.Range
	to.d.Removable(func(_ entry.QueueID, _ Cause, ranges []entry.Range) { removable = append(removable, ranges...) })
	if !slices.Equal(removable, one(1)) {
		t.Errorf("the new group removes %v, want the dropped message", removable)
	}
}

func TestWhatAMovedQueueRemembersCountsTowardsItsGroupsBounds(t *testing.T) {
	from, to := twoGroups(Settings{Vhost: "/"}, "")
	from.submit(enqueueText(AppendKeptLetter(nil, Death{Stream: 9, Sequence: 1}, 0), "a", 1))
	for _, producer := range []string{"older", "newer"} {
		*from.now += time.Second
		from.submit(publishes([]entry.QueueID{1}, producer, 1))
	}
	to.m.producers.maxBytes = 2 * producerBytes
	from.moveTo(to, 10)
	if got := to.m.receipts.runs[deadLetters]; got != 1 {
		t.Errorf("the group counts %d runs of received dead letters, want 1", got)
	}
	if got := to.m.queues.find(1).arrival.producers; len(got) != 1 {
		t.Errorf("the queue remembers the producers %+v, want only the newer one", got)
	}
}

func TestAMoveKeepsTheEarliestOfManyDelayedMessagesFirst(t *testing.T) {
	from, to := twoGroups(Settings{}, "")
	from.submit(slices.Concat(delayedOps(600, time.Hour, 1), delayedOps(1, time.Minute, 1)))
	from.moveTo(to, 10)
	info, _ := to.m.Queue(1)
	if left := time.Duration(info.NextDue - to.clock()); left != time.Minute {
		t.Errorf("the next message is due in %v, want a minute", left)
	}
}

func TestTheNewGroupReadsACrowdedEntryOfCopiesInAdvance(t *testing.T) {
	from, to := twoGroups(Settings{}, "")
	from.submit(enqueueText(nil, strings.Repeat("b", crowdedOffset), 1))
	from.submit(delayedOps(1, time.Hour, 1))
	from.moveTo(to, 10)
	if got := to.m.TakeCrowdedEntries(); len(got) != 1 {
		t.Errorf("the crowded entries are %v, want that of the copies", got)
	}
}

func TestAMoveKeepsTheDeliveryCountOfADelayedMessage(t *testing.T) {
	from, to := twoGroups(Settings{}, "")
	from.submit(enqueueText(AppendDelay(AppendRestored(nil, &Backlogged{Deliveries: 2}), Delay{For: time.Hour}), "a", 1))
	from.moveTo(to, 10)
	if got := to.moving().Messages(entry.Range{First: FirstDelayed, Last: FirstDelayed}, 9); len(got) != 1 || got[0].Deliveries != 2 {
		t.Errorf("the delayed messages are %+v, want one with 2 deliveries", got)
	}
}

func TestAFrozenQueueCountsThePublishesThatItRefuses(t *testing.T) {
	g, _ := twoGroups(Settings{}, "")
	fx := g.submit(enqueueText(AppendFreeze(nil, 1, 10), "a", 1))
	if want := []Removed{{1, figures.Refused, 1}}; !slices.Equal(fx.Removed, want) {
		t.Errorf("the queue counts %+v, want %+v", fx.Removed, want)
	}
}
