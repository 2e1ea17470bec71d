package log

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func zeroSector(b []byte) { clear(b[:4096]) }

func TestTheParityRestoresASectorOfAnOpenLog(t *testing.T) {
	const size = 100 << 10 // Some entries span two stripes, and the last ones lie in the second segment.
	l := mustOpen(t, t.TempDir(), mends)
	fill(t, l, 1, 1, 1, 14, size)
	for i := uint64(1); i <= 14; i++ {
		spoilWithParity(t, l, i, func(b []byte) { zeroSector(b[i*6000:]) })
		testsupport.Must(t, l.Correct(1, i))
		wantEntry(t, l, 1, 1, i, size)
	}
}

func TestOpenRestoresASectorWithoutTheRunningIndex(t *testing.T) {
	t.Parallel()
	from := t.TempDir()
	l := mustOpen(t, from, mends)
	fill(t, l, 1, 1, 1, 10, 900)
	mustClose(t, l)
	l = mustOpen(t, from, mends) // It continues the segment.
	fill(t, l, 1, 1, 11, 10, 900)
	mustClose(t, l)
	testsupport.Must(t, os.Remove(runningIndexFile(from)))
	whole := mustRead(t, tailFile(t, from))
	for start := 0; start < len(whole)-500; start += 1009 {
		tails := [][]byte{garbled(whole, start, 4096)}
		if len(whole)-start < 4096 {
			tails = append(tails, whole[:start])
		}
		for _, tail := range tails {
			dir := copyWithTail(t, from, tail)
			mustClose(t, mustOpen(t, dir, mends))
			if !bytes.Equal(mustRead(t, tailFile(t, dir)), whole) {
				t.Fatalf("the damage at %d is not repaired", start)
			}
		}
	}
}

func TestTheParityCoversTheLastSmallCommitAfterASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := mustOpen(t, t.TempDir(), mends)
		defer mustClose(t, l)
		fill(t, l, 1, 1, 1, 1, 100)
		<-time.After(parityLagTime)
		synctest.Wait()
		spoilWithParity(t, l, 1, disguise)
		testsupport.Must(t, l.Correct(1, 1))
		wantEntry(t, l, 1, 1, 1, 100)
	})
}

func TestTheParityCoversNoUnsyncedRecord(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{OnDamage: ignoreDamage, SegmentBytes: 1 << 20, Fsync: Never})
	fill(t, l, 1, 1, 1, 3, 5000)
	if b := mustRead(t, parityPath(l.compactor.indexDir(), 1)); len(b) > 0 {
		t.Errorf("the parity has %d bytes, want none", len(b))
	}
}

func TestAMovedEntryHasParityAndADroppedSegmentHasNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		options := Options{SlackBytes: 4 * small, OnDamage: ignoreDamage}
		l := mustOpen(t, dir, options)
		fill(t, l, 1, 1, 1, 100, 1000)
		mustCheckpoint(t, l, 1, 1, 100, "state")
		l.ReleaseExcept(1, func(index uint64) bool { return index == 1 })
		<-time.After(3 * restTime)
		spoilWithParity(t, l, 1, disguise)
		testsupport.Must(t, l.Correct(1, 1))
		wantEntry(t, l, 1, 1, 1, 1000)
		expectNoOrphan := func() {
			t.Helper()
			found, _ := filepath.Glob(filepath.Join(dir, indexesName, parityPrefix+"*"))
			if n := l.Stats().Segments; len(found) != n || n > 2 {
				t.Errorf("got the parity %v for %d segments, want one file each for at most 2", found, n)
			}
			mustClose(t, l)
		}
		expectNoOrphan()
		mustWrite(t, parityPath(filepath.Join(dir, indexesName), 1), []byte("release 0.7.0 has dropped its segment"))
		l = mustOpen(t, dir, options)
		expectNoOrphan()
	})
}

// marks gives each payload a mark at every 1,000th byte, with that offset as its tag.
var marks = Options{OnDamage: ignoreDamage, SegmentBytes: 1 << 20, Mark: func(payload []byte, position int64, to entry.Marker) {
	for at := 0; at < len(payload); at += 1000 {
		to.Mark(position+int64(at), uint64(at))
	}
}}

// expectMarkBehindDamage zeroes 20,000 bytes of an entry.
func expectMarkBehindDamage(t *testing.T, l *Log, index uint64) {
	t.Helper()
	spoilWithParity(t, l, index, func(b []byte) { clear(b[10_000:30_000]) })
	remains, err := l.Remains(1, index)
	testsupport.Must(t, err)
	if at, tag, found := remains.NextMark(29_000); !found || at != int(tag) || at > 31_000 {
		t.Errorf("entry %d: got the mark %d at %d (found: %t), want the first one behind the damage", index, tag, at, found)
	}
}

func TestMarksOutlastARestartAndANewSegment(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, marks)
	fill(t, l, 1, 1, 1, 1, 300_000)
	mustClose(t, l)
	l = mustOpen(t, dir, marks)
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 2, 5, 300_000)})
	for index := uint64(1); index <= 6; index++ {
		expectMarkBehindDamage(t, l, index)
	}
}

func TestASealedSegmentGetsItsParityAfterAStart(t *testing.T) {
	for name, keep := range map[string]int64{"absent": -1, "short": baddisk.GuardBytes + 100} {
		synctest.Test(t, func(t *testing.T) {
			dir := t.TempDir()
			l := mustOpen(t, dir, marks)
			fill(t, l, 1, 1, 1, 9, 300_000)
			mustClose(t, l)
			path := parityPath(filepath.Join(dir, indexesName), 1)
			if keep < 0 {
				dropParity(t, dir)
			} else {
				testsupport.Must(t, os.Truncate(path, keep))
			}
			options, damaged := marks, make(chan uint64, 10)
			options.OnDamage = func(_ entry.GroupID, index uint64) { damaged <- index }
			l = mustOpen(t, dir, options)
			defer mustClose(t, l)
			spoilWithParity(t, l, 3, func(b []byte) { zeroSector(b[50_000:]) })

			l.SetFreeLimit(1 << 60)
			<-time.After(2*lateParityDelay + time.Second)
			if info, err := os.Stat(path); err == nil && info.Size() != keep {
				t.Errorf("%s: the parity has %d bytes although the disk is short of room", name, info.Size())
			}
			l.SetFreeLimit(0)
			<-time.After(2 * lateParityDelay)
			if len(damaged) != 1 || <-damaged != 3 {
				t.Errorf("%s: want entry 3 reported as damaged, and no other", name)
			}
			if remains, err := l.Remains(1, 3); err != nil || remains.FirstLost(50_000) != 50_000 {
				t.Errorf("%s: the parity vouches for earlier damage (error: %v)", name, err)
			}
			spoilWithParity(t, l, 2, zeroSector)
			testsupport.Must(t, l.Correct(1, 2))
			wantEntry(t, l, 1, 1, 2, 300_000)
			expectMarkBehindDamage(t, l, 4)
		})
	}
}
