package streamfiles

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestATruncatedSegmentIsNoticedWithoutACopy(t *testing.T) {
	b := newBroker(t, segmentSlots)
	b.Close()
	g := b.list.Segments[0]
	key := segmentKey{stream, g.First}
	dir := newDirectory(Config{Files: files.OS, Data: b.data, Group: 1})
	reader := newSegmentReader(dir)
	if damaged := reader.verify(key, g); len(damaged) > 0 || dir.isShort(key, g) {
		t.Fatalf("got the damage %v or a short file, want a whole segment", damaged)
	}

	testsupport.Must(t, dir.truncateSegment(key, chunks.Segment{Chunks: 1, Bytes: chunkBytes}))
	if !dir.isShort(key, g) {
		t.Error("the truncated segment counts as whole, want short")
	}
	if damaged := reader.verify(key, g); len(damaged) != 1 {
		t.Errorf("got the damage %v, want one error for the second chunk", damaged)
	}
}
