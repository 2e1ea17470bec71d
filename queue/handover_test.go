package queue

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// sealAndTakeOver seals queue 1, and returns the op for its next group.
func (s *side) sealAndTakeOver(t *testing.T, epoch uint64) []byte {
	t.Helper()
	s.apply(1, AppendSeal(nil, 1, epoch))
	ops, ok := s.m.AppendTakeOver(nil, 1, epoch)
	if !ok {
		t.Fatalf("the queue can't be handed over with the epoch %d", epoch)
	}
	return ops
}

// codeOf applies a submission, and returns the code of its first result.
func (s *side) codeOf(ops []byte) Code {
	if results := s.apply(1, ops).Results[0].Ops; len(results) > 0 {
		return results[0].Code
	}
	return OK
}

func (s *side) expectMessages(t *testing.T, q entry.QueueID, want uint64) {
	t.Helper()
	if info, exists := s.m.Queue(q); !exists || info.Messages != want {
		t.Errorf("queue %d has %d messages (it exists: %v), want %d", q, info.Messages, exists, want)
	}
}

func TestATakeOverReplacesOnlyAnEmptyCopyWithALowerEpoch(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	first, second, third := old.sealAndTakeOver(t, 10), old.sealAndTakeOver(t, 20), old.sealAndTakeOver(t, 30)
	expect := func(ops []byte, want Code, epoch uint64) {
		t.Helper()
		got := next.codeOf(ops)
		next.changeLeader()
		if info, _ := next.m.Queue(1); got != want || info.Epoch != epoch {
			t.Errorf("got %v and the epoch %d, want %v and %d", got, info.Epoch, want, epoch)
		}
	}
	expect(first, OK, 10)
	expect(second, OK, 20)
	expect(first, Replaced, 20)
	next.fill("a")
	expect(third, Replaced, 20)
	next.expectMessages(t, 1, 1)
}

func TestStepsOfAReplacedHoldChangeNothing(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	next.apply(1, old.sealAndTakeOver(t, 20))
	for name, late := range map[string][]byte{
		"seal":    AppendSeal(nil, 1, 10),
		"vacate":  AppendVacate(nil, 1, 10),
		"abandon": AppendAbandon(nil, 1, 20),
		"depart":  AppendDepart(AppendInEpoch(nil, 1, 10), 1, 20),
		"arrived": AppendArrived(AppendInEpoch(nil, 1, 10), 1),
		"message": append(AppendEnqueue(AppendRelocated(AppendInEpoch(nil, 1, 10), 1, 0, false), []entry.QueueID{1}, 1), 'a'),
	} {
		next.apply(1, late)
		if info, _ := next.m.Queue(1); info.Epoch != 20 || info.Sealed || !info.Arriving || info.Messages > 0 || next.m.Departed(1) {
			t.Fatalf("a late %s leaves %+v, want the queue unchanged", name, info)
		}
	}
	old.apply(1, AppendUnseal(nil, 1, 10))
	old.changeLeader()
	if info, _ := old.m.Queue(1); !info.Sealed {
		t.Error("a late Unseal has ended the seal of a later hold")
	}
	old.apply(1, AppendSeal(AppendUnseal(nil, 1, 30), 1, 20))
	if _, ok := old.m.AppendTakeOver(nil, 1, 20); ok {
		t.Error("the queue is handed over for a cancelled hold")
	}
}

func TestARepeatedSubmissionReportsItsReplacedHold(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	late := old.sealAndTakeOver(t, 10)
	next.apply(1, old.sealAndTakeOver(t, 20))
	for seq, ops := range [][]byte{late, AppendArrived(AppendInEpoch(nil, 1, 10), 1)} {
		for attempt := range 2 {
			var fx Effects
			must(next.m.Apply(next.m.current.index+1, AppendSubmission(AppendBatch(nil, 1), 5, uint64(seq+1), ops), &fx))
			if got := fx.Results[0].Ops; len(got) != 1 || got[0].Code != Replaced {
				t.Errorf("attempt %d of submission %d has the results %+v, want Replaced", attempt, seq, got)
			}
		}
	}
}

func TestAQueueWithMessagesIsNotVacated(t *testing.T) {
	s := sideWith(Settings{})
	s.sealAndTakeOver(t, 10)
	s.fill("a")
	s.apply(1, AppendVacate(nil, 1, 10))
	s.expectMessages(t, 1, 1)
	s.apply(1, AppendVacate(AppendSettle(nil, 1, one(1)), 1, 10))
	if _, exists := s.m.Queue(1); exists {
		t.Error("the empty queue is still there")
	}
}

func TestASealedQueueDeliversOnlyOnceItIsUnsealed(t *testing.T) {
	s := sideWith(Settings{})
	must(s.d.Attach(Consumer{ID: 1, Channel: client, Queue: 1}))
	s.sealAndTakeOver(t, 10)
	s.fill("a")
	if given := s.dispatch(); len(given) > 0 {
		t.Errorf("the sealed queue delivers %+v, want nothing", given)
	}
	s.apply(1, AppendUnseal(nil, 1, 11))
	if given := s.dispatch(); len(given) != 1 {
		t.Errorf("the unsealed queue delivers %+v, want its message", given)
	}
}

// The new group gives this message's id to another message, which the ack would remove.
func TestAGetTakesNoLatePublishFromASealedQueue(t *testing.T) {
	s := sideWith(Settings{})
	s.apply(1, AppendReserve(nil, 1, 100))
	s.sealAndTakeOver(t, 10)
	s.fill("a")
	if d, remaining, found := s.d.Get(1, client, false); found || remaining > 0 {
		t.Errorf("BROKEN PROMISE: the sealed queue gives %+v, and offers %d more; want nothing", d, remaining)
	}
	s.apply(1, AppendUnseal(nil, 1, 11))
	if _, _, found := s.d.Get(1, client, false); !found {
		t.Error("the unsealed queue gives nothing, want its message")
	}
}

func publishWithKey(key string) []byte {
	p := amqp.Properties{Headers: amqp.Table{"key": key}}
	content := (&entry.Content{Properties: p.Append(nil)}).Append(nil)
	return append(AppendEnqueue(nil, []entry.QueueID{1}, len(content)), content...)
}

func TestALatePublishAndItsRetryAreStoredOnce(t *testing.T) {
	for name, publish := range map[string][]byte{"producer": publishes([]entry.QueueID{1}, "p", 1), "key": publishWithKey("k")} {
		old, next := sideWith(Settings{Vhost: "/", Deduplication: Deduplication{Header: "key", Size: 10}}), newSide()
		next.apply(1, old.sealAndTakeOver(t, 10))
		if late, retry := old.codeOf(publish), next.codeOf(publish); late != Relocating || retry != OK {
			t.Errorf("%s: the late publish gets %v, and its retry %v; want relocating and ok", name, late, retry)
		}
		old.expectMessages(t, 1, 0)
		next.expectMessages(t, 1, 1)
	}
}

func TestAQueueStaysWhileItsMessagesHoldKeys(t *testing.T) {
	s := sideWith(Settings{Deduplication: Deduplication{Header: "key"}})
	s.apply(1, AppendSeal(publishWithKey("k"), 1, 10))
	if _, ok := s.m.AppendTakeOver(nil, 1, 10); ok {
		t.Error("the queue is handed over without the key of its message")
	}
	s.apply(1, AppendSettle(nil, 1, one(1)))
	s.sealAndTakeOver(t, 20)
}

func TestAQueueTakesAllItsProducersAlong(t *testing.T) {
	var all []byte
	for i := range 3 * maxFormerProducers {
		all = append(all, publishes([]entry.QueueID{1}, fmt.Sprint("p", i), 1)...)
	}
	s := sideWith(Settings{Vhost: "/"})
	s.apply(1, all)
	for epoch := range uint64(3) {
		now, next := time.Duration(epoch+1)*time.Hour, newSide()
		s.apply(now, nil)
		next.apply(now, s.sealAndTakeOver(t, epoch+1))
		next.changeLeader()
		next.apply(now, all)
		next.expectMessages(t, 1, 0)
		s = next
	}
}

func TestFormerProducersAreBounded(t *testing.T) {
	old, next := sideWith(Settings{Vhost: "/"}), newSide()
	old.apply(1, publishes([]entry.QueueID{1}, "older", 1))
	old.apply(2, publishes([]entry.QueueID{1}, "newer", 1))
	next.m.producers.maxBytes = 2 * producerBytes
	next.apply(2, old.sealAndTakeOver(t, 10))
	next.apply(2, publishes([]entry.QueueID{1}, "newer", 1))
	next.expectMessages(t, 1, 0)
	next.apply(2, publishes([]entry.QueueID{1}, "older", 1))
	next.expectMessages(t, 1, 1)
}

// Queue 1 joins queue 2 in its group. Each has stored one publish that the other lacks.
func TestARetryReachesExactlyTheQueuesThatLackIt(t *testing.T) {
	old, next := sideWith(Settings{Vhost: "/"}), newSide()
	next.apply(1, AppendCreate(nil, 2, Settings{Vhost: "/"}))
	old.apply(1, publishes([]entry.QueueID{1}, "p", 1, 2))
	next.apply(1, publishes([]entry.QueueID{2}, "p", 1, 3))
	next.apply(1, old.sealAndTakeOver(t, 10))
	for range 2 {
		next.apply(1, publishes([]entry.QueueID{1, 2}, "p", 1, 2, 3, 4))
		next.expectMessages(t, 1, 2) // 3 and 4
		next.expectMessages(t, 2, 4)
		next.changeLeader()
	}
	third := newSide()
	third.apply(1, next.sealAndTakeOver(t, 20))
	third.apply(1, publishes([]entry.QueueID{1}, "p", 1, 2, 3, 4))
	third.expectMessages(t, 1, 0)
	next.apply(1, publishes([]entry.QueueID{2}, "p", 1, 2, 3, 4))
	next.expectMessages(t, 2, 4)
}
