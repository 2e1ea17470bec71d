package queue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// sampleOps has an op of every kind.
func sampleOps() []byte {
	some := []entry.Range{{First: 1, Last: 2}, {First: 4, Last: 4}}
	ops := AppendCreate(nil, 1, Settings{Vhost: "/", Name: "a", AckQuorum: "2", LimitsDeliveries: true, DeliveryLimit: 1, UnusedFor: time.Minute, Extra: []byte{120, 1, 'x'}})
	ops = AppendCreate(ops, 2, Settings{LimitsLength: true, MaxLength: 3})
	ops = AppendCreate(ops, 3, Settings{
		Expires: true, MessageTTL: time.Second, LimitsBytes: true, MaxBytes: 6, Overflow: RejectPublishDLX,
	})
	for range 5 {
		ops = append(AppendEnqueue(ops, []entry.QueueID{1, 2}, 3), "abc"...)
	}
	for _, lifetime := range []time.Duration{0, time.Millisecond, time.Minute} {
		ops = append(AppendEnqueueExpiring(ops, lifetime, []entry.QueueID{2, 3}, 2), "xy"...)
	}
	for _, number := range []uint64{1, 2, 2, 9000, 3} {
		ops = append(AppendEnqueue(AppendProducerSequence(ops, "/", "", []byte("p"), number), []entry.QueueID{1, 3}, 1), 'z')
	}
	ops = AppendReserve(AppendCreate(ops, 4, Settings{MaxPriority: 5}), 4, 3<<rankShift+2)
	for _, priority := range []uint8{2, 5, 0, 2, 200} {
		ops = append(AppendEnqueue(AppendPriority(ops, priority), []entry.QueueID{3, 4}, 1), 'p')
	}
	for _, from := range []Backlogged{{Deliveries: 3, Redelivered: true}, {Dropped: true}} {
		ops = append(AppendEnqueue(AppendPriority(AppendRestored(ops, &from), 2), []entry.QueueID{2, 3, 4}, 1), 'r')
	}
	ops = AppendEnqueueExpiring(AppendProducerSequence(ops, "", "u", []byte("other"), maxSequence), 0, []entry.QueueID{2}, 0)
	ops = AppendEnqueueExpiring(AppendPriority(AppendDelay(ops, Delay{For: time.Second, Stamp: 5}), 1), time.Second, []entry.QueueID{2, 4}, 0)
	ops = AppendDue(append(ops, delayedOps(2, time.Millisecond, 2, 4)...), 2, 1)
	for _, rule := range []LimitRule{ExceedIfFull, RefuseIfFull} {
		ops = enqueueText(AppendLimitRule(ops, rule), "l", 2, 3)
	}
	ops = appendSampleMove(ops)
	ops = AppendRemember(withKey(append(ops, through("x", 9, 1)...), "a", 1), &SeenKeys{1, "y", []SeenKey{{KeyHash{1}, time.Second}}}, 0)
	ops = append(AppendDepart(AppendKeep(AppendDie(ops, 1, Rejected, 7, 1, one(3)), 1, one(3)), 6, 99), letter(Death{7, 3, 1}, 1, 2, 3)...)
	ops = AppendSettle(ops, 1, some)
	ops = AppendRequeue(ops, 2, some)
	ops = AppendDrop(ops, 2, some[1:])
	ops = AppendMarkRedelivered(AppendReserve(ops, 2, 4), 2)
	ops = AppendAddRecipient(AppendReserve(ops, 3, 900), 7)
	ops = AppendRemoveRecipient(AppendMarkRedelivered(AppendAddRecipient(ops, 8), 0), 7)
	ops = AppendPurge(ops, 2, 3, some[:1])
	ops = appendReportUnacked(AppendDelete(ops, 1, true), 3, 2, -1, 1)
	ops = AppendDeleteEmpty(AppendDeleteEmpty(AppendCreate(ops, 5, Settings{}), 3, some), 5, some)
	return append(ops, slices.Concat(featureOps()...)...)
}

// featureOps returns the ops and settings of format levels 3 and 4, in steps. After all steps, queue 7 has
// every section of a checkpoint but a stream's, queue 8 waits for delayed messages, and queue 9 has departed.
func featureOps() [][]byte {
	s := deduplicating(0, 0)
	s.QuorumPriorities, s.GroupHeader, s.LimitsBytes, s.MaxBytes, s.Overflow = true, "k", true, 9, RejectPublish
	s.Retry = Retry{AfterFailure: true, AfterReturn: true, Min: time.Millisecond, Max: time.Second, Multiplier: 2}
	window := deduplicating(2, time.Second)
	window.Retry = Retry{AfterFailure: true, Min: time.Second, Max: time.Minute}
	old := sideWith(s)
	old.apply(1, withKey(AppendDelay(withKey(AppendCreate(nil, 8, s), "a", 8), Delay{For: time.Second}), "b", 8))
	adopt, _ := old.m.AppendAdopt(nil, 8, 99)
	paused := func() []byte { return AppendRetryState(nil, RetryState{Acquired: 2, Pause: time.Second}) }
	return append([][]byte{
		AppendReserve(AppendCreate(AppendCreate(nil, 7, s), 9, window), 7, 9),
		withKey(withKey(withKey(nil, "a", 7, 9), "b", 7, 9), int32(1), 7, 9),
		withKey(AppendPriority(nil, 31), "c", 7),
		withKey(AppendPriority(AppendDelay(through("x", 2, 7), Delay{For: time.Millisecond}), 0), "d", 7, 9),
		withKey(AppendDueTime(AppendRestored(nil, new(Backlogged)), 1), "e", 7, 9),
		withKey(AppendRestored(paused(), &Backlogged{Deliveries: 1}), "f", 7, 9),
		AppendReturn(AppendReturn(AppendReturn(nil, 7, Nacked, one(1)), 7, TimedOut, one(2)), 7, Lost, one(3)),
		AppendReturn(AppendReturn(nil, 7, Released, one(1)), 7, SetAside, one(2)),
		AppendReturnAfter(nil, 7, Failed, 5e9, one(1)),
		AppendRequeue(AppendConfigure(nil, 9, window), 9, one(1)),
		AppendDue(nil, 7, maxDue),
		AppendRemember(nil, &SeenKeys{9, "", []SeenKey{{KeyHash{2}, time.Second}}}, 0),
		appendSweep(nil, 9, 1, time.Millisecond),
		adopt,
		withKey(AppendRelocated(paused(), 1, 1, true), "a", 8),
		withKey(AppendDueTime(AppendRelocated(nil, FirstDelayed, 0, false), 5), "b", 8),
		withKey(AppendStampedDueTime(AppendRelocated(nil, FirstDelayed+1, 0, false), 5, 7), "c", 8),
		withKey(AppendDelay(nil, Delay{For: time.Second, Stamp: 7, Dated: true}), "g", 7, 8),
		withKey(AppendProducerSequence(AppendTracked(nil, 5, 1), "/", "u", []byte("device"), 3), "h", 7),
		withKey(AppendProducerSequence(AppendChecked(nil, 9), "/", "u", []byte("link"), 2), "i", 7),
		withKey(AppendKeptLetter(nil, Death{3, 2, 1}, 1), "j", 7),
		AppendAnnotate(nil, 7, 1, annotation("x-a", "\x41")),
		AppendCarried(AppendDepart(nil, 9, 0), 9, 0, FirstDelayed),
		AppendDelayedArrived(nil, 6),
		AppendEndDelays(AppendEndDelays(delayedOps(2, time.Hour, 4), 4, CancelAll, one(FirstDelayed+1)), 4, ReleaseIfRoom, one(FirstDelayed+2)),
	}, streamOps()...)
}

func TestSampleHasEverySection(t *testing.T) {
	const want = sectionTracked + 1 // and the annotations
	if sections := sampleMachine().queues.find(7).snapshotSections(); len(sections) != want {
		t.Errorf("queue 7 has %d sections, want %d", len(sections), want)
	}
}

// appendSampleMove appends ops that relocate queue 6 to this group. The queue brings along the
// state of one producer.
func appendSampleMove(ops []byte) []byte {
	old := newSide()
	old.apply(1, append(AppendCreate(nil, 6, Settings{MaxPriority: 1}), publishes([]entry.QueueID{6}, "p", 1, 3)...))
	ops, _ = old.m.AppendAdopt(ops, 6, 99)
	for _, id := range []entry.MessageID{2, 1 << rankShift, 1<<rankShift + 1, 1<<rankShift + 1, 1<<rankShift + 9} {
		ops = append(AppendEnqueue(AppendPriority(AppendRelocated(ops, id, 1, true), 1), []entry.QueueID{6}, 1), 'm')
	}
	ops = AppendConfigure(ops, 5, Settings{LimitsBytes: true, MaxBytes: 9})
	return AppendAbandon(AppendArrived(ops, 6), 6, 98)
}

func sampleMachine() *Machine {
	m := NewMachine()
	var fx Effects
	must(m.Apply(3, AppendSubmission(AppendBatch(nil, 77), 5, 6, sampleOps()), &fx))
	return m
}

func FuzzOps(f *testing.F) {
	f.Add([]byte{})
	f.Add(sampleOps())
	there := Settings{Vhost: "/", Name: "q"}
	cut := there.append(binary.AppendUvarint(appendOp(nil, Adopt, 6), uint64(len(there.append(nil)))))
	f.Add(append(cut, 0))                                                               // An Adopt op with an empty arrival field, which Apply does not use.
	f.Add(append(binary.AppendUvarint(appendOp(nil, Configure, 99), 8), "00000000"...)) // There is no such queue.
	f.Add(append(AppendInEpoch(nil, 6, 1), '0'))
	for _, ops := range append(featureOps(), AppendDelayedArrived(nil, 8)) {
		f.Add(ops)
	}
	f.Add(AppendVacate(append(AppendCopy(AppendFreeze(nil, 7, 400), 7, 499, 1, 1), 'c'), 7, 400))
	f.Fuzz(func(t *testing.T, ops []byte) {
		if hasKind(ops, InEpoch) || hasKind(ops, HandOver) {
			return // Apply may skip the ops after the first, and the end of the second. FuzzBatch covers those ops.
		}
		checked := checkOps(ops)
		m := sampleMachine()
		var fx Effects
		err := m.Apply(4, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx)
		if (checked == nil) != (err == nil) || (err != nil && !errors.Is(err, ErrMalformed)) {
			t.Fatalf("checkOps returned %v and Apply returned %v, want both nil or both ErrMalformed", checked, err)
		}
		if err != nil {
			return
		}
		for _, q := range m.queues.byID {
			q.check(t.Fatalf)
		}
		m.entries.counts.check(t.Fatalf)
		m.producers.check(t.Fatalf)
		restored(t, m)
		// Apply the ops again, now that their queues and messages have changed or are gone.
		if err := m.Apply(5, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx); err != nil {
			t.Fatal(err)
		}
		restored(t, m)
	})
}

func FuzzBatch(f *testing.F) {
	f.Add([]byte{})
	batch := AppendSubmission(AppendBatch(nil, 1), 1, 1, sampleOps())
	f.Add(batch)
	f.Add(AppendSubmission(batch, 1, 1, nil))
	for _, ops := range append(featureOps(), sampleMoves()...) {
		f.Add(AppendSubmission(AppendBatch(nil, int64(time.Minute)), 0, 0, ops))
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		m := sampleMachine()
		d := NewDispatcher(m)
		must(d.Attach(Consumer{ID: 1, Queue: 2}))
		must(d.Attach(Consumer{ID: 2, Queue: 7}))
		d.DispatchPending(func(Delivery) {})
		d.Removable(func(entry.QueueID, Cause, []entry.Range) {})
		var fx Effects
		if err := m.Apply(9, payload, &fx); err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("Apply returned %v, want nil or ErrMalformed", err)
			}
			return
		}
		d.Applied(&fx)
		d.DispatchPending(func(Delivery) {})
		d.AdvanceClock(d.now + int64(time.Second))
		d.Removable(func(entry.QueueID, Cause, []entry.Range) {})
		for id := range m.queues.byID {
			info, _ := m.Queue(id)
			if dq := d.find(id); dq != nil && dq.state.retries != nil && !dq.state.departed {
				// After a stale Requeue, a message may both pause and be unacked.
				dq.state.retries.ends.each(0, func(message uint64, _ int64) bool {
					if owner, owned := dq.owners.get(message); owned && owner != pausing {
						info.Messages++
					}
					return true
				})
			}
			if d.Ready(id)+d.Unacked(id) != info.Messages {
				t.Fatalf("queue %d: %d ready, %d unacked, want %d in total", id, d.Ready(id), d.Unacked(id), info.Messages)
			}
		}
		restored(t, m)
	})
}

func FuzzRestore(f *testing.F) {
	moved := NewMachine()
	must(moved.Apply(1, AppendSubmission(AppendBatch(nil, 99), 0, 0, AppendCopy(slices.Concat(sampleMoves()...), 9, 5, 1, 0)), new(Effects)))
	for _, m := range []*Machine{NewMachine(), sampleMachine(), moved} {
		var b bytes.Buffer
		must(m.Checkpoint(&b))
		f.Add(b.Bytes())
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := Restore(bytes.NewReader(b))
		if err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("Restore returned %v, want nil or ErrMalformed", err)
			}
			return
		}
		m = restored(t, m)
		m.producers.check(t.Fatalf)
		var fx Effects
		if m.Applied() >= maxIndex {
			return
		}
		for _, q := range m.Queues() {
			m.Each(q, 0, func(msg Message) bool {
				if !m.Live(msg.Ref.Index) {
					t.Fatalf("the entry of message %v is not live", msg)
				}
				return true
			})
		}
		if err := m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, sampleOps()), &fx); err != nil {
			t.Fatal(err)
		}
	})
}

// checkOps returns the error that applying ops would cause, or nil if they are well-formed. A
// malformed batch in the log stops every replica.
func checkOps(ops []byte) error {
	var op Op
	b := batchOfOps(ops)
	for b.NextOp(&op) {
		if op.Kind == Create || op.Kind == Adopt || op.Kind == TakeOver || op.Kind == Configure {
			settings, err := op.Settings()
			if err == nil && (op.Kind == Adopt || op.Kind == TakeOver) {
				err = checkAdopted(&op, settings)
			}
			if err != nil {
				return err
			}
		}
	}
	return b.Err()
}

// hasKind reports whether an op of the given kind precedes the first malformed op.
func hasKind(ops []byte, kind Kind) bool {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Kind == kind {
			return true
		}
	}
	return false
}
