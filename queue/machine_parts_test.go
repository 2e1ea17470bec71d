package queue

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// oneQueue returns a set that has only queue 1, without a machine.
func oneQueue(s Settings) (*queueSet, *queueState) {
	queues := newQueueSet(new(tablePools))
	return &queues, queues.add(1, s)
}

func TestARemovedQueueIsNotFoundInTheCache(t *testing.T) {
	queues, q := oneQueue(Settings{})
	before := queues.find(1)
	queues.remove(1)
	if after := queues.find(1); before != q || after != nil {
		t.Errorf("found %p and then %p, want %p and then nil", before, after, q)
	}
}

func TestALiveEntryIsReleasedWithItsLastReference(t *testing.T) {
	current := &currentEntry{index: 1}
	entries := newLiveEntries(current, new(tablePools))
	var fx Effects
	entries.retainCurrent()
	entries.retainCurrent()
	entries.endEntry(&fx)
	current.index++
	for _, want := range [][]uint64{nil, {1}} {
		entries.release(1, 1, &fx)
		if !slices.Equal(fx.Released, want) {
			t.Errorf("released %v, want %v", fx.Released, want)
		}
	}
}

func TestTheSessionTableAcceptsOnlyRisingSequences(t *testing.T) {
	sessions := newSessionTable(new(currentEntry))
	got := []bool{sessions.accept(1, 5), sessions.accept(1, 5), sessions.accept(1, 4), sessions.accept(2, 4), sessions.accept(1, 6)}
	if want := []bool{true, false, false, true, true}; !slices.Equal(got, want) {
		t.Errorf("accepted %v, want %v", got, want)
	}
}

func TestReceiptsRecognizeARepeatUntilTheyAreSwept(t *testing.T) {
	queues, q := oneQueue(Settings{})
	rs := receipts{current: new(currentEntry), queues: queues}
	isNew := func() bool { return rs.receive(q, deadLetters, Death{Stream: 7, Sequence: 1, At: 1}, 0) }
	first, repeat := isNew(), isNew()
	rs.current.now = int64(2 * streamMemory)
	rs.sweep(0)
	if late := isNew(); !first || repeat || !late {
		t.Errorf("the letter is new: %v, %v, %v, want true, false, true", first, repeat, late)
	}
}

func TestTheDeduplicatorFreesTheKeyOfAnExpiredMessage(t *testing.T) {
	_, q := oneQueue(Settings{})
	keys := deduplicator{current: &currentEntry{index: 2}, entries: new(liveEntries)}
	q.putRecord(1, record{place: 1 << 16})
	q.setOwnExpiry(1, 100)
	keys.keysOf(q).hold(1, KeyHash{1})
	before := keys.isHeld(q, KeyHash{1})
	keys.current.now = 100
	if after := keys.isHeld(q, KeyHash{1}); !before || after {
		t.Errorf("the key is held: %v, then %v, want it held only before the expiry", before, after)
	}
}

func TestPausesAndDelaysShareTheLimitOfADueOp(t *testing.T) {
	_, q := oneQueue(Settings{Retry: Retry{AfterFailure: true, Min: time.Second, Max: time.Second}})
	current := &currentEntry{index: 1}
	delays := delayer{current: current, entries: new(liveEntries), retrier: &retrier{current}}
	var fx Effects
	q.Last = 1
	q.putRecord(1, record{place: 1 << 16})
	delays.retrier.applyReturn(q, &Op{Kind: Requeue, Ranges: []entry.Range{{First: 1, Last: 1}}}, &fx)
	delays.delay(q, &Op{Kind: Enqueue, Delay: Delay{For: time.Second}}, 0, &fx)
	for i, want := range []struct{ paused, due bool }{{true, false}, {false, false}, {false, true}} {
		delays.applyDue(q, 1, &fx)
		if q.isPaused(1) != want.paused || q.has(2) != want.due {
			t.Errorf("after op %d: paused %v, due %v, want %+v", i, q.isPaused(1), q.has(2), want)
		}
		current.now += int64(time.Minute)
	}
}

func TestTheStreamWriterTrimsASegmentAtThePlannedTime(t *testing.T) {
	queues, q := oneQueue(Settings{Stream: StreamSettings{SegmentBytes: 1000, MaxAge: time.Hour, FilterBytes: 16}})
	streams := streamWriter{current: new(currentEntry), queues: queues, trimDue: math.MaxInt64}
	var fx Effects
	streams.put(q, new(Op), &fx)
	streams.sealAll(&fx)
	if q.retained() != 1 || streams.trimDue != int64(time.Hour) {
		t.Fatalf("%d messages stay for %v, want 1 for an hour", q.retained(), time.Duration(streams.trimDue))
	}
	streams.current.now = streams.trimDue
	streams.trimAll(&fx)
	if q.retained() != 0 {
		t.Errorf("%d messages remain, want none", q.retained())
	}
}

func TestTheAnnotatorGetsTheRoomOfRemovedMessagesBack(t *testing.T) {
	_, q := oneQueue(Settings{})
	var an annotator
	q.annotations = newAnnotations()
	q.annotations.byID.put(1, "note")
	an.count(q, costOf("note"))
	an.remove(q, 1, 1)
	if an.bytes != 0 || q.annotations != nil {
		t.Errorf("%d bytes and %v remain, want nothing", an.bytes, q.annotations)
	}
}
