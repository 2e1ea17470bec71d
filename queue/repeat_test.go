package queue

import (
	"strconv"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// firstCode applies a submission of a gateway, and returns the code of its first result.
func firstCode(m *Machine, sequence uint64, ops []byte) Code {
	var fx Effects
	must(m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1e9), 7, sequence, ops), &fx))
	if results := fx.Results[0].Ops; len(results) > 0 {
		return results[0].Code
	}
	return OK
}

// expectRefusedTwice repeats a submission, as a gateway does that has missed the first answer.
func expectRefusedTwice(t *testing.T, m *Machine, ops []byte) {
	t.Helper()
	for _, attempt := range []string{"first", "second"} {
		if firstCode(m, 1, ops) == OK {
			t.Errorf("the %s attempt counts as stored, want a refusal", attempt)
		}
	}
}

func TestAPublishThatIsTooOldForAMovedQueueIsRefusedAgain(t *testing.T) {
	old, next := sideWith(Settings{Vhost: "/"}), newSide()
	old.apply(1, publishes([]entry.QueueID{1}, "p", 1+ProducerWindow))
	next.apply(2, old.sealAndTakeOver(t, 10))
	expectRefusedTwice(t, next.m, publishes([]entry.QueueID{1}, "p", 1))
	next.expectMessages(t, 1, 0)
}

// The restore would count the client's message as its own, and delete the stream with it.
func TestAStreamsPartThatMetAPublishIsRefusedAgain(t *testing.T) {
	m, apply := restoringStream(t)
	apply(AppendToStream(nil, 1, "", []chunks.Published{{Entry: chunks.Entry("\x00\x00\x00\x00")}}))
	expectRefusedTwice(t, m, AppendRestoreStream(nil, 1, 0, partOf(0, 0, 7000)))
}

func TestAStoredPartOfAStreamStaysStoredWhenItIsRepeated(t *testing.T) {
	m, _ := restoringStream(t)
	for attempt := range 2 {
		if code := firstCode(m, 1, AppendRestoreStream(nil, 1, 0, partOf(0, 0, 7000))); code != OK {
			t.Errorf("attempt %d has the result %v, want OK", attempt, code)
		}
	}
}

func TestARestoredMessageIsToldThatItsQueueIsGone(t *testing.T) {
	ops := AppendRestored(nil, &Backlogged{Deliveries: 1})
	expectRefusedTwice(t, NewMachine(), append(AppendEnqueue(ops, []entry.QueueID{1}, 2), "hi"...))
}

func TestAForgottenRefusalOutlastsTheQueuesLimit(t *testing.T) {
	s := sideWith(Settings{Vhost: "/", LimitsLength: true, Overflow: RejectPublish})
	publish := append(AppendEnqueue(nil, []entry.QueueID{1}, 2), "hi"...)
	for sequence := range uint64(maxRefusals + 1) {
		firstCode(s.m, 1+sequence, publish)
	}
	s.apply(1e9, AppendConfigure(nil, 1, Settings{Vhost: "/"}))
	s.expectMessages(t, 1, 0)
	expectRefusedTwice(t, s.m, publish)
}

func TestARepeatedPublishStaysRefusedAfterItsProducerIsForgotten(t *testing.T) {
	s := sideWith(Settings{Vhost: "/"})
	s.m.producers.maxCount = 1
	s.apply(1, publishes([]entry.QueueID{1}, "p", 1+ProducerWindow))
	tooOld := publishes([]entry.QueueID{1}, "p", 1)
	expectRefusedTwice(t, s.m, tooOld)
	s.apply(1, publishes([]entry.QueueID{1}, "another", 1))
	if firstCode(s.m, 1, tooOld) == OK {
		t.Error("BROKEN PROMISE: the repeat counts as stored, want a refusal")
	}
}

func TestAReplacedProducerStaysRefusedAfterTheStreamHasForgottenTheClaim(t *testing.T) {
	s := sideWith(streaming(1000, 1000, 0))
	s.apply(1, AppendClaimProducer(nil, 1, "p", 5))
	replaced := AppendClaimedToStream(nil, 1, "p", 7, []chunks.Published{{ID: 1, Entry: chunks.Entry{0, 0, 0, 0}}})
	expectRefusedTwice(t, s.m, replaced)
	var claims []byte
	for i := range MaxStreamNames {
		claims = AppendClaimProducer(claims, 1, "other"+strconv.Itoa(i), 1)
	}
	s.apply(1, claims)
	if firstCode(s.m, 1, replaced) == OK {
		t.Error("BROKEN PROMISE: the repeat counts as stored, want a refusal")
	}
}
