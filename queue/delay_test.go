package queue

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// delayedOps returns the ops that publish n messages with a delay.
func delayedOps(n int, delay time.Duration, queues ...entry.QueueID) (ops []byte) {
	for range n {
		ops = append(AppendEnqueue(AppendDelay(ops, Delay{For: delay}), queues, 1), 'd')
	}
	return ops
}

// makeDue applies the ops that the dispatcher asks for at the given time.
func (s *side) makeDue(now time.Duration) {
	s.d.AdvanceClock(int64(now))
	s.apply(now, s.d.AppendDue(nil))
}

func (s *side) expectCounts(t *testing.T, q entry.QueueID, ready, delayed uint64) {
	t.Helper()
	if info, _ := s.m.Queue(q); s.d.Ready(q) != ready || info.Delayed != delayed {
		t.Fatalf("queue %d has %d ready and %d delayed messages, want %d and %d", q, s.d.Ready(q), info.Delayed, ready, delayed)
	}
}

func TestQueuesShareTheMessagesThatOneEntryMakesDue(t *testing.T) {
	s := newSide()
	s.apply(time.Second, slices.Concat(AppendCreate(nil, 1, Settings{}), AppendCreate(nil, 2, Settings{}), delayedOps(3*maxDue, 1900*time.Millisecond, 1), delayedOps(1, 2*time.Second, 2)))
	s.makeDue(3 * time.Second)
	s.expectCounts(t, 1, maxDue/2, 2*maxDue+maxDue/2)
	s.expectCounts(t, 2, 1, 0)
	s.makeDue(3 * time.Second)
	s.expectCounts(t, 1, maxDue+maxDue/2, maxDue+maxDue/2)
}

func TestABurstGetsSmallerPortionsWhileOtherQueuesAreInUse(t *testing.T) {
	const due = 2 * time.Second
	other := append(AppendEnqueue(nil, []entry.QueueID{2}, 1), 'o')
	s := newSide()
	s.apply(time.Second, slices.Concat(AppendCreate(nil, 1, Settings{}), AppendCreate(nil, 2, Settings{}), delayedOps(10*maxDue, time.Second, 1)))
	s.makeDue(due)
	for _, step := range []struct {
		name string
		late time.Duration
		ops  []byte
		want uint64
	}{
		{"slightly late", burstLateness / 2, other, maxDue},
		{"a burst", burstLateness, other, burstDue},
		{"the burst goes on", burstLateness + time.Millisecond, other, burstDue},
		{"the other queue is idle", 2*burstLateness + inUseFor, nil, maxDue},
	} {
		before := s.d.Ready(1)
		s.d.AdvanceClock(int64(due + step.late))
		if step.ops != nil {
			s.apply(due+step.late, step.ops)
		}
		s.makeDue(due + step.late)
		if s.d.Ready(1)-before != step.want {
			t.Errorf("%s: %d messages became ready, want %d", step.name, s.d.Ready(1)-before, step.want)
		}
	}
}

// With the portions of a burst, the group would make only 6,400 of each second's 10,000 messages ready.
func TestAStreamCatchesUpAfterAStall(t *testing.T) {
	const begin, stall, commit, seconds = time.Second, 2 * burstLateness, 5 * time.Millisecond, 3
	other := append(AppendEnqueue(nil, []entry.QueueID{2}, 1), 'o')
	for name, c := range map[string]struct {
		every time.Duration
		burst int // messages of a burst in another queue
	}{
		"evenly spread": {time.Millisecond, 0}, "in large batches": {100 * time.Millisecond, 0}, "beside a burst": {time.Millisecond, 50 * maxDue * seconds},
	} {
		s, each := newSide(), int(c.every/(100*time.Microsecond))
		ops := slices.Concat(AppendCreate(nil, 1, Settings{}), AppendCreate(nil, 2, Settings{}), AppendCreate(nil, 3, Settings{}), delayedOps(c.burst, c.every, 3))
		for delay := c.every; delay <= seconds*time.Second; delay += c.every {
			ops = append(ops, delayedOps(each, delay, 1)...)
		}
		s.apply(begin, ops)
		for now := begin + stall; now < begin+seconds*time.Second; now += commit {
			s.d.AdvanceClock(int64(now))
			s.apply(now, other)
			s.makeDue(now)
		}
		if info, _ := s.m.Queue(1); info.Delayed > uint64(each)+100 {
			t.Errorf("%s: %d messages are still delayed at the stream's end, want only the last few", name, info.Delayed)
		}
	}
}

func TestALaterBurstIsPacedLikeTheFirst(t *testing.T) {
	const entries, now = 100, time.Hour
	const burst, most = entries * maxDue, entries*burstDue + uint64(maxCredit)
	s := newSide()
	s.apply(time.Second, slices.Concat(AppendCreate(nil, 1, Settings{}), AppendCreate(nil, 2, Settings{}), delayedOps(1, time.Second, 1), delayedOps(burst, time.Minute, 1)))
	s.d.AdvanceClock(int64(now))
	s.apply(now, append(AppendEnqueue(nil, []entry.QueueID{2}, 1), 'o'))
	for range entries {
		s.makeDue(now)
	}
	if info, _ := s.m.Queue(1); burst+1-info.Delayed > most {
		t.Errorf("%d entries made %d messages ready, want at most %d", entries, burst+1-info.Delayed, most)
	}
}

func TestLengthLimitsAndDelayedMessages(t *testing.T) {
	for overflow, want := range map[Overflow]struct{ delayed, removed uint64 }{DropHead: {3, 0}, RejectPublish: {2, 0}, RejectPublishDLX: {2, 1}} {
		s, removed := newSide(), uint64(0)
		count := func(_ entry.QueueID, _ Cause, ranges []entry.Range) { removed += entry.Count(ranges) }
		s.apply(time.Second, append(AppendCreate(nil, 1, Settings{LimitsLength: true, MaxLength: 2, Overflow: overflow}), delayedOps(3, time.Second, 1)...))
		s.d.Removable(count)
		if removed != want.removed {
			t.Errorf("overflow %d: %d messages were removed at once, want %d", overflow, removed, want.removed)
		}
		s.expectCounts(t, 1, 0, want.delayed)
		s.makeDue(2 * time.Second)
		s.d.Removable(count)
		s.expectCounts(t, 1, 2, 0)
	}
}

func TestAQueueWithDelayedMessagesIsNotEmpty(t *testing.T) {
	s := newSide()
	s.apply(time.Second, append(AppendCreate(nil, 1, Settings{}), delayedOps(2, MaxDelay, 1)...))
	fx := s.apply(time.Hour, AppendDelete(AppendDelete(AppendDeleteEmpty(nil, 1, nil), 1, true), 1, false))
	want := []OpResult{{Op: 0, Kind: DeleteEmpty, Code: NotEmpty, N: 2}, {Op: 1, Kind: Delete, Code: NotEmpty, N: 2}, {Op: 2, Kind: Delete, Code: OK, N: 2}}
	if _, timer := s.d.NextDue(); !slices.Equal(fx.Results[0].Ops, want) || s.m.Live(1) || timer {
		t.Errorf("got %v, live entry %v and timer %v; want %v, no entry and no timer", fx.Results[0].Ops, s.m.Live(1), timer, want)
	}
}

func TestDelayedMessagesOfARelocatedQueueBecomeDueOnlyOnce(t *testing.T) {
	old, next := newSide(), newSide()
	old.apply(time.Second, append(AppendCreate(nil, 1, Settings{}), delayedOps(1, time.Second, 1)...))
	adopt, _ := old.m.AppendAdopt(nil, 1, 7)
	carried := append(AppendRelocated(nil, FirstDelayed, 0, false), delayedOps(1, time.Second, 1)...)
	old.apply(time.Second, AppendDepart(nil, 1, 0))
	next.apply(time.Second, append(adopt, carried...))
	for _, s := range []*side{old, next} {
		fx := s.apply(time.Second, AppendEndDelays(nil, 1, CancelAll, one(FirstDelayed)))
		if got := fx.Results[0].Ops[0]; got.Code != Relocating {
			t.Errorf("cancelling during the relocation gave %+v, want a refusal", got)
		}
	}
	next.m = restored(t, next.m)
	next.d = NewDispatcher(next.m)
	next.apply(time.Second, AppendDelayedArrived(AppendArrived(carried, 1), 1))
	old.makeDue(time.Hour)
	next.makeDue(time.Hour)
	old.expectCounts(t, 1, 0, 1)
	next.expectCounts(t, 1, 1, 0)
}

func TestABacklogKeepsTheOrderInWhichMessagesBecameDue(t *testing.T) {
	s := newSide()
	s.apply(time.Second, append(AppendCreate(nil, 1, Settings{}), delayedOps(1, 0, 1)...))
	s.apply(time.Second, delayedOps(1, 2*time.Second, 1))
	s.apply(time.Second, delayedOps(1, time.Second, 1))
	s.makeDue(time.Hour)
	b := s.m.Snapshot().Backlog(0, nil)
	var indexes []uint64
	for m := new(Backlogged); b.Next(m); {
		indexes = append(indexes, m.Ref.Index)
	}
	if !slices.Equal(indexes, []uint64{1, 3, 2}) || b.Revisited() != 2 {
		t.Errorf("BROKEN PROMISE: got the entries %v, revisited from %d; want 1, 3 and 2, revisited from 2", indexes, b.Revisited())
	}
}

func TestLargeEntriesWithDelayedMessagesAreListedOnce(t *testing.T) {
	s := newSide()
	s.apply(time.Second, append(AppendCreate(nil, 1, Settings{}), delayedOps(3, time.Hour, 1)...))
	s.apply(time.Second, delayedOps(crowdedOffset/8, 0, 1))
	s.apply(time.Second, delayedOps(crowdedOffset/8, time.Hour, 1))
	var checkpoint bytes.Buffer
	if err := s.m.Checkpoint(&checkpoint); err != nil {
		t.Fatal(err)
	}
	restored, err := Restore(&checkpoint)
	if err != nil {
		t.Fatal(err)
	}
	want := []uint64{s.m.Applied()}
	for _, m := range []*Machine{s.m, restored} {
		if first, second := m.TakeCrowdedEntries(), m.TakeCrowdedEntries(); !slices.Equal(first, want) || second != nil {
			t.Errorf("got the entries %v and then %v, want %v and then none", first, second, want)
		}
	}
}
