package queue

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/base"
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
		at := len(ops) + headBytes
		for range 25 {
			b := body()
			entries = append(entries, chunks.Published{Entry: append([]byte{0, 0, byte(len(b) >> 8), byte(len(b))}, b...)})
			sent = append(sent, sentMessage{b, at, at + 6 + len(b)})
			at += 6 + len(b)
		}
		ops = AppendToStream(ops, remainsStream, "", entries)
		payload = AppendSubmission(payload, 7, seq+1, ops)
		for i, start := first, len(payload)-len(ops); i < len(sent); i++ {
			m := &sent[i]
			m.from, m.to = m.from+start, m.to+start
		}
	}
	return payload, sent
}

// withHoles returns what is left of some batches, given by their positions, if runs of 1,024 bytes are lost. Other damage
// in the stripe keeps the parity from restoring them.
func withHoles(batches map[int][]byte, holes ...int) baddisk.Restored {
	file := make([]byte, baddisk.StripeBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(file[len(file)-16*512:])
	for at, payload := range batches {
		copy(file[at:], payload)
	}
	var p baddisk.Parity
	_, _ = p.Write(file)
	for at, payload := range base.InKeyOrder(batches) {
		MarkBatch(payload, int64(at), &p)
	}
	clear(file[len(file)-16*512:])
	for _, at := range holes {
		copy(file[at:], bytes.Repeat([]byte{byte(Enqueue)}, 1024))
	}
	var r baddisk.Restored
	p.Take(func(guards []byte, _ int64) { r = baddisk.Restore(file, guards, 0) })
	return r
}

// salvaged is the result of a replay.
type salvaged struct {
	messages   [][]byte // that the queue and the stream have got
	lost       map[entry.QueueID]int
	named      int
	hasUnknown bool
	now        int64
}

// salvage replays batches as a start does. It takes each as sound whose bytes are unchanged.
func salvage(t *testing.T, batches map[int][]byte, holes ...int) (s salvaged) {
	file, m := withHoles(batches, holes...), NewMachine()
	AddLostStream(m, remainsQueue, Settings{Name: "q"})
	AddLostStream(m, remainsStream, Settings{Name: "s", Stream: StreamSettings{SegmentBytes: 1 << 20, MaxBytes: 1 << 30, FilterBytes: 16}})
	var tally Tally
	var fx Effects
	tail, index := NewTailAfterLoss(m), uint64(0)
	for at, payload := range base.InKeyOrder(batches) {
		index++
		r := file.Part(at, at+len(payload))
		if bytes.Equal(r.Bytes, payload) {
			tally.AddSound(payload, int64(at))
			testsupport.Must(t, tail.Apply(index, payload, &fx))
		} else {
			testsupport.Must(t, tail.ApplyRemains(DamagedBatch{r, index, r.Bytes, int64(at)}, &tally, func() int64 { return 2000 }, &fx))
		}
		for _, ref := range m.References().Of(index) {
			s.messages = append(s.messages, r.Bytes[ref.Offset:][:ref.Size])
		}
		for _, change := range fx.Streams {
			for _, message := range change.Chunk.Messages(0) {
				s.messages = append(s.messages, message)
			}
		}
	}
	s.lost, s.now = make(map[entry.QueueID]int), m.Now()
	for _, hit := range tally.Hits(m) {
		s.hasUnknown = s.hasUnknown || hit.HasUnknown
		for _, h := range hit.Holders {
			s.lost[h.Queue] += int(h.Count)
			s.named += len(h.Messages)
		}
	}
	return s
}

func TestADamagedBatchLosesOnlyTheMessagesThatAreHit(t *testing.T) {
	payload, sent := mixedBatch()
	exact, all := 0, 0
	for _, position := range []int{0, 301} {
		for hole := 0; hole < len(payload); hole += 512 {
			batches, holes := map[int][]byte{position: payload}, []int{hole, (hole + 5120) % (len(payload) / 512 * 512)}
			r, s := withHoles(batches, holes...), salvage(t, batches, holes...)
			got, lost := s.messages, len(sent)-len(s.messages)
			for i, m := range sent {
				at := slices.IndexFunc(got, func(b []byte) bool { return bytes.Equal(b, m.bytes) })
				if at >= 0 {
					got = slices.Delete(got, at, at+1)
				}
				if isSound := r.FirstLost(position+m.from) >= position+m.to; (at >= 0) != isSound {
					t.Fatalf("hole at %d: message %d is applied: %t, but sound: %t", hole, i, at >= 0, isSound)
				}
			}
			counted := s.lost[remainsQueue] + s.lost[remainsStream]
			if len(got) > 0 || counted > lost || (counted < lost && !s.hasUnknown) {
				t.Fatalf("hole at %d: got the strange messages %q, and the counts %v for %d lost ones", hole, got, s.lost, lost)
			}
			all++
			if !s.hasUnknown {
				exact++
			}
		}
	}
	if exact < all/2 { // Only a sector with messages of both queues leaves a doubt.
		t.Errorf("%d of %d counts are exact, want most", exact, all)
	}
}

func enqueueOf(size int, queues ...entry.QueueID) []byte {
	return append(AppendEnqueue(nil, queues, size), bytes.Repeat([]byte("x"), size)...)
}

func TestTheLostMessagesOfOneQueueAreCountedExactly(t *testing.T) {
	const total = 60
	for _, size := range []int{20, 150, 2000} {
		batches, end := make(map[int][]byte), 0
		for seq := range uint64(total) { // Small entries share their sectors.
			ops := AppendReserve(enqueueOf(size, remainsQueue), remainsQueue, 1)
			batches[end+27] = AppendSubmission(AppendBatch(nil, 1000), 7, seq+1, ops)
			end += 27 + len(batches[end+27])
		}
		for hole := 0; hole < min(end-1024, 6000); hole += 173 {
			s := salvage(t, batches, hole)
			if lost := total - len(s.messages); lost == 0 || s.lost[remainsQueue] != lost || s.hasUnknown {
				t.Fatalf("%d bytes, hole at %d: got the count %v (a lower bound: %t), want exactly %d", size, hole, s.lost, s.hasUnknown, lost)
			}
		}
	}
}

func TestAHitIsNamedAsFarAsItsHeadsAndTagsTell(t *testing.T) {
	three := func(op []byte) []byte { return AppendSubmission(AppendBatch(nil, 1000), 7, 1, slices.Repeat(op, 3)) }
	subBatch := append([]byte{0x80, 0, 9, 0, 0, 0, 0, 0, 0, 5000 >> 8, 5000 % 256}, make([]byte, 5000)...)
	for name, c := range map[string]struct {
		payload     []byte
		hole        int
		lost, named int
		hasUnknown  bool
		now         int64
	}{
		"a body":                  {three(enqueueOf(5000, remainsQueue)), 7168, 1, 1, false, 1000},
		"the batch's head":        {three(enqueueOf(5000, remainsQueue)), 0, 1, 0, false, 2000},
		"the head for two queues": {three(enqueueOf(5000, remainsQueue, 99)), 0, 1, 0, true, 2000},
		"a client's batch":        {three(AppendToStream(nil, remainsStream, "", []chunks.Published{{Entry: subBatch}})), 0, 9, 0, false, 2000},
	} {
		s := salvage(t, map[int][]byte{0: c.payload}, c.hole)
		if lost := s.lost[remainsQueue] + s.lost[remainsStream]; lost != c.lost || s.named != c.named || s.hasUnknown != c.hasUnknown || s.now != c.now {
			t.Errorf("%s: %d messages are counted and %d named (a lower bound: %t), at the time %d", name, lost, s.named, s.hasUnknown, s.now)
		}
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
