package messaging

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/streams"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// oneChunk is a stream that has one chunk, and never gets another.
type oneChunk struct {
	streams.Reader
	chunk chunks.Chunk
}

func (*oneChunk) End() uint64 { return 0 }

func (r *oneChunk) Await(ctx context.Context) error {
	if r.chunk == nil {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (r *oneChunk) Read(context.Context, []byte) (run []byte, err error) {
	run, r.chunk = r.chunk, nil
	return run, nil
}

// startPumpOf runs the pump of a consumer with much credit, until it has queued its first batch. No writer runs.
func startPumpOf(t *testing.T, entries ...chunks.Entry) (*Connection, *streamConsumer) {
	var b chunks.Builder
	for _, e := range entries {
		b.Add(e, nil, 1)
	}
	c := newClient(new(Service), nil)
	c.streamReads = make(chan struct{}, maxStreamReads)
	t.Cleanup(c.outbox.Kill)
	r := &streamConsumer{written: make(chan struct{}, 1)}
	r.context, r.end = context.WithCancel(t.Context())
	r.credit.Store(1000)
	p := (&consumer{channel: testChannel(c), stream: r}).pumpFrom(&oneChunk{chunk: b.Seal(0, 0)}, 0)
	go p.run(r.context, 0)
	synctest.Wait()
	return c, r
}

// Otherwise a client that reads nothing could fill the memory, by starting and cancelling consumers.
func TestACancelledConsumersBatchCountsUntilTheWriterIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, r := startPumpOf(t, chunks.Entry{0, 0, 0, 0})
		r.end()
		out, _ := take(c, outgoing{})
		synctest.Wait()
		if len(c.streamReads) != 1 || r.batch == nil {
			t.Error("the batch is given up while the writer has it, want it to count")
		}
		c.outbox.End()
		take(c, out)
		synctest.Wait()
		if len(c.streamReads) != 0 || r.batch != nil {
			t.Error("the batch is kept after its write, want it freed")
		}
	})
}

// A few KB of a compressed batch can grow to 16 MiB.
func TestABatchOfDeliveriesHoldsOnlyOneUnpackedEntry(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write([]byte{0, 0, 0, 1, 'm'})
	_ = w.Close()
	e := append(binary.BigEndian.AppendUint32([]byte{0x90, 0, 1, 0, 0, 0, 5}, uint32(packed.Len())), packed.Bytes()...)
	synctest.Test(t, func(t *testing.T) {
		if _, r := startPumpOf(t, chunks.Entry{0, 0, 0, 0}, e, e, e); len(r.batch) != 2 {
			t.Errorf("got %d deliveries, want the plain message and one unpacked one", len(r.batch))
		}
	})
}
