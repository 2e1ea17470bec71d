package log

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

const backlogEntries, backlogEntryBytes = 20, 100 << 10

// openWithBacklog returns a log of several segments, whose entries lie below the floor.
func openWithBacklog(t *testing.T, system files.System) *Log {
	l, err := open(memoryDir, Options{SegmentBytes: 256 << 10, SlackBytes: 8 << 20}, system)
	testsupport.Must(t, err)
	t.Cleanup(func() { _ = l.Close() }) // The tests check Err.
	fill(t, l, 1, 1, 1, backlogEntries, backlogEntryBytes)
	mustCheckpoint(t, l, 1, 1, backlogEntries, "state")
	return l
}

func TestALogCopiesForSpaceOnlyAtRestAndWithRoom(t *testing.T) {
	for _, hasRoom := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var system files.System = memdisk.New(1).Mount()
			if !hasRoom {
				system = nearlyFull{system}
			}
			l := openWithBacklog(t, system)
			l.ReleaseExcept(1, func(index uint64) bool { return index == 1 })
			l.compactor.trigger()
			synctest.Wait()
			if n := l.Stats().RewrittenBytes; n > 0 {
				t.Fatalf("a busy log has copied %d bytes, want none", n)
			}
			<-time.After(3 * restTime)
			if n := l.Stats().RewrittenBytes; (n > 0) != hasRoom || l.Err() != nil {
				t.Errorf("a log at rest has copied %d bytes (error: %v), and its disk has room: %v", n, l.Err(), hasRoom)
			}
		})
	}
}

func TestShrinkGivesItsSpaceBackToADiskThatIsShortOfIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openWithBacklog(t, memdisk.New(1).Mount())
		most := l.Stats().DiskBytes + int64(l.options.SegmentBytes)
		for index := range uint64(backlogEntries) {
			testsupport.Must(t, l.Shrink(1, []uint64{backlogEntries - index}, true, func(_ int, payload []byte) ([]byte, error) {
				return payload[:len(payload)/2], nil
			}))
			if size := l.Stats().DiskBytes; size > most {
				t.Fatalf("the log has grown to %d bytes, want at most %d", size, most)
			}
		}
	})
}

func TestAnEntryStaysWholeIfItCanNotBeShrunk(t *testing.T) {
	l := openWithBacklog(t, memdisk.New(1).Mount())
	failure := errors.New("a message lies outside the entry")
	err := l.Shrink(1, []uint64{1}, false, func(int, []byte) ([]byte, error) { return nil, failure })
	testsupport.ExpectError(t, "Shrink", err, failure)
	wantEntry(t, l, 1, 1, 1, backlogEntryBytes)
}

// Shrink may drop the dead segment while the compactor waits for its turn. The next one is not worth a copy.
func TestCompactionLeavesASegmentThatIsNotDue(t *testing.T) {
	l := openWithBacklog(t, memdisk.New(1).Mount())
	testsupport.Must(t, l.compactor.compactOldest())
	if n := l.Stats().RewrittenBytes; n > 0 {
		t.Errorf("the log has copied %d bytes, want none", n)
	}
}

// Shrink may compact all other segments while the compactor waits for its turn.
func TestCompactionLeavesTheOnlySegment(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{})
	fill(t, l, 1, 1, 1, 1, 40)
	testsupport.Must(t, l.compactor.compactOldest())
	if s := l.Stats(); s.Segments != 1 || s.RewrittenBytes > 0 {
		t.Errorf("the log has %+v, want its segment untouched", s)
	}
}
