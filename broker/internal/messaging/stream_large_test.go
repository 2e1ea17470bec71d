package messaging

import (
	"bytes"
	"encoding/binary"
	"errors"
	"runtime"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// largeChunk returns a chunk at an offset with a small and two large messages, and these messages.
func largeChunk(first uint64) (chunks.Chunk, [][]byte) {
	const size = 512 << 10
	messages := [][]byte{[]byte("small"), bytes.Repeat([]byte("a"), size), bytes.Repeat([]byte("b"), size)}
	var b chunks.Builder
	for _, m := range messages {
		b.Add(append(binary.BigEndian.AppendUint32(nil, uint32(len(m))), m...), nil, 1)
	}
	return b.Seal(first, 0), messages
}

// collectedBatch queues the deliveries of largeChunk(0), and lets the garbage collector run. After that, the
// stream begins with the chunk at the given offset.
func collectedBatch(t *testing.T, wantsChunks bool, first uint64) (*writer, []delivery) {
	s := newTestService(nil, nil)
	s.held.ReadAhead.Limit = 4 << 20 // A batch may then keep half of the chunk.
	s.config.Stream = func(entry.GroupID, entry.QueueID, uint64, int64) streams.Reader {
		chunk, _ := largeChunk(first)
		return &oneChunk{chunk: chunk}
	}
	c := newClient(s, nil)
	r := &streamConsumer{Selection: streams.Selection{WholeChunks: wantsChunks}}
	r.credit.Store(10)
	chunk, _ := largeChunk(0)
	p := (&consumer{channel: testChannel(c), queue: &topology.Queue{}, stream: r}).pumpFrom(&oneChunk{chunk: chunk}, 0)
	queued, err := p.deliverBatch(t.Context())
	testsupport.Must(t, err)
	runtime.GC()
	if queued.Whole.Value() != nil || queued.Size() >= largeBody {
		t.Fatal("a batch that waits keeps its large chunk in memory")
	}
	w := newWriter(t.Context(), c)
	w.slot.Begin()
	t.Cleanup(w.slot.End)
	out, _ := take(c, outgoing{})
	return w, out.Deliveries
}

func TestTheWriterReadsALargeChunkAgain(t *testing.T) {
	chunk, messages := largeChunk(0)
	for wantsChunks, want := range map[bool][][]byte{false: messages, true: {chunk.Delivered()}} {
		w, deliveries := collectedBatch(t, wantsChunks, 0)
		if len(deliveries) != len(want) {
			t.Fatalf("got %d deliveries, want %d", len(deliveries), len(want))
		}
		for i := range deliveries {
			if got, err := w.storedOf(&deliveries[i]); err != nil || !bytes.Equal(got, want[i]) {
				t.Errorf("delivery %d has %.9q and the error %v, want %.9q", i, got, err, want[i])
			}
		}
	}
}

// The later chunk has messages of the same sizes.
func TestAnOvertakenDeliveryGetsNoLaterMessage(t *testing.T) {
	for _, wantsChunks := range []bool{false, true} {
		w, deliveries := collectedBatch(t, wantsChunks, 3)
		if got, err := w.storedOf(&deliveries[len(deliveries)-1]); !errors.Is(err, errOvertaken) {
			t.Errorf("got %.9q and the error %v, want errOvertaken", got, err)
		}
	}
}

func TestBatchesShrinkOnceTheBrokersBatchesHaveUsedTheirBudget(t *testing.T) {
	const messages, size = 200, 1000
	var b chunks.Builder
	for range messages {
		b.Add(append(binary.BigEndian.AppendUint32(nil, size), make([]byte, size)...), nil, 1)
	}
	chunk := b.Seal(0, 0)
	for held, want := range map[int64]int{0: messages, defaultMaxHeld: 17} {
		s := newTestService(nil, nil)
		s.held.ReadAhead.Add(held - s.held.ReadAhead.Used())
		r := new(streamConsumer)
		r.credit.Store(messages)
		to := &consumer{channel: testChannel(newClient(s, nil)), queue: &topology.Queue{}, stream: r}
		queued, err := to.pumpFrom(&oneChunk{chunk: chunk}, 0).deliverBatch(t.Context())
		testsupport.Must(t, err)
		if got := len(queued.Items); got != want || (want < messages && queued.Size() > want*size) {
			t.Errorf("beside %d bytes, a batch keeps %d messages in %d bytes, want %d messages", held, got, queued.Size(), want)
		}
	}
}
