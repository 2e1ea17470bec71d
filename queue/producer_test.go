package queue

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// check checks the invariants of the list and of every window.
func (ps *producers) check(fail func(string, ...any)) {
	size, n := 0, 0
	var prev *producer
	for p := ps.oldest; p != nil; p = p.next {
		if p.prev != prev || ps.byKey[p.key] != p || (prev != nil && prev.seen > p.seen) || !p.window.valid() {
			fail("producer %q breaks an invariant: %+v", p.key, p)
		}
		if n++; n > len(ps.byKey) {
			fail("the list has more producers than the map, which has %d", len(ps.byKey))
		}
		size += producerBytes + len(p.key) + 8*len(p.window.words) + 4*len(p.window.checksums)
		prev = p
	}
	if ps.newest != prev || n != len(ps.byKey) || size != ps.bytes {
		fail("the map (%d producers, %d bytes) does not match the list (%d producers, %d bytes)", len(ps.byKey), ps.bytes, n, size)
	}
}

// publishes is a helper that returns a producer's enqueue ops, one per sequence number.
func publishes(queues []entry.QueueID, producer string, sequences ...uint64) (ops []byte) {
	for _, sequence := range sequences {
		ops = AppendProducerSequence(ops, "/", "", []byte(producer), sequence)
		ops = append(AppendEnqueue(ops, queues, 2), "hi"...)
	}
	return ops
}

// producerTest holds a state machine with two queues, and the effects of the last applied entry.
type producerTest struct {
	*testing.T
	m  *Machine
	fx Effects
}

func newProducerTest(t *testing.T) *producerTest {
	p := &producerTest{T: t, m: NewMachine()}
	p.apply(1, AppendCreate(AppendCreate(nil, 1, Settings{}), 2, Settings{}))
	return p
}

// apply applies ops as one entry with the given timestamp.
func (p *producerTest) apply(now int64, ops []byte) {
	p.Helper()
	if err := p.m.Apply(p.m.Applied()+1, AppendSubmission(AppendBatch(nil, now), 0, 0, ops), &p.fx); err != nil {
		p.Fatal(err)
	}
	p.m.producers.check(p.Fatalf)
}

// expect checks the message counts of both queues and the duplicates in the last entry.
func (p *producerTest) expect(first, second uint64, dropped int) {
	p.Helper()
	a, _ := p.m.Queue(1)
	b, _ := p.m.Queue(2)
	if a.Messages != first || b.Messages != second || p.fx.Duplicates != dropped {
		p.Errorf("the queues have %d and %d messages, with %d duplicates; want %d and %d messages, with %d duplicates", a.Messages, b.Messages, p.fx.Duplicates, first, second, dropped)
	}
}

// A producer's publish is enqueued once in each of its queues, no matter how the retries are ordered
// and batched.
func TestAProducersPublishIsEnqueuedOnce(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{1, 2}, "p", 1, 2, 1, 4))
	p.expect(3, 3, 1)
	p.apply(2, publishes([]entry.QueueID{1, 2}, "p", 4, 3, 2, 1, 5))
	p.expect(5, 5, 3)
	p.apply(3, publishes([]entry.QueueID{1, 2}, "another", 4))
	p.expect(6, 6, 0)
	p.apply(4, publishes([]entry.QueueID{2}, "p", 4))
	p.expect(6, 6, 1)
	if len(p.fx.Results[0].Ops) != 0 {
		t.Errorf("the retry has results %+v, want no op results", p.fx.Results)
	}
	p.m = restored(t, p.m)
	p.apply(5, publishes([]entry.QueueID{1}, "p", 5, 6))
	p.expect(7, 6, 1)
}

func TestProducersOfTwoVhostsAreDistinct(t *testing.T) {
	p := newProducerTest(t)
	for i, producer := range [][2]string{{"/", "p"}, {"", "/p"}, {"/p", "p"}, {"/", "p/"}} {
		ops := AppendProducerSequence(nil, producer[0], "", []byte(producer[1]), 1)
		p.apply(1, append(AppendEnqueue(ops, []entry.QueueID{1}, 1), '!'))
		p.expect(uint64(i+1), 0, 0)
	}
}

// publishAs returns enqueue ops for queue 1, from a producer that belongs to the given user.
func publishAs(user, producer string, sequences ...uint64) (ops []byte) {
	for _, sequence := range sequences {
		ops = append(AppendEnqueue(AppendProducerSequence(ops, "/", user, []byte(producer), sequence), []entry.QueueID{1}, 1), '!')
	}
	return ops
}

func TestSequencesAreTrackedPerUser(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishAs("other", "p", 1, 2, 1<<40))
	p.apply(1, publishAs("shop", "p", 1, 2, 3, 2))
	p.expect(6, 0, 1)
	p.m = restored(t, p.m)
	if len(p.fx.TooOld) > 0 {
		t.Errorf("refused as too old: %v, want none", p.fx.TooOld)
	}
	p.apply(1, publishAs("shop", "p", 3, 4))
	p.expect(7, 0, 1)
}

// MirrorMQ 0.1.0 did not record which user a sequence number belongs to. Such sequence numbers are
// still recognized for a day after the upgrade.
func TestARetryAfterTheUpgradeIsDeduplicated(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishAs("", "p", 1, 2))
	p.apply(2, publishAs("shop", "p", 2, 3))
	p.expect(3, 0, 1)
	p.m = restored(t, p.m)
	p.apply(3, publishAs("shop", "p", 1, 3, 4))
	p.expect(4, 0, 2)
	p.apply(3, publishAs("other", "p", 3, 4))
	p.expect(6, 0, 0)
	p.apply(1+int64(producerMemory), publishAs("shop", "p", 5))
	if p.m.producers.withoutUser != 0 {
		t.Error("the producer without a user is remembered for longer than a day")
	}
}

// Publishes with an expiration are deduplicated too.
func TestAnExpiringPublishIsEnqueuedOnce(t *testing.T) {
	p := newProducerTest(t)
	for range 2 {
		ops := AppendProducerSequence(nil, "/", "", []byte("p"), 7)
		p.apply(1, append(AppendEnqueueExpiring(ops, time.Second, []entry.QueueID{1}, 1), '!'))
	}
	p.expect(1, 0, 1)
}

// The machine remembers only a window of recent sequence numbers. For a number below that window,
// it can't know whether the message was enqueued.
func TestAPublishBelowTheWindowIsRefused(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{1}, "p", 2, 1+ProducerWindow))
	p.apply(1, publishes([]entry.QueueID{1}, "p", 3, 1, 2))
	p.expect(3, 0, 1)
	want := []OpResult{{Op: 1, Kind: Enqueue, Code: TooOld, N: 1 + ProducerWindow}}
	if !slices.Equal(p.fx.Results[0].Ops, want) {
		t.Errorf("the op results are %+v, want %+v", p.fx.Results[0].Ops, want)
	}
	if want := []SequencedPublish{{"/", "p", 1, 1 + ProducerWindow}}; !slices.Equal(p.fx.TooOld, want) {
		t.Errorf("TooOld is %+v, want %+v", p.fx.TooOld, want)
	}
}

// A submission that is retried because its results were lost gets the same results.
func TestAResubmittedPublishIsRefusedAgain(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{1}, "p", 1+ProducerWindow))
	var results []string
	for range 2 {
		payload := AppendSubmission(AppendBatch(nil, 1), 7, 1, publishes([]entry.QueueID{1}, "p", 2, 1, 3))
		must(p.m.Apply(p.m.Applied()+1, payload, &p.fx))
		results = append(results, fmt.Sprint(p.fx.Results[0].Ops))
	}
	p.expect(3, 0, 0)
	if results[0] != results[1] || results[0] == "[]" {
		t.Errorf("the results are %s, then %s, want the same refusal twice", results[0], results[1])
	}
	if !p.fx.Results[0].Duplicate {
		t.Errorf("the results are %+v, want a duplicate", p.fx.Results)
	}
}

func TestAResubmittedPublishIsToldAgainThatItsQueuesAreGone(t *testing.T) {
	p := newProducerTest(t)
	ops := append(publishes([]entry.QueueID{3, 1}, "p", 1), publishes([]entry.QueueID{3, 4}, "p", 2)...)
	for attempt := range 2 {
		must(p.m.Apply(p.m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 7, 1, ops), &p.fx))
		if want := []OpResult{{Op: 1, Kind: Enqueue, Code: NoQueue}}; !slices.Equal(p.fx.Results[0].Ops, want) {
			t.Errorf("attempt %d has the results %+v, want %+v", attempt, p.fx.Results[0].Ops, want)
		}
	}
}

// A publish that reached no queue can be retried once its queue exists.
func TestAPublishWithoutAQueueIsNotRemembered(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{3, 4}, "p", 1))
	if len(p.m.producers.byKey) != 0 {
		t.Error("the producer is remembered although none of its messages was enqueued")
	}
	p.apply(1, publishes([]entry.QueueID{3, 1}, "p", 1))
	p.expect(1, 0, 0)
}

// Sequence numbers are stored with the producer, not with the messages.
func TestAPublishIsRememberedWhenItsMessageIsGone(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{1}, "p", 1))
	p.apply(1, AppendSettle(nil, 1, []entry.Range{{First: 1, Last: 1}}))
	p.apply(1, publishes([]entry.QueueID{1}, "p", 1))
	p.expect(0, 0, 1)
	if !slices.Equal(p.fx.Released, []uint64{p.m.Applied()}) {
		t.Errorf("the released entries are %v, want the duplicate's entry", p.fx.Released)
	}
}

func TestAProducerIsForgottenAfterADay(t *testing.T) {
	p := newProducerTest(t)
	const day = int64(producerMemory)
	p.apply(10, publishes([]entry.QueueID{1}, "p", 1))
	p.apply(20, publishes([]entry.QueueID{1}, "another", 1))
	p.apply(10+day-1, publishes([]entry.QueueID{1}, "p", 1)) // Even a duplicate counts as activity.
	p.expect(2, 0, 1)
	p.m = restored(t, p.m)
	p.apply(20+day, publishes([]entry.QueueID{1}, "another", 1))
	p.expect(3, 0, 0)
	p.apply(10+2*day-1, nil)
	if len(p.m.producers.byKey) != 1 {
		t.Errorf("%d producers are remembered, want 1", len(p.m.producers.byKey))
	}
	p.apply(10+2*day-1, publishes([]entry.QueueID{1}, "p", 1))
	p.expect(4, 0, 0)
}

// Above the limit, the least recently active producers are forgotten.
func TestTheNumberOfProducersIsBounded(t *testing.T) {
	p := newProducerTest(t)
	p.m.producers.maxCount = 3
	for _, producer := range []string{"a", "b", "c", "a", "d"} {
		p.apply(1, publishes([]entry.QueueID{1}, producer, 1))
	}
	p.expect(4, 0, 0)
	p.apply(1, publishes([]entry.QueueID{1}, "a", 1))
	p.expect(4, 0, 1)
	p.apply(1, publishes([]entry.QueueID{1}, "b", 1))
	p.expect(5, 0, 0)
	p.apply(1, publishes([]entry.QueueID{1}, "c", 1))
	p.expect(6, 0, 0)
	if len(p.m.producers.byKey) != 3 {
		t.Errorf("%d producers are remembered, want 3", len(p.m.producers.byKey))
	}
}

func TestTheMemoryOfProducersIsBounded(t *testing.T) {
	p := newProducerTest(t)
	p.m.producers.maxBytes = 10 * (ProducerWindow/8 + 200)
	for i := range 100 {
		// Leave gaps between sequences, so that the window can't be trimmed.
		for seq := range uint64(2 * ProducerWindow / 100) {
			p.apply(1, publishes([]entry.QueueID{1}, fmt.Sprint("p", i), 2*seq*50+1))
		}
	}
	if n := len(p.m.producers.byKey); n < 8 || n > 10 {
		t.Errorf("%d producers take %d bytes, want 8 to 10 producers", n, p.m.producers.bytes)
	}
	p.m.producers.maxBytes = 1
	p.apply(1, publishes([]entry.QueueID{1}, "alone", 1))
	p.apply(1, publishes([]entry.QueueID{1}, "alone", 1))
	if len(p.m.producers.byKey) != 1 || p.fx.Duplicates != 1 {
		t.Error("want the newest producer, and no other, to be remembered even though it exceeds the byte limit")
	}
}

// Later publishes don't change a snapshot.
func TestLaterPublishesDoNotChangeASnapshot(t *testing.T) {
	p := newProducerTest(t)
	p.apply(1, publishes([]entry.QueueID{1}, "p", 1, 3, 70, 9000))
	p.apply(1, publishes([]entry.QueueID{1}, "q", 63))
	s := p.m.Snapshot()
	var want, got bytes.Buffer
	must(p.m.Checkpoint(&want))
	p.apply(2, publishes([]entry.QueueID{1}, "p", 2, 9001, 20_000, 12_000))
	p.apply(3, publishes([]entry.QueueID{1}, "q", 10, 64, 65))
	must(s.Checkpoint(&got))
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Error("the snapshot's checkpoint was changed by publishes that were applied after the snapshot")
	}
}
