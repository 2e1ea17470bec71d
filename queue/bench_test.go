package queue

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// fill enqueues n messages of 32 bytes, spread over the queues. The last argument is the number of
// messages per log entry.
func fill(m *Machine, queues, n, size int) { fillRanked(m, queues, n, size, 0) }

// fillRanked is like fill, but cycles through the priorities from 0 to highest.
func fillRanked(m *Machine, queues, n, size int, highest uint8) {
	var fx Effects
	var ops, payload []byte
	content := make([]byte, 32)
	if m.Applied() == 0 {
		for q := range queues {
			ops = AppendCreate(ops, entry.QueueID(q+1), Settings{Name: "q", MaxPriority: highest})
			for rank := range int(highest) + 1 {
				ops = AppendReserve(ops, entry.QueueID(q+1), entry.MessageID(baseOf(rank)+1<<40))
			}
		}
		must(m.Apply(1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), &fx))
	}
	for done := 0; done < n; done += size {
		ops = ops[:0]
		for i := range min(size, n-done) {
			q := [1]entry.QueueID{entry.QueueID((done+i)%queues + 1)}
			if highest > 0 {
				ops = AppendPriority(ops, uint8((done+i)%(int(highest)+1)))
			}
			ops = append(AppendEnqueue(ops, q[:], len(content)), content...)
		}
		payload = AppendSubmission(AppendBatch(payload[:0], 1), 0, 0, ops)
		must(m.Apply(m.Applied()+1, payload, &fx))
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func BenchmarkApplyEnqueue(b *testing.B) {
	for _, c := range []struct {
		name         string
		queues, size int
	}{{"1queue-100perEntry", 1, 100}, {"1queue-1perEntry", 1, 1}, {"10queues-100perEntry", 10, 100}} {
		b.Run(c.name, func(b *testing.B) {
			m := NewMachine()
			fill(m, c.queues, 1, 1)
			var ops []byte
			for i := range c.size {
				q := [1]entry.QueueID{entry.QueueID(i%c.queues + 1)}
				ops = append(AppendEnqueue(ops, q[:], 32), make([]byte, 32)...)
			}
			payload := AppendSubmission(AppendBatch(nil, 1), 0, 0, ops)
			var fx Effects
			b.ReportAllocs()
			b.ResetTimer()
			for i := 0; i < b.N; i += c.size {
				must(m.Apply(m.Applied()+1, payload, &fx))
				if i%5_000_000 < c.size && i > 0 { // keep the memory bounded
					b.StopTimer()
					m = NewMachine()
					fill(m, c.queues, 1, 1)
					b.StartTimer()
				}
			}
		})
	}
}

// BenchmarkThrough measures a message's whole path through machine and dispatcher, in a queue with
// a backlog. The message is enqueued, delivered to one of two consumers, and acked as part of a
// range. Then the Settle op is applied.
func BenchmarkThrough(b *testing.B) {
	const size = 100
	for _, c := range []struct {
		name    string
		backlog int
	}{{"empty", 0}, {"backlog1M", 1_000_000}} {
		b.Run(c.name, func(b *testing.B) {
			m := NewMachine()
			fill(m, 1, c.backlog, size)
			if c.backlog == 0 {
				fill(m, 1, 1, 1)
			}
			d := NewDispatcher(m)
			must(d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1, Prefetch: 500, MaxUnwritten: 1000}))
			must(d.Attach(Consumer{ID: 2, Channel: 2, Queue: 1, Prefetch: 500, MaxUnwritten: 1000}))
			var fx Effects
			var ops, payload []byte
			var ranges [3][]entry.Range
			var n [3]uint32
			b.ReportAllocs()
			b.ResetTimer()
			for i := 0; i < b.N; i += size {
				ops = ops[:0]
				for range size {
					ops = append(AppendEnqueue(ops, []entry.QueueID{1}, 32), zeros[:]...)
				}
				for h := range ranges {
					if len(ranges[h]) > 0 {
						d.Settle(ChannelID(h), 1, ranges[h])
						d.Credit(ConsumerID(h), n[h])
						ops = AppendSettle(ops, 1, ranges[h])
						ranges[h], n[h] = ranges[h][:0], 0
					}
				}
				payload = AppendSubmission(AppendBatch(payload[:0], 1), 7, m.Applied(), ops)
				must(m.Apply(m.Applied()+1, payload, &fx))
				d.Applied(&fx)
				d.DispatchPending(func(dl Delivery) {
					ranges[dl.Channel] = entry.AppendID(ranges[dl.Channel], dl.Message)
					n[dl.Channel]++
				})
			}
		})
	}
}

var zeros [32]byte

func BenchmarkDispatch(b *testing.B) {
	const backlog = 1_000_000
	m := NewMachine()
	fill(m, 1, backlog, 100)
	var d *Dispatcher
	got := 0
	fn := func(Delivery) { got++ }
	b.ReportAllocs()
	b.ResetTimer()
	for i := 0; i < b.N; i += backlog {
		b.StopTimer()
		d = NewDispatcher(m)
		for c := range ConsumerID(10) {
			must(d.Attach(Consumer{ID: c + 1, Channel: ChannelID(c), Queue: 1, Prefetch: backlog}))
		}
		b.StartTimer()
		d.dispatchOnly(1, fn)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(got), "ns/delivery")
}

// BenchmarkExpire measures the expiry of a backlog, including the Settle ops.
func BenchmarkExpire(b *testing.B) {
	const size = 100
	for _, own := range []bool{false, true} {
		b.Run(map[bool]string{false: "ttl", true: "expiration"}[own], func(b *testing.B) {
			var fx Effects
			var ops, payload []byte
			m := NewMachine()
			settings := Settings{Expires: !own, MessageTTL: time.Millisecond}
			must(m.Apply(1, AppendSubmission(AppendBatch(nil, 1), 0, 0, AppendCreate(nil, 1, settings)), &fx))
			d := NewDispatcher(m)
			b.ReportAllocs()
			for i := 0; i < b.N; i += size {
				ops = ops[:0]
				for range size {
					if own {
						ops = AppendEnqueueExpiring(ops, time.Millisecond, []entry.QueueID{1}, 32)
					} else {
						ops = AppendEnqueue(ops, []entry.QueueID{1}, 32)
					}
					ops = append(ops, zeros[:]...)
				}
				d.Removable(func(q entry.QueueID, _ Cause, ranges []entry.Range) { ops = AppendSettle(ops, q, ranges) })
				payload = AppendSubmission(AppendBatch(payload[:0], int64(i)*1e6+1), 7, m.Applied(), ops)
				must(m.Apply(m.Applied()+1, payload, &fx))
				d.Applied(&fx)
				d.AdvanceClock(int64(i)*1e6 + 2e6)
			}
		})
	}
}

// BenchmarkSettleOutOfOrder settles one message at a time in random order.
func BenchmarkSettleOutOfOrder(b *testing.B) {
	const backlog = 100_000
	ids := make([]entry.MessageID, backlog)
	for i := range ids {
		ids[i] = entry.MessageID(uint64(i)*7919%backlog + 1)
	}
	var fx Effects
	b.ReportAllocs()
	for i := 0; i < b.N; i += backlog {
		b.StopTimer()
		m := NewMachine()
		fill(m, 1, backlog, 10)
		d := NewDispatcher(m)
		must(d.Attach(Consumer{ID: 1, Channel: 1, Queue: 1}))
		d.DispatchPending(func(Delivery) {})
		var payload []byte
		b.StartTimer()
		for part := range slices.Chunk(ids, 50) {
			payload = AppendBatch(payload[:0], 1)
			var ranges [50]entry.Range
			for j, id := range part {
				ranges[j] = entry.Range{First: id, Last: id}
			}
			d.Settle(1, 1, ranges[:])
			payload = AppendSubmission(payload, 0, 0, AppendSettle(nil, 1, ranges[:]))
			must(m.Apply(m.Applied()+1, payload, &fx))
			d.Applied(&fx)
		}
	}
}

func BenchmarkSnapshot1M(b *testing.B) {
	m := NewMachine()
	fill(m, 1, 1_000_000, 10)
	for b.Loop() {
		m.Snapshot()
	}
}

func BenchmarkCheckpoint1M(b *testing.B) {
	m := NewMachine()
	fill(m, 1, 1_000_000, 10)
	var out bytes.Buffer
	for b.Loop() {
		out.Reset()
		must(m.Checkpoint(&out))
	}
}

func BenchmarkRestore1M(b *testing.B) {
	for _, queues := range []int{1, 10} {
		b.Run(map[int]string{1: "1queue", 10: "10queues"}[queues], func(b *testing.B) {
			m := NewMachine()
			fill(m, queues, 1_000_000, 10)
			var out bytes.Buffer
			must(m.Checkpoint(&out))
			for b.Loop() {
				_, err := Restore(bytes.NewReader(out.Bytes()))
				must(err)
			}
		})
	}
}

// BenchmarkRestoreDelayed1M compares messages of 130 bytes that are ready with ones that are due at scattered times.
func BenchmarkRestoreDelayed1M(b *testing.B) {
	for name, unit := range map[string]time.Duration{"ready": 0, "delayed": time.Millisecond} {
		b.Run(name, func(b *testing.B) {
			m, ops := NewMachine(), AppendCreate(nil, 1, Settings{})
			for i := range int64(1_000_000) {
				ops = AppendDelay(ops, Delay{For: time.Duration(1+i*i%600_011) * unit})
				ops = append(AppendEnqueue(ops, []entry.QueueID{1}, 130), make([]byte, 130)...)
				if i%500 == 499 {
					must(m.Apply(m.current.index+1, AppendSubmission(AppendBatch(nil, 1), 0, 0, ops), new(Effects)))
					ops = ops[:0]
				}
			}
			var out bytes.Buffer
			must(m.Checkpoint(&out))
			for b.Loop() {
				_, err := Restore(bytes.NewReader(out.Bytes()))
				must(err)
			}
		})
	}
}

// BenchmarkCloseChannel measures CloseChannel, whose doc comment states its cost. The benchmark closes
// one of 100 channels, which together hold 1,000,000 messages of one queue.
func BenchmarkCloseChannel(b *testing.B) {
	m := NewMachine()
	fill(m, 1, 1_000_000, 10)
	var d *Dispatcher
	next := ChannelID(100)
	for b.Loop() {
		if next == 100 {
			b.StopTimer()
			d, next = NewDispatcher(m), 0
			for ch := range ChannelID(100) {
				must(d.Attach(Consumer{ID: ConsumerID(ch + 1), Channel: ch, Queue: 1}))
			}
			d.DispatchPending(func(Delivery) {})
			b.StartTimer()
		}
		d.CloseChannel(next)
		next++
	}
}
