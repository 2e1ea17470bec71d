package streamfiles

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

func TestABacklogOfAnySizeIsParkedInBoundedMemory(t *testing.T) {
	const chunkSize, segmentSize, total = 1 << 20, 100 << 20, 1000 << 20
	var p parked
	chunk := make(chunks.Chunk, chunkSize)
	for at := uint64(0); at < total; at += chunkSize {
		g := chunks.Segment{First: at / segmentSize, Bytes: at%segmentSize + chunkSize, Chunks: at%segmentSize/chunkSize + 1}
		p.add(newAppendJob(stream, g, chunk), true)
	}
	if jobs, want := len(p.appends[stream]), maxParked/chunkSize+total/segmentSize; p.bytes != maxParked || jobs != want {
		t.Errorf("%d bytes are parked in %d jobs, want %d in %d", p.bytes, jobs, maxParked, want)
	}
}
