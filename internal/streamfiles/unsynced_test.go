package streamfiles

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// withoutWitnesses lets a broker keep no file open.
func (b *broker) withoutWitnesses() *broker {
	b.unsynced.open = NewOpenFiles(0)
	return b
}

func TestSyncFindsALostWriteToAFileThatWasClosed(t *testing.T) {
	losses := map[string]func(content []byte) []byte{
		"zeros":     func(content []byte) []byte { return append(content[:len(content)-8], make([]byte, 8)...) },
		"a cut end": func(content []byte) []byte { return content[:len(content)-1] },
	}
	for _, suffix := range []string{segmentSuffix, indexSuffix} {
		for name, lose := range losses {
			disk := memdisk.New(1)
			b := onDisk(t, disk).withoutWitnesses()
			b.add(1)
			testsupport.Must(t, b.Sync())
			b.add(2)
			testsupport.Must(t, disk.Damage(b.file(0, suffix), lose))
			testsupport.ExpectError(t, "Sync with "+name+" in "+suffix, b.Sync(), errLostWrite)
			testsupport.ExpectError(t, "the failure", b.failure, errLostWrite)
			b.failure = nil
		}
	}
}

func TestARemovedFileIsNoLostWrite(t *testing.T) {
	recreate := func(b *broker) {
		b.apply(chunks.Change{Queue: stream})
		b.list, b.began = chunks.Stream{}, 5000
		b.add(1)
	}
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		b := onDisk(t, disk).withoutWitnesses()
		b.add(2)
		recreate(b)
		testsupport.Must(t, b.Sync())

		b.add(1)
		mend, synced := disk.Hang(), make(chan error)
		go func() { synced <- b.Sync() }()
		synctest.Wait()
		recreate(b)
		mend()
		testsupport.Must(t, errors.Join(<-synced, b.Sync()))
	})
}

func TestFilesStayOpenOnlyUntilTheirSyncOrRemoval(t *testing.T) {
	b := onDisk(t, memdisk.New(1))
	expect := func(when string, want int64) {
		t.Helper()
		if open := defaultOpenFiles - b.unsynced.open.left.Load(); open != want {
			t.Errorf("%s, %d files are open, want %d", when, open, want)
		}
	}
	b.add(2 * segmentSlots)
	expect("with two segments", 4)
	b.trim()
	expect("after a trim", 2)
	b.add(defaultOpenFiles * segmentSlots)
	expect("with many segments", defaultOpenFiles)
	testsupport.Must(t, b.Sync())
	expect("after Sync", 0)
	b.add(1)
	b.apply(chunks.Change{Queue: stream})
	expect("after the stream's deletion", 0)
	b.add(1)
	b.Close()
	expect("after Close", 0)
}

func TestARepairThatCanKeepNoFileOpenSyncsAtOnce(t *testing.T) {
	disk := memdisk.New(1)
	b := onDisk(t, disk).withoutWitnesses()
	disk.FailNextSync()
	if err := b.writeAt(b.file(0, segmentSuffix), []byte("chunk"), 0); err == nil || b.Sync() == nil {
		t.Errorf("the write returned %v, want the error of its fsync, which Sync repeats", err)
	}
	b.failure = nil
}

func TestChunksWaitForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		b.add(segmentSlots)
		disk.SetFree(0)
		for range 2 * segmentSlots {
			b.submit(b.nextChunk())
		}
		testsupport.ExpectError(t, "Sync on a full disk", b.Sync(), ErrNoRoom)
		expectEnd := func(when string, want uint64) {
			t.Helper()
			if run, err := b.Read(chunks.Query{Queue: stream}, nil); err != nil || run.End != want {
				t.Errorf("%s, the stream ends at %d (error: %v), want %d", when, run.End, err, want)
			}
		}
		expectEnd("on a full disk", 2*segmentSlots)
		disk.SetFree(1 << 20)
		<-time.After(2 * parkedRetry)
		expectEnd("with room", 6*segmentSlots)
		testsupport.Must(t, b.Sync())
		if b.mu.parked.bytes != 0 || b.mu.pending != 0 {
			t.Errorf("%d bytes are parked and %d pending, want none", b.mu.parked.bytes, b.mu.pending)
		}
	})
}

func TestARemovalEndsTheWaitForRoom(t *testing.T) {
	for name, remove := range map[string]func(*broker){
		"a deletion":   func(b *broker) { b.submit(chunks.Change{Queue: stream}) },
		"retention":    func(b *broker) { b.submit(chunks.Change{Queue: stream, Segment: b.list.Segments[0]}) },
		"a checkpoint": func(b *broker) { b.Reset(Streams{}, b.index) },
	} {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		disk.SetFree(0)
		b.submit(b.nextChunk())
		testsupport.ExpectError(t, "Flush before "+name, b.Flush(), ErrNoRoom)
		remove(b)
		testsupport.ExpectError(t, "Sync after "+name, b.Sync(), nil)
	}
}

func TestVolumesAtAGroupAndAStreamAreEmptiedButNotHarmed(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("skipped: links need a privilege on Windows")
	}
	b := newBroker(t, 0)
	link := func(path string) (volume string) {
		volume = t.TempDir()
		testsupport.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testsupport.Must(t, errors.Join(os.Mkdir(filepath.Join(volume, files.LostAndFound), 0), os.Symlink(volume, path)))
		return volume
	}
	expect := func(when, volume string, want int) {
		t.Helper()
		if found, err := os.ReadDir(volume); len(found) != want {
			t.Errorf("%s, a volume has %v (error: %v), want %d entries", when, found, err, want)
		}
	}
	ofGroup := link(b.dir.root)
	ofStream := link(b.dir.streamDirectory(stream))
	b.add(1)
	first := b.checkpoint()
	b.add(segmentSlots)
	b.open(first)
	expect("after Open has cut the stream back", ofStream, 4)
	b.Close()
	testsupport.Must(t, RemoveGroup(b.config))
	expect("after RemoveGroup", ofStream, 1)
	expect("after RemoveGroup", b.dir.root, 1)
	expect("after RemoveGroup", ofGroup, 1)
}
