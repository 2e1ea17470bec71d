package streamfiles

import (
	"bytes"
	"encoding/binary"
	"os"
	"runtime"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// addLarge adds a segment with one large chunk, whose message repeats the letter.
func (b *broker) addLarge(letter byte) chunks.Segment {
	var open chunks.Builder
	open.Add(append(binary.BigEndian.AppendUint32(nil, largeChunk), bytes.Repeat([]byte{letter}, largeChunk)...), nil, 16)
	c := open.Seal(b.list.Next, b.began)
	g := chunks.Segment{First: c.First(), Next: c.Next(), Oldest: c.Time(), Newest: c.Time(), Chunks: 1, Bytes: uint64(len(c))}
	b.list.Put(g)
	b.apply(chunks.Change{Queue: stream, Chunk: c, Segment: g})
	return g
}

func (b *broker) readAtOffset(offset uint64, buffer []byte) []byte {
	b.t.Helper()
	run, err := b.Read(chunks.Query{Queue: stream, Offset: offset, MaxBytes: 1000}, buffer)
	testsupport.Must(b.t, err)
	return run.Data
}

func TestReadersShareALargeChunkAndNeverOverwriteIt(t *testing.T) {
	b := newBroker(t, 0)
	b.addLarge('a')
	b.addLarge('b')
	first := b.readAtOffset(0, nil)
	want := bytes.Clone(first)
	runtime.GC()
	second := b.readAtOffset(0, nil)
	if &first[0] != &second[0] {
		t.Error("the second reader has got a copy of its own")
	}
	if next := b.readAtOffset(1, second); chunks.Chunk(next).First() != 1 || !bytes.Equal(first, want) {
		t.Error("a reader has not got the next chunk, or has put it into the shared one")
	}
}

func TestACheckReadsTheFileOfASharedChunk(t *testing.T) {
	b := newBroker(t, 0)
	g := b.addLarge('a')
	shared := b.readAtOffset(0, nil)
	damaged := bytes.Replace(shared, []byte("aaaa"), []byte("aaab"), 1)
	testsupport.Must(t, os.WriteFile(b.file(0, segmentSuffix), damaged, 0o600))
	if _, err := b.reader.readAt(segmentKey{stream, 0}, g, chunks.Place{}, chunks.Query{MaxBytes: 1000}, readInto{}); err == nil {
		t.Error("the check has missed the damage")
	}
	runtime.KeepAlive(shared)
}
