package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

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
		{"the active consumer", KnownTurn{current, true}, 185, 185},
		{"the former consumer lowers", KnownTurn{former, true}, 81, 185},
		{"the former consumer raises", KnownTurn{former, true}, 200, 185},
		{"a connection that has missed the turn lowers", KnownTurn{former, false}, 81, 185},
		{"a connection that has missed the turn raises", KnownTurn{former, false}, 190, 190},
		{"a connection that knows the turn lowers", KnownTurn{current, false}, 3, 3},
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
