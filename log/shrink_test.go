package log

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestShrunkEntriesKeepTheirMessagesAndFreeTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count, size, kept = 40, 40 * partBlock, 5 * partBlock
		dir, options := t.TempDir(), Options{SegmentBytes: 256 << 10, SlackBytes: 16 << 20}
		l := mustOpen(t, dir, options)
		fill(t, l, 1, 1, 1, count, size)
		mustCheckpoint(t, l, 1, 1, count-1, "state")
		waiting := func(index uint64) []entry.Ref {
			return []entry.Ref{{Index: index, Offset: 100, Size: kept}, {Index: index, Offset: size - 10, Size: 10}}
		}
		for index := uint64(1); index <= count; index++ {
			testsupport.Must(t, l.Shrink(1, []uint64{index}, false, func(_ int, payload []byte) ([]byte, error) {
				return entry.Thin(payload, nil, waiting(index))
			}))
		}
		expectMessages := func() {
			wantEntry(t, l, 1, 1, count, size) // It lies above the floor.
			for index := uint64(1); index < count; index++ {
				for _, r := range waiting(index) {
					if part, _, err := l.ReadPart(1, r, nil); err != nil || !bytes.Equal(part, body(1, 1, index, size)[r.Offset:][:r.Size]) {
						t.Fatalf("%+v has other bytes (error: %v)", r, err)
					}
				}
				_, _, err := l.ReadPart(1, entry.Ref{Index: index, Offset: 1, Size: 1}, nil)
				testsupport.ExpectError(t, "a dropped message", err, ErrNotFound)
			}
		}
		expectMessages()
		mustClose(t, l)
		l = mustOpen(t, dir, options)
		expectMessages()
		l.ReleaseExcept(1, func(uint64) bool { return true })
		<-time.After(3 * restTime)
		if got, most := l.Stats().DiskBytes, 2*count*kept+options.SlackBytes/16+size; got > most {
			t.Errorf("the log has %d bytes at rest, want at most %d", got, most)
		}
		expectMessages()
		mustClose(t, l)
	})
}

// nearlyFull has room for less than two small segments.
type nearlyFull struct{ files.System }

func (nearlyFull) FreeSpace(string) (int64, error) { return 400 << 10, nil }

// Regression: after a purge on a full disk, the copies took the last space, and the broker stopped.
func TestShrinkLeavesTheLastSpaceToAcks(t *testing.T) {
	l, err := open(t.TempDir(), Options{SegmentBytes: 256 << 10}, nearlyFull{files.OS})
	testsupport.Must(t, err)
	defer mustClose(t, l)
	fill(t, l, 1, 1, 1, 1, 1000)
	mustCheckpoint(t, l, 1, 1, 1, "state")
	err = l.Shrink(1, []uint64{1}, true, func(_ int, payload []byte) ([]byte, error) { return payload[:10], nil })
	testsupport.ExpectError(t, "Shrink", err, ErrNoRoom)
	wantEntry(t, l, 1, 1, 1, 1000)
	fill(t, l, 1, 1, 2, 1, 1000)
}

func TestDamageStopsNoLogThatOnlyTidiesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, t.TempDir(), Options{SegmentBytes: 256 << 10, SlackBytes: 16 << 20})
		defer mustClose(t, l)
		fill(t, l, 1, 1, 1, 40, 100<<10)
		mustCheckpoint(t, l, 1, 1, 40, "state")
		at, _ := l.locate(1, 1)
		content := mustRead(t, at.file.path)
		content[at.offset+1000]++
		mustWrite(t, at.file.path, content)

		testsupport.Must(t, l.Shrink(1, []uint64{1}, false, func(_ int, payload []byte) ([]byte, error) { return payload[:10], nil }))
		l.ReleaseExcept(1, func(index uint64) bool { return index == 1 })
		<-time.After(3 * restTime)
		testsupport.Must(t, l.Err())
		_, err := l.Read(1, 1, nil)
		testsupport.ExpectError(t, "the damaged entry", err, ErrDamaged)

		l.Release(1, 1)
		<-time.After(3 * restTime)
		if n := l.Stats().Segments; n > 1 {
			t.Errorf("%d segments are left after the damaged entry has gone, want 1", n)
		}
	})
}
