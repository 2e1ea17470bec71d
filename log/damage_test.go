package log

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func ignoreDamage(entry.GroupID, uint64) {}

// closedWith returns a closed log with entries of the given size, and its only segment.
func closedWith(t *testing.T, n, size int) (dir string, segment []byte) {
	dir = t.TempDir()
	l := mustOpen(t, dir, Options{SegmentBytes: 1 << 20})
	fill(t, l, 1, 1, 1, n, size)
	mustClose(t, l)
	return dir, mustRead(t, tailFile(t, dir))
}

func TestAHoleCostsOnlyItsRecordsAndOnlyALogAloneAcceptsIt(t *testing.T) {
	t.Parallel()
	const n, size = 30, 76 // An entry and the synced record before it take 128 bytes.
	from, whole := closedWith(t, n, size)
	for start := 200; start < len(whole)-syncedBytes; start += 97 {
		dir := t.TempDir()
		copyTree(t, from, dir)
		b := bytes.Clone(whole)
		clear(b[start:min(start+start%400+30, len(b))])
		mustWrite(t, tailFile(t, dir), b)
		_, err := open(dir, Options{OnDamage: ignoreDamage}, fastFiles)
		testsupport.ExpectError(t, "a log with mirrors", err, ErrDamaged)

		mustClose(t, mustOpen(t, dir, Options{OnDamage: ignoreDamage, Alone: true}))
		l := mustOpen(t, dir, Options{OnDamage: ignoreDamage, Alone: true})
		for i := uint64(1); i <= n; i++ {
			if record := int(i-1) * 128; bytes.Equal(b[record:][:size+syncedBytes], whole[record:][:size+syncedBytes]) {
				wantEntry(t, l, 1, 1, i, size)
			} else if l.Has(1, i) {
				t.Fatalf("zeros at %d: the log has the damaged entry %d", start, i)
			}
		}
		if holes := l.Holes(); len(holes) == 0 || !bytes.Equal(mustRead(t, filepath.Join(l.DamagedDirectory(), holes[0].Kept)), b) {
			t.Fatalf("zeros at %d: got the holes %v, want one whose bytes are kept", start, holes)
		}
		mustClose(t, l)
		_, err = open(dir, Options{OnDamage: ignoreDamage}, fastFiles)
		testsupport.ExpectError(t, "a log with mirrors, after the holes were filled", err, ErrDamaged)
	}
}

// badSector fails the reads of one sector of a log's first segment, until that file is replaced.
type badSector struct {
	files.System
	isBad atomic.Bool
}

type badFile struct{ files.File }

func (s *badSector) OpenFile(path string, flag int, perm fs.FileMode) (files.File, error) {
	f, err := s.System.OpenFile(path, flag, perm)
	if err == nil && s.isBad.Load() && filepath.Base(path) == segmentName(1) && filepath.Base(filepath.Dir(path)) == segmentsName {
		return badFile{f}, nil
	}
	return f, err
}

func (s *badSector) Rename(from, to string) error {
	if filepath.Base(to) == segmentName(1) {
		s.isBad.Store(false)
	}
	return s.System.Rename(from, to)
}

func (f badFile) Read([]byte) (int, error) { return 0, syscall.EIO }

func (f badFile) ReadAt(b []byte, offset int64) (int, error) {
	if offset < 2048 && offset+int64(len(b)) > 1536 {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(b, offset)
}

func TestAnUnreadableSectorCostsOnlyItsEntry(t *testing.T) {
	for _, isSealed := range []bool{true, false} {
		dir, _ := closedWith(t, 3, 1200)
		if isSealed {
			l := mustOpen(t, dir, Options{SegmentBytes: 1 << 20})
			testsupport.Must(t, l.Seal())
			mustClose(t, l)
		}
		disk := &badSector{System: fastFiles}
		disk.isBad.Store(true)
		l, err := open(dir, Options{OnDamage: ignoreDamage, Alone: true}, disk)
		testsupport.Must(t, err)
		testsupport.Must(t, l.ReadRange(1, 1, 1, func(Entry) error { return nil }))
		wantEntry(t, l, 1, 1, 3, 1200)
		if isSealed {
			testsupport.ExpectError(t, "the correction", l.Correct(1, 2), ErrDamaged)
			testsupport.Must(t, l.Replace(1, entries(1, 1, 2, 1, 1200)[0]))
			wantEntry(t, l, 1, 1, 2, 1200)
		} else if l.Has(1, 2) || len(l.Holes()) != 1 {
			t.Errorf("got the holes %v, want one in place of entry 2", l.Holes())
		}
		mustClose(t, l)
	}
}

func TestCompactionWaitsUntilADamagedEntryIsSetAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported atomic.Uint64
		l := mustOpen(t, t.TempDir(), Options{SlackBytes: 4 * small, OnDamage: func(_ entry.GroupID, i uint64) { reported.Store(i) }})
		defer mustClose(t, l)
		fill(t, l, 1, 1, 1, 100, 1000)
		mustCheckpoint(t, l, 1, 1, 100, "state")
		dropParity(t, l.dir)
		at, _ := l.locate(1, 1)
		content := mustRead(t, at.file.path)
		clear(content[at.offset+100:][:100])
		mustWrite(t, at.file.path, content)
		l.ReleaseExcept(1, func(index uint64) bool { return index == 1 })
		<-time.After(3 * restTime)
		if l.Err() != nil || reported.Load() != 1 {
			t.Fatalf("the log has reported entry %d (error: %v), want entry 1 and no error", reported.Load(), l.Err())
		}
		kept, err := l.SetAside(1, 1)
		testsupport.Must(t, err)
		l.Release(1, 1)
		<-time.After(3 * restTime)
		if _, err := os.Stat(kept); err != nil || l.Stats().Segments > 1 {
			t.Errorf("%d segments are left (the kept bytes: %v), want 1", l.Stats().Segments, err)
		}
	})
}

// beforeStat calls a function before each look at a file of damaged bytes.
type beforeStat struct {
	files.System
	do func()
}

func (s *beforeStat) Stat(path string) (fs.FileInfo, error) {
	if filepath.Base(filepath.Dir(path)) == damagedName {
		s.do()
	}
	return s.System.Stat(path)
}

func TestKeptBytesStayIfTheirEntryIsReleasedWhileItIsSetAsideAgain(t *testing.T) {
	disk := &beforeStat{System: fastFiles, do: func() {}}
	l, err := open(t.TempDir(), Options{OnDamage: ignoreDamage}, disk)
	testsupport.Must(t, err)
	defer mustClose(t, l)
	fill(t, l, 1, 1, 1, 10, 1000)
	mustCheckpoint(t, l, 1, 1, 10, "state")
	at, _ := l.locate(1, 1)
	content := mustRead(t, at.file.path)
	clear(content[at.offset+100:][:100])
	mustWrite(t, at.file.path, content)
	kept, err := l.SetAside(1, 1)
	testsupport.Must(t, err)

	disk.do = func() { l.Release(1, 1) }
	_, err = l.SetAside(1, 1)
	testsupport.ExpectError(t, "the second call", err, ErrNotFound)
	if _, err := os.Stat(kept); err != nil {
		t.Errorf("the kept bytes are gone: %v", err)
	}
}
