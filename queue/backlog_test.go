package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// applyOps applies ops as one submission at the given time.
func (m *Machine) applyOps(now time.Duration, ops []byte) {
	must(m.Apply(m.current.index+1, AppendSubmission(AppendBatch(nil, int64(now)), 0, 0, ops), new(Effects)))
}

// backlog returns the messages that a backup of m would contain.
func backlog(m *Machine, now time.Duration, keep func(*Settings) bool) (all []Backlogged) {
	b := m.Snapshot().Backlog(int64(now), keep)
	var one Backlogged
	for b.Next(&one) {
		all = append(all, one)
	}
	if uint64(len(all)) != b.Messages() {
		panic(fmt.Sprintf("the backlog returned %d messages, want %d", len(all), b.Messages()))
	}
	return all
}

func TestABacklogReportsTheStateOfEachMessage(t *testing.T) {
	m := NewMachine()
	ops := AppendCreate(nil, 1, Settings{Name: "plain"})
	ops = AppendCreate(ops, 2, Settings{Name: "aging", Expires: true, MessageTTL: time.Minute})
	ops = AppendCreate(ops, 3, Settings{Name: "full", LimitsLength: true, MaxLength: 1, Overflow: RejectPublishDLX})
	m.applyOps(1*time.Second, ops)
	for range 3 {
		m.applyOps(2*time.Second, append(AppendEnqueue(nil, []entry.QueueID{1, 2}, 1), 'a'))
	}
	m.applyOps(3*time.Second, append(AppendEnqueueExpiring(nil, 5*time.Second, []entry.QueueID{1}, 1), 'b'))
	for range 2 {
		m.applyOps(3*time.Second, append(AppendEnqueue(nil, []entry.QueueID{3}, 1), 'c'))
	}
	// Message 1 was requeued, message 2 is unacked, and message 3 is gone.
	ops = AppendRequeue(nil, 1, []entry.Range{{First: 1, Last: 1}})
	ops = AppendReserve(AppendAddRecipient(ops, 9), 1, 2)
	ops = AppendSettle(ops, 1, []entry.Range{{First: 3, Last: 3}})
	m.applyOps(4*time.Second, ops)

	at := func(index uint64) entry.Ref {
		r := entry.Ref{Index: index}
		for q := entry.QueueID(1); q <= 3 && r.Size == 0; q++ {
			m.Each(q, 0, func(one Message) bool {
				if one.Ref.Index == index {
					r = one.Ref
				}
				return true
			})
		}
		return r
	}
	left := 58 * time.Second
	want := []Backlogged{
		{Queue: 1, Ref: at(2), Deliveries: 1, Redelivered: true},
		{Queue: 2, Ref: at(2), Expires: true, Left: left},
		{Queue: 1, Ref: at(3), Redelivered: true},
		{Queue: 2, Ref: at(3), Expires: true, Left: left},
		{Queue: 2, Ref: at(4), Expires: true, Left: left},
		{Queue: 1, Ref: at(5), Expires: true, Left: 4 * time.Second},
		{Queue: 3, Ref: at(6)},
		{Queue: 3, Ref: at(7), Dropped: true},
	}
	if got := backlog(m, 4*time.Second, nil); !slices.Equal(got, want) {
		t.Errorf("backlog:\ngot  %+v\nwant %+v", got, want)
	}
	one := backlog(m, time.Hour, func(s *Settings) bool { return s.Name == "aging" })
	if len(one) != 3 || one[0].Queue != 2 || one[0].Left != 0 || !one[0].Expires {
		t.Errorf("the filtered backlog is %+v, want 3 messages of queue 2, the first one expired", one)
	}
}

// The test makes random changes, takes a backlog (the messages for a backup) and restores it into
// another group. That group must then have the same messages in the same order.
func TestARestoredBacklogEqualsTheOriginal(t *testing.T) {
	for seed := range testsupport.Size[uint64](300, 50) {
		random := rand.New(rand.NewPCG(seed, 1))
		settings := map[entry.QueueID]Settings{
			1: {}, 2: {MaxPriority: 3}, 3: {Expires: true, MessageTTL: 50 * time.Second},
			4: {LimitsLength: true, MaxLength: 20, Overflow: RejectPublishDLX, MaxPriority: 1}, 5: {LimitsBytes: true, MaxBytes: 30, Overflow: RejectPublish},
		}
		m, now := NewMachine(), time.Duration(0)
		other := NewMachine()
		for q, s := range settings {
			if q == 3 { // This queue gets its TTL later, so its earlier messages don't expire.
				m.applyOps(now, AppendCreate(nil, q, Settings{}))
			} else {
				m.applyOps(now, AppendCreate(nil, q, s))
			}
			other.applyOps(now, AppendCreate(nil, q, s))
		}
		for i := range 200 {
			now += time.Duration(random.IntN(1000)) * time.Millisecond
			if i == 100 {
				m.applyOps(now, AppendConfigure(nil, 3, settings[3]))
			}
			m.applyOps(now, randomChanges(random, m))
		}
		now += time.Second
		before := backlog(m, now, nil)
		var ops []byte
		for i := range before {
			one := &before[i]
			ops = AppendRestored(ops, one)
			message := one.Ref.Index // The entry index identifies the original message.
			ops = AppendPriority(ops, priorityOf(m, one))
			if one.Expires {
				ops = AppendEnqueueExpiring(ops, one.Left, []entry.QueueID{one.Queue}, 8)
			} else {
				ops = AppendEnqueue(ops, []entry.QueueID{one.Queue}, 8)
			}
			ops = append(ops, fmt.Sprintf("%8d", message)...)
		}
		other.applyOps(now, ops)
		after := backlog(other, now, nil)
		same := func(a, b Backlogged) bool {
			a.Ref, b.Ref = entry.Ref{}, entry.Ref{}
			// Restoring a redelivered message may also mark the messages before it as redelivered.
			a.Left, b.Left = a.Left.Truncate(time.Millisecond), b.Left.Truncate(time.Millisecond)
			a.Redelivered = a.Redelivered || b.Redelivered
			return a == b
		}
		if !slices.EqualFunc(before, after, same) {
			t.Fatalf("seed %d: the backlogs differ:\noriginal %+v\nrestored %+v", seed, before, after)
		}
		for q := range settings {
			other.queues.byID[q].check(t.Fatalf)
		}
		restored(t, other)
	}
}

// randomChanges returns random ops that add and remove messages.
func randomChanges(random *rand.Rand, m *Machine) (ops []byte) {
	queues := []entry.QueueID{entry.QueueID(1 + random.IntN(5))}
	if random.IntN(3) == 0 {
		queues = append(queues, queues[0]%5+1)
	}
	some := func() (r []entry.Range) {
		m.Each(queues[0], 0, func(one Message) bool {
			if random.IntN(4) == 0 {
				r = entry.AppendID(r, one.ID)
			}
			return true
		})
		return r
	}
	switch random.IntN(8) {
	case 0:
		return AppendSettle(nil, queues[0], some())
	case 1:
		return AppendRequeue(nil, queues[0], some())
	case 2:
		info, _ := m.Queue(queues[0])
		return AppendReserve(AppendAddRecipient(nil, 7), queues[0], info.Last)
	case 3:
		return AppendRemoveRecipient(nil, 7)
	case 4:
		return append(AppendEnqueueExpiring(nil, time.Duration(random.IntN(60))*time.Second, queues, 2), "ex"...)
	default:
		for range random.IntN(40) {
			ops = append(AppendEnqueue(AppendPriority(ops, uint8(random.IntN(5))), queues, 3), "abc"...)
		}
		return ops
	}
}

// priorityOf returns a message's priority, or 0 if its queue has no priorities.
func priorityOf(m *Machine, one *Backlogged) (priority uint8) {
	q := m.queues.byID[one.Queue]
	m.Each(one.Queue, 0, func(it Message) bool {
		if it.Ref == one.Ref {
			priority = uint8(len(q.lower) - int(uint64(it.ID)>>rankShift))
			return false
		}
		return true
	})
	return priority
}

func TestABacklogMarksARejectedMessageAsRedelivered(t *testing.T) {
	s := sideWith(Settings{})
	s.fill("ab")
	s.apply(1, AppendDie(AppendDie(nil, 1, Rejected, 7, 1, one(1)), 1, MaxLength, 7, 2, one(2)))
	if got := backlog(s.m, 1, nil); !got[0].Redelivered || got[1].Redelivered {
		t.Errorf("the backlog is %+v, want only the first message marked as redelivered", got)
	}
}
