package log

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// killed makes a log of five entries, and returns a copy of it as a kill right after the last append
// would leave it. It also returns the newest segment's records.
func killed(t *testing.T) (dir string, records []byte) {
	t.Helper()
	from := t.TempDir()
	l := mustOpen(t, from, Options{})
	fill(t, l, 1, 1, 1, 3, 40)
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 4, 2, 40)})
	dir = t.TempDir()
	copyTree(t, from, dir)
	return dir, mustRead(t, tailFile(t, dir))[:tailRecords(l)]
}

// wantDamageEverywhere checks that both Verify and Open report damage, and that Open leaves the segments alone.
func wantDamageEverywhere(t *testing.T, dir string) {
	t.Helper()
	if report, err := Verify(dir); err != nil || len(report.Damaged) == 0 {
		t.Fatalf("Verify = %+v, %v, want damage", report, err)
	}
	before := mustRead(t, tailFile(t, dir))
	wantDamage(t, dir)
	if !bytes.Equal(mustRead(t, tailFile(t, dir)), before) {
		t.Fatal("the damaged segment was modified, want it unchanged")
	}
}

func TestAfterAKillEveryChangeOfASyncedByteIsRefused(t *testing.T) {
	t.Parallel()
	dir, records := killed(t)
	path := tailFile(t, dir)
	for k := range records {
		flipped, zeroed := bytes.Clone(records), bytes.Clone(records)
		flipped[k] ^= 1
		clear(zeroed[k:])
		for _, damaged := range [][]byte{flipped, zeroed, records[:k]} {
			mustWrite(t, path, damaged)
			wantDamageEverywhere(t, dir)
		}
	}
	mustWrite(t, path, records)
	wantRepaired(t, dir, 5)
}

func TestALogWithoutSegmentsIsRefused(t *testing.T) {
	dir, _ := killed(t)
	testsupport.Must(t, os.Remove(tailFile(t, dir)))
	if report, err := Verify(dir); err != nil || len(report.Damaged) == 0 {
		t.Fatalf("Verify = %+v, %v, want damage", report, err)
	}
	wantDamage(t, dir)
	for _, name := range []string{syncedEndName, incarnationName} {
		testsupport.Must(t, os.Remove(filepath.Join(dir, name)))
		_, err := Open(dir, Options{MustExist: true})
		testsupport.ExpectError(t, "without the file "+name+", Open", err, ErrDamaged)
	}
}

func TestAChangedIncarnationIsRefused(t *testing.T) {
	dir, _ := killed(t)
	id, err := loadIncarnation(files.OS, dir)
	testsupport.Must(t, err)
	mustWrite(t, filepath.Join(dir, incarnationName), fmt.Appendf(nil, "%016x\n", id^1))
	wantDamageEverywhere(t, dir)
}

func TestEitherSlotOfTheSyncedEndIsEnough(t *testing.T) {
	whole := t.TempDir()
	l := mustOpen(t, whole, Options{})
	fill(t, l, 1, 1, 1, 5, 40)
	mustClose(t, l)
	for _, slots := range [][]int{{writerSlot}, {syncerSlot}, {writerSlot, syncerSlot}} {
		dir := t.TempDir()
		copyTree(t, whole, dir)
		content := mustRead(t, filepath.Join(dir, syncedEndName))
		for _, slot := range slots {
			content[slot+slotSize-5] ^= 0x40
		}
		mustWrite(t, filepath.Join(dir, syncedEndName), content)
		if len(slots) == 2 {
			wantDamageEverywhere(t, dir)
			continue
		}
		records := mustRead(t, tailFile(t, dir))
		mustWrite(t, tailFile(t, dir), records[:len(records)-syncedBytes-1])
		wantDamageEverywhere(t, dir)
		mustWrite(t, tailFile(t, dir), records)
		wantRepaired(t, dir, 5)
	}
}

// Earlier releases have no file with the synced end. And a broker may acknowledge any entry that Open has found.
func TestOpenRecordsTheEndThatItFinds(t *testing.T) {
	from, records := killed(t)
	testsupport.Must(t, os.Remove(filepath.Join(from, syncedEndName)))
	mustOpen(t, from, Options{})
	dir := t.TempDir()
	copyTree(t, from, dir)
	mustWrite(t, tailFile(t, dir), records[:len(records)-1])
	wantDamageEverywhere(t, dir)
}

func TestTheSyncedEndSurvivesAPowerFailureAfterItsDelay(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(seed)
			l, err := open(memoryDir, Options{}, disk.Mount())
			testsupport.Must(t, err)
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 2, 40)})
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 3, 1, 40), Early: seed%2 == 0})
			<-time.After(syncedEndDelay + 2*backgroundSyncInterval)
			end := tailRecords(l)
			disk.LosePower()
			_ = l.Close() // The disk is gone.

			system := disk.Mount()
			testsupport.Must(t, files.Truncate(system, filepath.Join(memoryDir, segmentsName, segmentName(1)), int64(end-1)))
			if l, err = open(memoryDir, Options{}, system); err == nil {
				err = l.Close()
			}
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("seed %d: Open of a shortened log returned %v, want damage", seed, err)
			}
		})
	}
}

func TestWritesThatWereNeverSyncedRaiseNoDoubt(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(seed)
			l, err := open(memoryDir, Options{Fsync: Never}, disk.Mount())
			testsupport.Must(t, err)
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 1, 40), HardState: &HardState{Term: 1}}) // A new term is synced.
			fill(t, l, 1, 1, 2, 10, 400)
			<-time.After(2 * syncedEndDelay)
			disk.LosePower()
			_ = l.Close() // The disk is gone.

			l, err = open(memoryDir, Options{}, disk.Mount())
			testsupport.Must(t, err)
			wantEntry(t, l, 1, 1, 1, 40)
			mustClose(t, l)
		})
	}
}

// The stored commit index of an idle group can be far behind its checkpoint.
func TestALostCheckpointIsNoticedAfterItsEntriesWereDropped(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{SlackBytes: 1})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 3, 2*small), HardState: &HardState{Term: 1}})
	l.Release(1, 1, 2, 3)
	mustCheckpoint(t, l, 1, 1, 3, "state")
	wait.For(t, "the entries to be dropped", func() bool { return l.Stats().Segments == 1 })
	mustClose(t, l)
	testsupport.Must(t, os.RemoveAll(filepath.Join(dir, checkpointsName)))
	wantDamage(t, dir)
}
