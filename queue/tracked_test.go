package queue

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// tracked returns a publish of stream 7, whose body is its sequence number. Attempts under different
// names pass the group's own record, as they do after an arrival.
func tracked(name string, sequence, settled uint64, to ...entry.QueueID) []byte {
	body := fmt.Sprint(sequence)
	ops := AppendProducerSequence(AppendTracked(nil, 7, settled), "/", "user", []byte(name), sequence)
	return append(AppendEnqueue(ops, to, len(body)), body...)
}

func TestEachQueueTakesATrackedPublishOnceAfterARelocation(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	old.apply(1, tracked("first", 1, 0, 1))
	old.changeLeader()
	adopt, _ := old.m.AppendAdopt(nil, 1, 99)
	next.apply(1, AppendCreate(adopt, 2, Settings{}))
	next.apply(1, append(tracked("second", 1, 0, 1, 2), tracked("second", 2, 0, 1, 2)...))
	next.expectLiving(t, 1, "[2]")
	next.expectLiving(t, 2, "[1 2]")
	if info, _ := next.m.Queue(1); info.GetsDeadLetters {
		t.Error("the queue counts as a target of dead letters, want it not to")
	}
	next.apply(1, AppendDelete(nil, 1, false))
	if next.m.receipts.runs != [origins]int{publishers: 1} {
		t.Errorf("streamRuns = %d, want only the one run of queue 2", next.m.receipts.runs)
	}
}

func TestAFullQueueRefusesOnlyATrackedPublishThatItLacks(t *testing.T) {
	s := sideWith(Settings{LimitsLength: true, MaxLength: 1, Overflow: RejectPublish}, Settings{})
	s.apply(1, append(tracked("first", 1, 0, 1), tracked("first", 2, 0, 1, 2)...))
	s.apply(1, tracked("second", 1, 0, 1, 2))
	s.expectLiving(t, 2, "[1]")
	s.apply(1, append(AppendSettle(nil, 1, one(1)), tracked("second", 2, 0, 1, 2)...))
	s.expectLiving(t, 1, "[2]")
	s.expectLiving(t, 2, "[1 2]")
}

func TestTrackedPublishesHaveABoundOfTheirOwn(t *testing.T) {
	s := sideWith(Settings{}, Settings{})
	s.apply(1, append(letter(Death{7, 1, 1}, 0, 1), tracked("first", 1, 0, 2)...))
	var ops []byte
	for n := range uint64(maxStreamRuns) {
		ops = append(ops, tracked("first", 2*n+3, 0, 2)...)
	}
	s.apply(2, ops)
	if s.m.receipts.runs != [origins]int{deadLetters: 1} {
		t.Errorf("streamRuns = %d, want only the run of the dead letter", s.m.receipts.runs)
	}
	s.apply(2, tracked("first", 2*maxStreamRuns+1, 0, 1)) // The group still knows the producer.
	s.expectLiving(t, 1, "[1]")
}

func TestSettledPublishesCloseTheGapsOfAStreamUntilItIsForgotten(t *testing.T) {
	s := sideWith(Settings{})
	s.apply(1, append(tracked("p", 2, 0, 1), tracked("p", 9, 8, 1)...))
	s.changeLeader()
	if s.m.receipts.runs[publishers] != 1 {
		t.Errorf("the stream has %d runs, want 1", s.m.receipts.runs[publishers])
	}
	s.apply(streamMemory+receiptSweep, nil)
	if s.m.receipts.runs[publishers] != 0 {
		t.Errorf("%d runs are remembered after a day, want 0", s.m.receipts.runs[publishers])
	}
}
