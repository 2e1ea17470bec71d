package queue

import (
	"bytes"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// threeReady returns a queue with the ready messages 1 to 3, and their ownership, without a dispatcher.
func threeReady(s Settings) (*dispatchQueue, *ownership) {
	_, q := oneQueue(s)
	for range 3 {
		q.Last++
		q.putRecord(uint64(q.Last), record{place: 1 << 16})
	}
	dq := &dispatchQueue{state: q, top: newDispatchLevel(&q.Level, 0)}
	dq.owners.pool = new(pool[uint32])
	reports := new(unackedReports)
	return dq, &ownership{scheduler: &scheduler{reports: reports}, reports: reports}
}

func TestOnlyTheOwnersAckSchedulesItsQueue(t *testing.T) {
	dq, owners := threeReady(Settings{})
	c := &consumer{Consumer: Consumer{Prefetch: 1}, queue: dq, channel: &channel{id: 1}}
	owners.addConsumer(c)
	owners.set(dq, 1, c.slot)
	owners.addUnacked(c)
	for _, from := range []ChannelID{2, 1} {
		owners.takeFrom(from, dq, []entry.Range{{First: 1, Last: 1}}, firstSettling, func(uint64) {})
		if want := from == 1; slices.Contains(owners.scheduler.pending, dq) != want {
			t.Errorf("after an ack of channel %d, the queue is scheduled: %v, want %v", from, !want, want)
		}
	}
}

func TestAChangeOfUnackedMessagesIsReportedOnce(t *testing.T) {
	dq, owners := threeReady(Settings{LimitsLength: true, Overflow: RejectPublish})
	for _, want := range [][]byte{appendReportUnacked(nil, 1, 1, 0, 0), nil} {
		owners.set(dq, 1, firstSettling)
		if got := owners.reports.append(nil, map[entry.QueueID]*dispatchQueue{1: dq}); !bytes.Equal(got, want) {
			t.Errorf("the report is %x, want %x", got, want)
		}
	}
}

func TestTheRemoverExpiresMessagesBeforeItDropsTheHead(t *testing.T) {
	dq, owners := threeReady(Settings{LimitsLength: true, MaxLength: 1})
	rm := remover{now: new(int64(100)), entries: new(liveEntries), owners: owners}
	dq.state.setOwnExpiry(1, 100)
	rm.scheduleExpiry(dq)
	rm.checkLength(dq)
	var causes []Cause
	rm.collect(func(_ entry.QueueID, why Cause, _ []entry.Range) { causes = append(causes, why) })
	if want := []Cause{Expired, MaxLength}; !slices.Equal(causes, want) || dq.ready() != 1 {
		t.Errorf("%d messages remain after %v, want 1 after %v", dq.ready(), causes, want)
	}
}

func TestAMessageAboveTheMarkAsksForAReserve(t *testing.T) {
	dq, _ := threeReady(Settings{})
	var marks highWaterMarks
	if marks.mayDeliver(dq, &dq.top, 1) || !marks.needsReserve {
		t.Fatal("want the message to wait for a higher mark")
	}
	if got, want := marks.appendReserves(nil, 0), AppendReserve(nil, 1, minMargin); !bytes.Equal(got, want) {
		t.Errorf("the ops are %x, want %x", got, want)
	}
}

func TestTheLatestActivationWinsUnderANewLeader(t *testing.T) {
	dq, _ := threeReady(Settings{SingleActive: true})
	single := activeConsumers{current: new(currentEntry)}
	for i, precedence := range []uint64{1, activeFlag | 5, activeFlag | 3} {
		single.setPrecedence(&consumer{Consumer: Consumer{ID: ConsumerID(i + 1), Precedence: precedence}, queue: dq})
	}
	if dq.active.ID != 2 {
		t.Errorf("consumer %d is active, want 2", dq.active.ID)
	}
}

func TestThePlannerProposesEachDueOpOnce(t *testing.T) {
	var timers duePlanner
	timers.due.set(1, 1)
	for now, want := range [][]byte{nil, AppendDue(nil, 1, maxDue), nil} {
		if got := timers.appendDue(nil, int64(now)); !bytes.Equal(got, want) {
			t.Errorf("at %d the ops are %x, want %x", now, got, want)
		}
	}
}
