package queue

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"pgregory.net/rapid"
)

// underRule appends an enqueue to queue 1 for each word.
func underRule(ops []byte, rule LimitRule, words string) []byte {
	for word := range strings.FieldsSeq(words) {
		ops = enqueueText(AppendLimitRule(ops, rule), word, 1)
	}
	return ops
}

// refusedBy applies ops, and returns how many have the result Full.
func (s *side) refusedBy(ops []byte) (refused int) {
	for _, r := range s.apply(1, ops).Results[0].Ops {
		if r.Code == Full {
			refused++
		}
	}
	return refused
}

// dropExcess settles the messages that the leader drops from the head of queue 1, and returns their number.
func (s *side) dropExcess() (dropped uint64) {
	s.d.DispatchPending(func(Delivery) {})
	var ops []byte
	s.d.Removable(func(q entry.QueueID, _ Cause, ids []entry.Range) {
		dropped += entry.Count(ids)
		ops = AppendSettle(ops, q, ids)
	})
	s.apply(1, ops)
	return dropped
}

func TestAFullQueueRefusesByTheRuleInEveryOverflowMode(t *testing.T) {
	for _, overflow := range []Overflow{DropHead, RejectPublish, RejectPublishDLX} {
		for _, limits := range []Settings{{LimitsLength: true, MaxLength: 2}, {LimitsBytes: true, MaxBytes: 5}} {
			limits.Overflow = overflow
			s := sideWith(limits)
			// The last message is small enough for the limit in bytes, but must not overtake the third.
			refused := s.refusedBy(underRule(enqueueText(nil, "aa", 1), RefuseIfFull, "bb cc d"))
			refused += s.refusedBy(underRule(AppendRestored(nil, new(Backlogged)), RefuseIfFull, "ee"))
			info, _ := s.m.Queue(1)
			if dropped := s.dropExcess(); refused != 3 || info.Messages != 2 || dropped != 0 {
				t.Errorf("%+v: %d refused, %d held and %d dropped, want 3, 2 and 0", limits, refused, info.Messages, dropped)
			}
		}
	}
}

func TestDelayedMessagesTakeRoomAndATTLOfZeroLeavesNone(t *testing.T) {
	s := sideWith(Settings{LimitsLength: true, MaxLength: 2})
	if refused := s.refusedBy(underRule(delayedOps(1, time.Hour, 1), RefuseIfFull, "a b")); refused != 1 {
		t.Errorf("beside a delayed message, %d of 2 messages were refused, want 1", refused)
	}
	if refused := sideWith(Settings{Expires: true}).refusedBy(underRule(nil, RefuseIfFull, "a b")); refused != 2 {
		t.Errorf("with a TTL of 0, %d of 2 messages were refused, want both", refused)
	}
}

func TestAStreamRefusesByTheRuleBeforeItRemovesASegment(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := sideWith(streaming(uint64(1+die(t, 400)), uint64(die(t, 2000)), 0))
		for refused := 0; refused < 50; {
			refused += s.refusedBy(underRule(nil, RefuseIfFull, strings.Repeat(strings.Repeat("x", 1+die(t, 90))+" ", 1+die(t, 30))))
		}
		if info := s.stream(""); info.First != 0 || info.Next == 0 {
			t.Fatalf("the stream has the offsets %d to %d, want some messages from offset 0 on", info.First, info.Next)
		}
	})
}

func TestARaisedLimitFallsWithItsQueue(t *testing.T) {
	for _, limits := range []Settings{{LimitsLength: true, MaxLength: 2}, {LimitsBytes: true, MaxBytes: 2}} {
		s := sideWith(limits)
		for _, step := range []struct {
			what    string
			ops     []byte
			dropped uint64
		}{
			{"five messages beyond the limit", underRule(nil, ExceedIfFull, "a b c d e"), 0},
			{"a publish", enqueueText(nil, "f", 1), 1},
			{"a policy that keeps the limit", AppendConfigure(nil, 1, limits), 0},
			{"an ack and a publish", enqueueText(AppendSettle(nil, 1, one(2)), "g", 1), 1},
			{"three acks", AppendSettle(nil, 1, []entry.Range{{First: 4, Last: 6}}), 0},
			{"three publishes", underRule(nil, OverflowAsSet, "h i j"), 2},
			{"two more beyond the limit", underRule(nil, ExceedIfFull, "k l"), 0},
			{"a tighter policy", AppendConfigure(nil, 1, Settings{LimitsLength: true, MaxLength: 1}), 3},
		} {
			s.apply(1, step.ops)
			s.m = restored(t, s.m) // A new leader must know the raised limit.
			s.d = NewDispatcher(s.m)
			s.d.Recovered()
			if dropped := s.dropExcess(); dropped != step.dropped {
				t.Fatalf("%+v: after %s, %d messages were dropped, want %d", limits, step.what, dropped, step.dropped)
			}
		}
	}
}

func TestARaisedLimitFollowsItsQueueToAnotherGroup(t *testing.T) {
	from, to := twoGroups(Settings{LimitsLength: true, MaxLength: 1}, "")
	from.submit(underRule(nil, ExceedIfFull, "a b c"))
	copies, handOver := from.freeze(9)
	to.submit(slices.Concat(copies, handOver))
	if q := to.m.queues.find(1); heldBy(q).messages != 3 || q.raised.messages != 3 {
		t.Errorf("the queue holds %+v under the limits %+v, want room for 3 messages", heldBy(q), q.raised)
	}
}

// Acks, policies and ordinary publishes come between the enqueues with a rule.
func TestNoRuleMakesAQueueDropAMessage(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var limits Settings
		drawLimits(t, &limits)
		s := sideWith(limits)
		for range 40 {
			word := strings.Repeat("x", 1+die(t, 200))
			switch die(t, 5) {
			case 0:
				s.apply(1, AppendSettle(nil, 1, one(entry.MessageID(1+die(t, 30)))))
			case 1:
				limits = Settings{}
				drawLimits(t, &limits)
				s.apply(1, AppendConfigure(nil, 1, limits))
			default:
				rule := LimitRule(die(t, 3))
				s.apply(1, underRule(nil, rule, word))
				if rule != OverflowAsSet && s.dropExcess() > 0 {
					t.Fatalf("an enqueue with rule %d made a queue with %+v drop a message", rule, limits)
				}
			}
			s.dropExcess()
		}
	})
}

func TestAMovedMessageIsADuplicateOnlyInTheQueueThatGotIt(t *testing.T) {
	s := sideWith(Settings{})
	s.apply(1, AppendCreate(nil, math.MaxUint32+2, Settings{}))
	for i, step := range []struct {
		sequence    uint64
		rule        LimitRule
		to          entry.QueueID
		isDuplicate bool
	}{
		{1, RefuseIfFull, 1, false}, {1, RefuseIfFull, 1, true}, {1, RefuseIfFull, math.MaxUint32 + 2, false},
		{2, OverflowAsSet, 1, false}, {2, RefuseIfFull, 1, true}, // The format level has risen during the move.
	} {
		ops := AppendProducerSequence(AppendChecked(nil, 7), "/", MoveUser, []byte("move"), step.sequence)
		if fx := s.apply(1, enqueueText(AppendLimitRule(ops, step.rule), "m", step.to)); (fx.Duplicates > 0) != step.isDuplicate {
			t.Errorf("step %d: %d duplicates, want a duplicate: %v", i, fx.Duplicates, step.isDuplicate)
		}
	}
}

func TestAReleaseStopsBeforeTheQueueWouldDrop(t *testing.T) {
	for name, row := range map[string]struct {
		settings Settings
		released uint64
		code     Code
	}{
		"no limit":         {Settings{}, 5, OK},
		"a length":         {Settings{LimitsLength: true, MaxLength: 3}, 2, Full},
		"a size":           {Settings{LimitsBytes: true, MaxBytes: 5}, 3, Full},
		"a refusing queue": {Settings{LimitsLength: true, MaxLength: 7, Overflow: RejectPublish}, 5, OK},
		"a TTL of 0":       {Settings{Expires: true}, 0, Full},
	} {
		s := sideWith(row.settings)
		s.apply(1, delayedOps(5, time.Hour, 1))
		if !row.settings.Expires {
			s.apply(1, enqueueText(nil, "aa", 1))
		}
		all := []entry.Range{{First: FirstDelayed, Last: FirstDelayed + 4}}
		got := s.apply(1, AppendEndDelays(nil, 1, ReleaseIfRoom, all)).Results[0].Ops[0]
		if dropped := s.dropExcess(); got.N != row.released || got.Code != row.code || dropped > 0 {
			t.Errorf("%s: the result is %+v, with %d dropped; want %d released, the code %v, and none dropped", name, got, dropped, row.released, row.code)
		}
	}
}

func TestAMessageWithARuleDropsNoOtherWhenItIsDue(t *testing.T) {
	for _, limits := range []Settings{{LimitsLength: true, MaxLength: 4}, {LimitsBytes: true, MaxBytes: 4}} {
		for rule, want := range map[LimitRule]uint64{OverflowAsSet: 2, RefuseIfFull: 0} {
			s := sideWith(limits)
			for range 2 {
				s.apply(1, append(AppendLimitRule(nil, rule), delayedOps(1, time.Hour, 1)...))
			}
			s.apply(1, delayedOps(9, 2*time.Hour, 1))
			s.apply(1, underRule(nil, OverflowAsSet, "a b c d"))
			s.m = restored(t, s.m)
			s.d = NewDispatcher(s.m)
			s.d.Recovered()

			s.makeDue(90 * time.Minute)
			if dropped := s.dropExcess(); dropped != want {
				t.Errorf("%+v: 2 due messages with rule %d pushed %d out, want %d", limits, rule, dropped, want)
			}
			s.makeDue(3 * time.Hour)
			if dropped := s.dropExcess(); dropped != 9 {
				t.Errorf("%+v: 9 due messages of clients pushed %d out, want 9", limits, dropped)
			}
		}
	}
}
