package queue

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const remainsQueue, remainsStream entry.QueueID = 1, 2

// sentMessage is a message of a batch. Its op, or its entry of an op Append, lies between "from" and "to".
type sentMessage struct {
	bytes    []byte
	from, to int
	head     [2]int // the bounds of its op's head, if it belongs to an op Append
}

// mixedBatch returns submissions with enqueues and with ops Append. Each body ends with bytes that look like an op.
func mixedBatch() (payload []byte, sent []sentMessage) {
	body := func() []byte {
		b := fmt.Appendf(nil, "<%d>%s", len(sent), bytes.Repeat([]byte("x"), len(sent)*37%700))
		return append(AppendEnqueue(b, []entry.QueueID{remainsQueue}, 6), "forged"...)
	}
	payload = AppendBatch(nil, 1000)
	for seq := range uint64(4) {
		var ops []byte
		first := len(sent)
		for range 15 {
			b, from := body(), len(ops)
			ops = append(AppendEnqueue(ops, []entry.QueueID{remainsQueue}, len(b)), b...)
			sent = append(sent, sentMessage{bytes: b, from: from, to: len(ops)})
		}
		var entries []chunks.Published
		const headBytes = 11
		head, at := [2]int{len(ops), len(ops) + headBytes}, len(ops)+headBytes
		for range 25 {
			b := body()
			entries = append(entries, chunks.Published{Entry: append([]byte{0, 0, byte(len(b) >> 8), byte(len(b))}, b...)})
			sent = append(sent, sentMessage{b, at, at + 6 + len(b), head})
			at += 6 + len(b)
		}
		ops = AppendToStream(ops, remainsStream, "", entries)
		payload = AppendSubmission(payload, 7, seq+1, ops)
		for i, start := first, len(payload)-len(ops); i < len(sent); i++ {
			m := &sent[i]
			m.from, m.to = m.from+start, m.to+start
			if m.head[1] > 0 {
				m.head = [2]int{m.head[0] + start, m.head[1] + start}
			}
		}
	}
	return payload, sent
}

// withHoles returns what a parity without its columns knows of a payload that has lost some runs of 1,024 bytes.
func withHoles(payload []byte, holes ...int) baddisk.Restored {
	var p baddisk.Parity
	_, _ = p.Write(payload)
	MarkBatch(payload, 0, &p)
	damaged := bytes.Clone(payload)
	for _, at := range holes {
		copy(damaged[at:], bytes.Repeat([]byte{byte(Enqueue)}, 1024))
	}
	var r baddisk.Restored
	p.Take(func(guards []byte, _ int64) {
		clear(guards[baddisk.GuardBytes-16*512:])
		r = baddisk.Restore(damaged, guards, 0)
	})
	return r
}

// applyRemains returns the messages that the queue and the stream get from a damaged batch.
func applyRemains(t *testing.T, r baddisk.Restored) (got [][]byte, hit Hit, m *Machine) {
	m = NewMachine()
	AddLostStream(m, remainsQueue, Settings{Name: "q"})
	AddLostStream(m, remainsStream, Settings{Name: "s", Stream: StreamSettings{SegmentBytes: 1 << 20, MaxBytes: 1 << 30, FilterBytes: 16}})
	var fx Effects
	hit, err := NewTailAfterLoss(m).ApplyRemains(1, r.Bytes, r, func() int64 { return 2000 }, &fx)
	testsupport.Must(t, err)
	for _, ref := range m.References().Of(1) {
		got = append(got, r.Bytes[ref.Offset:][:ref.Size])
	}
	for _, change := range fx.Streams {
		for _, message := range change.Chunk.Messages(0) {
			got = append(got, message)
		}
	}
	return got, hit, m
}

func TestADamagedBatchLosesOnlyTheMessagesThatAreHit(t *testing.T) {
	payload, sent := mixedBatch()
	for hole := 0; hole < len(payload); hole += 512 {
		r := withHoles(payload, hole, (hole+5120)%(len(payload)/512*512))
		got, hit, _ := applyRemains(t, r)
		lost := uint64(len(sent) - len(got))
		for i, m := range sent {
			isSound := r.FirstLost(m.from) >= m.to && r.FirstLost(m.head[0]) >= m.head[1]
			at := slices.IndexFunc(got, func(b []byte) bool { return bytes.Equal(b, m.bytes) })
			if at >= 0 {
				got = slices.Delete(got, at, at+1)
			}
			// The last entries of an op Append have no mark.
			mayLackMark := m.head[1] > 0 && sent[i/40*40+39].to-m.from <= unmarkedEndBytes
			if (at >= 0) != isSound && !(isSound && mayLackMark) {
				t.Fatalf("hole at %d: message %d is applied: %t, but sound: %t", hole, i, at >= 0, isSound)
			}
		}
		var named uint64
		for _, h := range hit.Holders {
			named += h.Count
		}
		if len(got) > 0 || named > lost || (named < lost && !hit.HasUnknown) {
			t.Fatalf("hole at %d: got the strange messages %q, and %+v for %d lost ones", hole, got, hit, lost)
		}
	}
}

func TestAMessageWhoseOpKeepsItsHeadIsCounted(t *testing.T) {
	var ops []byte
	for i := range byte(3) {
		body := make([]byte, 5000)
		_, _ = rand.NewChaCha8([32]byte{i}).Read(body)
		ops = append(AppendEnqueue(ops, []entry.QueueID{remainsQueue}, len(body)), body...)
	}
	payload := AppendSubmission(AppendBatch(nil, 1000), 7, 1, ops)
	got, hit, m := applyRemains(t, withHoles(payload, 7168))
	if len(got) != 2 || hit.HasUnknown || len(hit.Holders) != 1 || hit.Holders[0].Count != 1 || m.Now() != 1000 {
		t.Errorf("got %d messages at the time %d, and %+v; want 2 at 1000, and exactly one lost", len(got), m.Now(), hit)
	}
	if got, hit, m = applyRemains(t, withHoles(payload, 0)); len(got) != 2 || !hit.HasUnknown || m.Now() != 2000 {
		t.Errorf("without the batch's head: got %d messages at the time %d, and %+v; want 2 at the guessed time", len(got), m.Now(), hit)
	}
}

func TestMarkingABatchAllocatesNothing(t *testing.T) {
	payload, _ := mixedBatch()
	payload = AppendSubmission(payload, 7, 9, AppendSettle(nil, remainsQueue, []entry.Range{{First: 1, Last: 2}}))
	var p baddisk.Parity
	_, _ = p.Write(payload)
	if n := testing.AllocsPerRun(100, func() { MarkBatch(payload, 0, &p) }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
