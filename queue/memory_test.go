//go:build !race

package queue

// These tests measure memory. Under the race detector the sizes differ and the tests take minutes.

import (
	"runtime"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func heapInUse() uint64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// The design promises at most 40 bytes per waiting message, including all overhead.
func TestAWaitingMessageTakesAtMost40Bytes(t *testing.T) {
	n := testsupport.Size(1_000_000, 200_000)
	for _, c := range []struct {
		name         string
		queues, size int
		highest      uint8
	}{
		{"100 messages per entry", 1, 100, 0},
		{"one message per entry", 1, 1, 0},
		{"one message per entry, 100 queues", 100, 1, 0},
		{"100 messages per entry, 10 priorities", 1, 100, 9},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := heapInUse()
			m := NewMachine()
			fillRanked(m, c.queues, n, c.size, c.highest)
			each := float64(heapInUse()-before) / float64(n)
			t.Logf("%.1f bytes per message", each)
			if each > 40 {
				t.Errorf("%.1f bytes per message, want at most 40", each)
			}

			m = restored(t, m)
			each = float64(heapInUse()-before) / float64(n)
			t.Logf("%.1f bytes per message when restored", each)
			if each > 40 {
				t.Errorf("%.1f bytes per message after Restore, want at most 40", each)
			}

			d := NewDispatcher(m)
			given := 0
			for q := range c.queues {
				must(d.Attach(Consumer{ID: ConsumerID(q + 1), Queue: entry.QueueID(q + 1)}))
			}
			d.DispatchPending(func(Delivery) { given++ })
			each = float64(heapInUse()-before) / float64(n)
			t.Logf("%.1f bytes per message when all are delivered", each)
			if given != n || each > 44 { // The limit includes 8 bytes per unacked message.
				t.Errorf("%.1f bytes per message with %d delivered, want at most 44 with all delivered", each, given)
			}
			runtime.KeepAlive(d)
		})
	}
}

// Messages that expire may take 16 bytes more.
func TestAMessageThatExpiresTakesAtMost16BytesMore(t *testing.T) {
	n := testsupport.Size(1_000_000, 200_000)
	for _, c := range []struct {
		name     string
		size     int
		ttl, own bool
	}{
		{"TTL, 100 messages per entry", 100, true, false},
		{"TTL, one message per entry", 1, true, false},
		{"expirations, one message per entry", 1, false, true},
		{"TTL and expirations, one message per entry", 1, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := heapInUse()
			m := NewMachine()
			var fx Effects
			settings := Settings{Expires: c.ttl, MessageTTL: time.Hour}
			must(m.Apply(1, AppendSubmission(AppendBatch(nil, 1), 0, 0, AppendCreate(nil, 1, settings)), &fx))
			var ops, payload []byte
			for i := 0; i < n; i += c.size {
				ops = ops[:0]
				for j := range c.size {
					if c.own {
						ops = AppendEnqueueExpiring(ops, time.Duration(i+j)*time.Millisecond, []entry.QueueID{1}, 0)
					} else {
						ops = AppendEnqueue(ops, []entry.QueueID{1}, 0)
					}
				}
				payload = AppendSubmission(AppendBatch(payload[:0], int64(i+1)), 0, 0, ops)
				must(m.Apply(m.Applied()+1, payload, &fx))
			}
			each := float64(heapInUse()-before) / float64(n)
			t.Logf("%.1f bytes per message", each)
			if each > 29+16 { // TestAWaitingMessageTakesAtMost40Bytes measures 29 bytes without expiry.
				t.Errorf("%.1f bytes per message, want at most 45", each)
			}
			m = restored(t, m)
			d := NewDispatcher(m)
			d.AdvanceClock(1 << 62)
			expired := uint64(0)
			for len(d.remover.expiries) > 0 {
				d.Removable(func(_ entry.QueueID, _ Cause, ranges []entry.Range) {
					for _, r := range ranges {
						expired += r.Len()
					}
				})
			}
			if expired != uint64(n) {
				t.Errorf("%d messages expired, want %d", expired, n)
			}
		})
	}
}

// The test settles 999 of every 1,000 messages. The memory of the settled messages must be freed.
func TestOldMessagesKeepLittleMemory(t *testing.T) {
	const n, keep = 1_000_000, 1000
	before := heapInUse()
	m := NewMachine()
	fill(m, 1, n, 1)
	var fx Effects
	for first := entry.MessageID(1); first < n; first += keep {
		ops := AppendSettle(nil, 1, []entry.Range{{First: first, Last: first + keep - 2}})
		must(m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx))
	}
	info, _ := m.Queue(1)
	left := heapInUse() - before
	t.Logf("%d bytes for %d messages", left, info.Messages)
	if info.Messages != n/keep || left > 600_000 { // The chunk pools account for 500,000 bytes.
		t.Errorf("%d bytes are in use for %d messages, want at most 600,000 bytes for 1,000 messages", left, info.Messages)
	}
	runtime.KeepAlive(m)
}

func TestADelayedMessageTakesAtMost35Bytes(t *testing.T) {
	const n, random = 200_000, 7919 // The prime scatters the due times.
	before, m := heapInUse(), NewMachine()
	ops, fx := AppendCreate(nil, 1, Settings{}), new(Effects)
	for i := range n {
		ops = append(ops, delayedOps(1, time.Duration(1+i*i%n*random%600_000)*time.Millisecond, 1)...)
		if i%100 == 99 {
			must(m.Apply(m.current.index+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), fx))
			ops = ops[:0]
		}
	}
	each := float64(heapInUse()-before) / n
	t.Logf("%.1f bytes per message", each)
	if info, _ := m.Queue(1); each > 35 || info.Delayed != n {
		t.Errorf("%d delayed messages take %.1f bytes each, want %d with at most 35", info.Delayed, each, n)
	}
}
