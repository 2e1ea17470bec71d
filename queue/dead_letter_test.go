package queue

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// letter returns the ops that enqueue a dead letter. The dead letter's body is the sequence number
// from the given Death record.
func letter(of Death, settled uint64, to ...entry.QueueID) []byte {
	body := fmt.Sprint(of.Sequence)
	return append(AppendEnqueue(AppendDeadLetter(nil, of, settled), to, len(body)), body...)
}

// sideWith returns a group with one queue for each Settings value. Queue ids start at 1.
func sideWith(queues ...Settings) *side {
	s := newSide()
	for i, settings := range queues {
		s.apply(1, AppendCreate(nil, entry.QueueID(i+1), settings))
	}
	return s
}

// fill enqueues one message to queue 1 for each byte of the string.
func (s *side) fill(contents string) {
	for _, c := range []byte(contents) {
		s.apply(1, append(AppendEnqueue(nil, []entry.QueueID{1}, 1), c))
	}
}

// changeLeader gives the group a new leader that starts from a checkpoint.
func (s *side) changeLeader() []DeadRun {
	var b bytes.Buffer
	must(s.m.Checkpoint(&b))
	m, err := Restore(&b)
	must(err)
	s.m, s.d = m, NewDispatcher(m)
	return s.d.InheritDead()
}

// expectLiving checks the contents of a queue. In the expected text, the suffix "r" marks a
// redelivered message.
func (s *side) expectLiving(t *testing.T, q entry.QueueID, want string) {
	t.Helper()
	var got []string
	s.d.Browse(q, 0, func(m Browsed) bool {
		got = append(got, s.contents[m.Ref]+map[bool]string{true: "r"}[m.Redelivered])
		return true
	})
	if fmt.Sprint(got) != want {
		t.Errorf("queue %d has %v, want %s", q, got, want)
	}
}

func (s *side) expectRemoved(t *testing.T, now time.Duration, want string) {
	t.Helper()
	got := ""
	s.d.AdvanceClock(int64(now))
	s.d.Removable(func(_ entry.QueueID, why Cause, ranges []entry.Range) { got += fmt.Sprint(why, ranges) })
	if got != want {
		t.Errorf("removed %q, want %q", got, want)
	}
}

func TestTheNextLeaderKnowsWhichDeadMessagesAreKept(t *testing.T) {
	s := sideWith(Settings{})
	s.fill("abc")
	s.apply(4, AppendKeep(nil, 1, one(1))) // No message is dead yet.
	s.apply(5, AppendDie(nil, 1, Rejected, 7, 1, []entry.Range{{First: 1, Last: 2}}))
	s.apply(6, AppendKeep(nil, 1, []entry.Range{{First: 2, Last: 3}}))
	if got, want := fmt.Sprint(s.changeLeader()), "[{1 rejected [{1 2}] 2}]"; got != want {
		t.Errorf("the new leader inherited the dead messages %s, want %s", got, want)
	}
	for id, want := range map[entry.MessageID]bool{1: false, 2: true, 3: false} {
		if got := IsKept(s.m, 1, id); got != want {
			t.Errorf("message %d is kept: %v, want %v", id, got, want)
		}
	}
}

func TestTheNextLeaderInheritsDeathsInTheirOrder(t *testing.T) {
	s := sideWith(Settings{})
	s.fill("abcde")
	s.apply(5, AppendDie(nil, 1, Rejected, 7, 1, []entry.Range{{First: 4, Last: 5}, {First: 2, Last: 2}}))
	s.apply(6, AppendSettle(AppendDie(nil, 1, Expired, 8, 4, []entry.Range{{First: 1, Last: 2}}), 1, one(4)))
	if got, want := fmt.Sprint(s.changeLeader()), "[{1 rejected [{5 5} {2 2}] 3} {1 expired [{1 1}] 4}]"; got != want {
		t.Errorf("the new leader inherited the dead messages %s, want %s", got, want)
	}
	if got, want := s.m.Death(1, 2), (Death{7, 3, 5}); got != want {
		t.Errorf("the death of message 2 is %v, want its first death, %v", got, want)
	}
	s.expectLiving(t, 1, "[c]")
}

func TestEachQueueTakesADeadLetterOnceWhenBindingsChange(t *testing.T) {
	s := sideWith(Settings{}, Settings{})
	s.apply(1, append(letter(Death{7, 1, 1}, 0, 1), letter(Death{7, 2, 1}, 0, 2)...))
	s.changeLeader()
	for n := range uint64(3) {
		s.apply(1, letter(Death{7, n + 1, 1}, 0, 1, 2))
	}
	s.expectLiving(t, 1, "[1 2 3]")
	s.expectLiving(t, 2, "[2 1 3]")
}

func TestADeadLetterReachesOtherQueuesIfOneIsFull(t *testing.T) {
	s := sideWith(Settings{LimitsLength: true, Overflow: RejectPublish}, Settings{LimitsLength: true, Overflow: RejectPublishDLX}, Settings{})
	for range 2 {
		s.apply(1, letter(Death{7, 1, 1}, 0, 1, 2, 3))
	}
	s.expectLiving(t, 1, "[]")
	s.expectRemoved(t, 1, "max-length [{1 1}]")
	s.expectLiving(t, 3, "[1]")
}

func TestDeadLettersAreDeduplicatedAfterRelocation(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	old.apply(1, letter(Death{7, 1, 1}, 0, 1))
	adopt, _ := old.m.AppendAdopt(nil, 1, 99)
	next.apply(1, adopt)
	next.apply(1, append(letter(Death{7, 1, 1}, 0, 1), letter(Death{7, 2, 1}, 0, 1)...))
	next.expectLiving(t, 1, "[2]")
	next.apply(1, AppendDelete(nil, 1, false))
	if next.m.receipts.runs[deadLetters] != 0 {
		t.Errorf("streamRuns = %d after the queue was deleted, want 0", next.m.receipts.runs[deadLetters])
	}
}

func TestSettledDeathsCloseTheGapsOfAStream(t *testing.T) {
	s := sideWith(Settings{})
	for _, n := range []uint64{2, 4, 6} {
		s.apply(1, letter(Death{7, n, 1}, 0, 1))
	}
	s.apply(1, letter(Death{7, 90000, 1}, 89999, 1))
	s.apply(1, letter(Death{7, 4, 1}, 0, 1)) // A late retry from a former leader.
	s.expectLiving(t, 1, "[2 4 6 90000]")
	if s.m.receipts.runs[deadLetters] != 1 {
		t.Errorf("the stream has %d runs, want 1", s.m.receipts.runs[deadLetters])
	}
}

func TestADeadLetterOfAForgottenStreamIsRedelivered(t *testing.T) {
	for name, forget := range map[string]func(*side){
		"stream too old": func(s *side) { s.apply(streamMemory+receiptSweep, nil) },
		"too many streams": func(s *side) {
			var ops []byte
			for n := range uint64(maxStreamRuns) {
				ops = append(ops, letter(Death{8, 2*n + 1, 2}, 0, 2)...)
			}
			s.apply(2, ops)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := sideWith(Settings{}, Settings{LimitsLength: true, Overflow: RejectPublish})
			s.apply(1, AppendSettle(letter(Death{7, 1, 1}, 0, 1), 1, one(1)))
			forget(s)
			if s.m.receipts.runs[deadLetters] != 0 {
				t.Errorf("%d runs are remembered, want 0", s.m.receipts.runs[deadLetters])
			}
			s.changeLeader()
			s.apply(1, append(letter(Death{7, 1, 1}, 0, 1), letter(Death{7, 2, 3}, 0, 1)...))
			s.expectLiving(t, 1, "[1r 2]")
		})
	}
}

func TestMessagesOfAMovingQueueDieOnlyInItsNextGroup(t *testing.T) {
	for want, settings := range map[string]Settings{
		"expired [{1 2}]":        {Expires: true, MessageTTL: time.Second},
		"max-length [{1 2}]":     {LimitsLength: true},
		"delivery-limit [{1 1}]": {LimitsDeliveries: true},
	} {
		old, next := sideWith(settings), newSide()
		old.fill("a")
		adopt, _ := old.m.AppendAdopt(nil, 1, 99)
		old.apply(1, AppendRequeue(AppendDepart(nil, 1, 0), 1, one(1)))
		old.changeLeader()
		old.expectRemoved(t, time.Minute, "")
		must(old.d.Attach(Consumer{ID: 1, Channel: client, Queue: 1}))
		moving, _ := MovingOf(old.d, 1)
		if given, left := old.dispatch(), moving.Leftovers(1, 10); len(given) != 0 || len(left) != 1 {
			t.Errorf("the old group delivered %v and has left %v, want one message, and that for the new group", given, left)
		}

		next.apply(1, AppendDepart(adopt, 1, 98)) // This Depart op is stale: it is from the queue's previous stay in this group.
		next.fill("b")
		next.expectRemoved(t, time.Minute, "") // Nothing is removed until the older message arrives.
		lifetime := map[bool]time.Duration{false: time.Hour}[settings.Expires]
		moved := append(AppendEnqueueExpiring(AppendRelocated(nil, 1, 1, true), lifetime, []entry.QueueID{1}, 1), 'a')
		next.apply(1, AppendArrived(moved, 1))
		next.expectRemoved(t, time.Minute, want)
	}
}

// keptLetter is like letter, for a source that keeps its message.
func keptLetter(of Death, to ...entry.QueueID) []byte {
	body := fmt.Sprint(of.Sequence)
	return append(AppendEnqueue(AppendKeptLetter(nil, of, 0), to, len(body)), body...)
}

func TestAFullQueueTakesAKeptLetterOnceItHasRoom(t *testing.T) {
	for _, overflow := range []Overflow{RejectPublish, RejectPublishDLX} {
		s := sideWith(Settings{LimitsLength: true, MaxLength: 1, Overflow: overflow}, Settings{})
		s.fill("a")
		letter := keptLetter(Death{7, 1, 1}, 1, 2)
		if results := s.apply(1, letter).Results[0].Ops; len(results) != 1 || results[0].Code != Full {
			t.Errorf("the results are %v, want Full, although another queue has taken the dead letter", results)
		}
		s.apply(2, AppendSettle(nil, 1, one(1)))
		for range 2 {
			if results := s.apply(3, letter).Results[0].Ops; len(results) > 0 {
				t.Errorf("the results are %v, want none", results)
			}
		}
		s.expectLiving(t, 1, "[1]")
		s.expectLiving(t, 2, "[1]")
	}
}

func TestAKeptLettersRefusalIsToldAgain(t *testing.T) {
	full := Settings{LimitsLength: true, Overflow: RejectPublish}
	expectRefusedTwice(t, sideWith(Settings{}, full).m, keptLetter(Death{7, 1, 1}, 1, 2))
	expectRefusedTwice(t, sideWith(Settings{}).m, keptLetter(Death{7, 1, 1}, 1, 2)) // Queue 2 is missing.
}

func TestAQueueRemembersAKeptLetterWhileItIsRepeated(t *testing.T) {
	s := sideWith(Settings{})
	for now := time.Duration(1); now < 3*streamMemory; now += streamMemory / 2 {
		s.apply(now, keptLetter(Death{7, 1, 1}, 1))
	}
	s.expectLiving(t, 1, "[1]")
}
