package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// A reader reconnects and reads on. Then its former broker wakes up, and submits an old ack.
func TestALateAckDoesNotLowerANamedReadersOffset(t *testing.T) {
	s := sideWith(streaming(1000, 1000, 0))
	const beforeFirst = 1<<64 - 1
	for _, step := range []struct{ offset, want uint64 }{{beforeFirst, beforeFirst}, {0, 0}, {2999, 2999}, {199, 2999}, {beforeFirst, 2999}} {
		s.apply(1, AppendStoreInTurn(nil, 1, "n", step.offset, KnownTurn{Own: true, OnlyRises: true}))
		if got := s.stream("n").Offset; got != step.want {
			t.Errorf("after storing %d the offset is %d, want %d", step.offset, got, step.want)
		}
	}
}

func TestAnEarlierTurnCannotUndoAnOffset(t *testing.T) {
	s := sideWith(streaming(1000, 1000, 0))
	s.apply(1, AppendBeginTurn(nil, 1, "n"))
	former := s.stream("n").Turn
	s.apply(1, AppendBeginTurn(nil, 1, "n"))
	s.m = restored(t, s.m)
	current := s.stream("n").Turn
	for _, step := range []struct {
		name         string
		turn         KnownTurn
		offset, want uint64
	}{
		{"the active consumer", KnownTurn{Epoch: current, Own: true}, 185, 185},
		{"the former consumer lowers", KnownTurn{Epoch: former, Own: true}, 81, 185},
		{"the former consumer raises", KnownTurn{Epoch: former, Own: true}, 200, 185},
		{"a connection that has missed the turn lowers", KnownTurn{Epoch: former}, 81, 185},
		{"a connection that has missed the turn raises", KnownTurn{Epoch: former}, 190, 190},
		{"a connection that knows the turn lowers", KnownTurn{Epoch: current}, 3, 3},
	} {
		fx := s.apply(1, AppendStoreInTurn(nil, 1, "n", step.offset, step.turn))
		got, reported := s.stream("n").Offset, len(fx.StaleOffsets) > 0
		if got != step.want || reported != (step.offset != step.want) {
			t.Errorf("%s: the offset is %d (reported as stale: %v), want %d", step.name, got, reported, step.want)
		}
	}
}

func TestAReplacedProducerAddsNothing(t *testing.T) {
	s := sideWith(streaming(1000, 1000, 0))
	publish := func(claim, id uint64) []byte {
		return AppendClaimedToStream(nil, 1, "p", claim, []chunks.Published{{ID: id, Entry: chunks.Entry{0, 0, 0, 0}}})
	}
	s.apply(1, AppendClaimProducer(nil, 1, "p", 7))
	s.expectChanges(t, 1, publish(7, 1), "+0…1@0")
	s.apply(1, AppendClaimProducer(nil, 1, "p", 5))
	s.m = restored(t, s.m)
	for range 2 { // A new leader gets the submission again.
		var fx Effects
		if err := s.m.Apply(s.m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 99, 1, publish(7, 60)), &fx); err != nil {
			t.Fatal(err)
		}
		if results := fx.Results[0].Ops; len(results) != 1 || results[0].Code != Full {
			t.Errorf("the former producer got %v, want a refusal", results)
		}
	}
	s.expectChanges(t, 1, publish(5, 2), "+1…2@0")
}
