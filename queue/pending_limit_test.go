package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const testPendingLimit = 2 * leastPendingBytes

// endAll requeues or acks each delivery, until the dispatcher delivers nothing more.
func (s *side) endAll(requeue bool) (ids []entry.MessageID) {
	for given := s.dispatch(); len(given) > 0; given = s.dispatch() {
		var ops []byte
		for _, d := range given {
			ids = append(ids, d.Message)
			if requeue {
				s.d.Requeue(d.Channel, d.Queue, one(d.Message))
				ops = AppendRequeue(ops, d.Queue, one(d.Message))
			} else {
				ops = AppendSettle(ops, d.Queue, one(d.Message))
			}
		}
		s.apply(0, ops)
	}
	return ids
}

func TestPausesAndKeysStayWithinTheirLimit(t *testing.T) {
	const n = 4000
	for header, each := range map[string]int{"": pauseBytes, "k": pauseBytes + lineBytes} {
		s := sideWith(Settings{GroupHeader: header, Retry: Retry{AfterFailure: true, Min: time.Hour, Max: time.Hour}})
		s.publishKeys(1, nil, 1, n)
		want := testPendingLimit/each + 1
		for _, paused := range []int{want, 0} { // The second leader finds the limit reached.
			s.changeLeader()
			s.d.LimitPending(testPendingLimit)
			must(s.d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1}))
			if got := len(s.endAll(true)); got != paused {
				t.Errorf("header %q: %d messages begin a pause, want %d", header, got, paused)
			}
			if _, left, ok := s.d.Get(1, 2, false); ok || left > 0 || !slices.Equal(s.d.TakeLimited(), []entry.QueueID{1}) {
				t.Errorf("header %q: Get returns %v with %d left, want an empty answer, and the queue reported once", header, ok, left)
			}
		}
		s.sweep(t, 2*time.Hour)
		if acked := s.endAll(false); len(acked) != n || !slices.IsSorted(acked) || s.d.pendingUse.bytes != 0 {
			t.Errorf("BROKEN PROMISE: header %q: %d messages come after the pause, and %d bytes stay; want %d in order, and 0",
				header, len(acked), s.d.pendingUse.bytes, n)
		}
	}
}

func TestAQueueAtTheLimitLeavesOthersAShareAndThenItsRoom(t *testing.T) {
	const n = 1000
	s := sideWith(Settings{GroupHeader: "k"}, Settings{GroupHeader: "k"})
	s.d.LimitPending(testPendingLimit)
	var ops []byte
	for key := range int32(n) {
		ops = withKey(ops, key, 1, 2)
	}
	s.apply(1, ops)
	expectUnacked := func(q entry.QueueID, bytes uint64) {
		t.Helper()
		for len(s.dispatch()) > 0 {
		}
		if got, want := s.d.Unacked(q), bytes/lineBytes+1; got != want {
			t.Errorf("queue %d has %d unacked messages, want %d", q, got, want)
		}
	}
	must(s.d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1}))
	expectUnacked(1, testPendingLimit)
	must(s.d.Attach(Consumer{ID: 2, Channel: 2, Queue: 2}))
	expectUnacked(2, leastPendingBytes)
	s.apply(1, AppendDelete(nil, 1, false))
	expectUnacked(2, testPendingLimit)
}
