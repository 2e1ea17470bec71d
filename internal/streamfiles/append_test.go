package streamfiles

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// heldDisk counts the writes to segments, and lets each wait for a permit.
type heldDisk struct {
	files.System
	permits chan struct{}
	writes  int
}

func (d *heldDisk) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	if flag == os.O_WRONLY && filepath.Ext(path) == segmentSuffix {
		<-d.permits
		d.writes++
	}
	return d.System.OpenFile(path, flag, perm)
}

// whileHeld calls a function while the writer is held in the write of the stream's first chunk. Then it lets
// the writer finish, and returns the number of writes.
func whileHeld(t *testing.T, do func(b *broker, permits chan<- struct{})) (*broker, int) {
	disk := &heldDisk{System: files.OS, permits: make(chan struct{})}
	b := &broker{t: t, data: t.TempDir(), disk: disk, began: 100}
	b.open(state{})
	b.submit(b.nextChunk())
	synctest.Wait()
	do(b, disk.permits)
	close(disk.permits)
	synctest.Wait()
	testsupport.Must(t, b.Flush())
	if b.mu.pending != 0 {
		t.Errorf("%d bytes are pending after Flush, want none", b.mu.pending)
	}
	return b, disk.writes
}

// submit is like apply, but doesn't wait for the writer.
func (b *broker) submit(changes ...chunks.Change) {
	b.index++
	b.Apply(changes, b.index)
}

func inOtherStream(change chunks.Change) chunks.Change {
	return chunks.Change{Queue: stream + 1, Chunk: slices.Clone(change.Chunk), Segment: change.Segment}
}

func TestTheWaitingChunksOfASegmentShareAWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		twin := newBroker(t, 1)
		b, writes := whileHeld(t, func(b *broker, _ chan<- struct{}) {
			for range 2*segmentSlots - 1 {
				change := b.nextChunk()
				twin.add(1)
				twin.apply(inOtherStream(change))
				b.submit(change, inOtherStream(change))
			}
		})
		if writes != 5 {
			t.Errorf("got %d writes, want 5: the held one, and one for each segment of each stream", writes)
		}
		b.expectFilesOf(twin)
		b.expectRun(chunks.Query{Offset: 8, MaxBytes: 1000}, 8, 10)
	})
}

func TestNoChunkOvertakesADeletionOrAReset(t *testing.T) {
	for _, empty := range []func(*broker){
		func(b *broker) { b.submit(chunks.Change{Queue: stream}) },
		func(b *broker) { b.Reset(Streams{}, b.index) },
	} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := whileHeld(t, func(b *broker, _ chan<- struct{}) {
				b.submit(b.nextChunk())
				empty(b)
				b.list = chunks.Stream{}
				b.submit(b.nextChunk())
			})
			b.expectFilesOf(newBroker(t, 1))
		})
	}
}

func TestSmallChunksInLargeBuffersDoNotStopApply(t *testing.T) {
	const buffer = maxPending / 16
	synctest.Test(t, func(t *testing.T) {
		const n = 20 * segmentSlots
		b, _ := whileHeld(t, func(b *broker, _ chan<- struct{}) {
			for range n {
				change := b.nextChunk()
				change.Chunk = slices.Grow(change.Chunk, buffer)
				b.submit(change) // If it waits, synctest reports a deadlock.
			}
		})
		b.expectFilesOf(newBroker(t, 1+n))
	})
}

func TestApplyWaitsOnlyUntilThereIsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		whileHeld(t, func(b *broker, permits chan<- struct{}) {
			small := b.nextChunk()
			large := inOtherStream(small)
			large.Chunk = slices.Grow(large.Chunk, maxPending)
			b.submit(small, large)
			b.mu.Lock()
			b.enqueue(func() error { return b.appendAt(b.file(0, segmentSuffix), nil, 0) }) // This keeps the writer busy.
			b.mu.Unlock()
			var applied atomic.Bool
			go func() {
				b.submit(chunks.Change{Queue: stream})
				applied.Store(true)
			}()
			for written, want := range []bool{false, false, false, true} {
				synctest.Wait()
				if applied.Load() != want {
					t.Errorf("after %d writes, Apply has returned: %v, want %v", written, !want, want)
				}
				permits <- struct{}{}
			}
		})
	})
}
