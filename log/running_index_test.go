package log

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func runningIndexFile(dir string) string { return filepath.Join(dir, indexesName, runningIndexName) }

const listedEntries, listedSize = 6, 120

// killedLog returns the files that a kill leaves, and the records of the only segment. Each entry comes with a new vote.
func killedLog(t *testing.T) (dir string, segment []byte) {
	running := t.TempDir()
	l := mustOpen(t, running, mends)
	for i := uint64(1); i <= listedEntries; i++ {
		mustAppend(t, l, Append{Group: 1, Entries: entries(1, i, i, 1, listedSize), HardState: &HardState{Term: i, Vote: 10 + i, Commit: i - 1}})
	}
	dir = t.TempDir()
	copyTree(t, running, dir)
	dropParity(t, dir)
	segment = mustRead(t, tailFile(t, dir))[:l.writer.written]
	mustWrite(t, tailFile(t, dir), segment)
	return dir, segment
}

func copyWithTail(t *testing.T, from string, tail []byte) (dir string) {
	dir = t.TempDir()
	copyTree(t, from, dir)
	mustWrite(t, tailFile(t, dir), tail)
	return dir
}

func garbled(whole []byte, from, length int) []byte {
	b := bytes.Clone(whole)
	for k := from; k < min(from+length, len(b)); k++ {
		b[k] ^= byte(k*37) | 0x81
	}
	return b
}

// wantIdentities demands the newest vote and each entry's term. It replaces the damaged entries, and counts them.
func wantIdentities(t *testing.T, l *Log) (replaced int) {
	t.Helper()
	want := HardState{Term: listedEntries, Vote: 10 + listedEntries, Commit: listedEntries - 1}
	if got, _ := l.HardState(1); got != want {
		t.Fatalf("got the hard state %+v, want %+v", got, want)
	}
	wantLast(t, l, 1, listedEntries, listedEntries)
	for i := uint64(1); i <= listedEntries; i++ {
		if term, err := l.Term(1, i); term != i {
			t.Fatalf("entry %d has the term %d (error: %v), want %d", i, term, err, i)
		}
		if _, err := l.Read(1, i, nil); errors.Is(err, ErrDamaged) {
			testsupport.Must(t, l.Replace(1, entries(1, i, i, 1, listedSize)[0]))
			replaced++
		}
		wantEntry(t, l, 1, i, i, listedSize)
	}
	return replaced
}

func TestAfterAKillNoDamageHidesWhichRecordsTheNewestSegmentHad(t *testing.T) {
	t.Parallel()
	from, whole := killedLog(t)
	for start := 0; start < len(whole); start += 47 {
		for _, harm := range []struct {
			tail []byte
			most int // entries that it can hit
		}{{garbled(whole, start, 40), 1}, {garbled(whole, start, 512), 3}, {whole[:start], listedEntries}} {
			dir := copyWithTail(t, from, harm.tail)
			mustClose(t, mustOpen(t, dir, mends)) // The next start must know as much.
			l := mustOpen(t, dir, mends)
			if n := wantIdentities(t, l); n > harm.most {
				t.Fatalf("damage at %d has cost %d entries, want at most %d", start, n, harm.most)
			}
			mustClose(t, l)
			l = mustOpen(t, dir, mends)
			if n := wantIdentities(t, l); n > 0 {
				t.Fatalf("damage at %d: %d entries are damaged after their replacement, want none", start, n)
			}
			mustClose(t, l)
		}
	}
}

func TestALogWithMirrorsRefusesDamageThatItsRunningIndexDoesNotList(t *testing.T) {
	from, whole := killedLog(t)
	index := mustRead(t, runningIndexFile(from))
	other, _ := killedLog(t)
	for name, b := range map[string][]byte{
		"short": index[:len(index)-1], "damaged": garbled(index, 10, 1), "foreign": mustRead(t, runningIndexFile(other)),
	} {
		tail := garbled(whole, len(whole)-150, 40)
		dir := copyWithTail(t, from, tail)
		mustWrite(t, runningIndexFile(dir), b)
		_, err := open(dir, mends, fastFiles)
		testsupport.ExpectError(t, "a start with a "+name+" index", err, ErrDamaged)
		if !bytes.Equal(mustRead(t, tailFile(t, dir)), tail) {
			t.Errorf("with a %s index, the segment was changed, want it left as it is", name)
		}
	}
}

func TestARunningIndexThatContradictsItsSegmentIsIgnored(t *testing.T) {
	_, whole := killedLog(t)
	m := mending{segmentImage: segmentImage{content: whole, first: 1}}
	first, _ := m.recordAt(0)
	first.term++
	m.listed = []record{first}
	if end := m.mendListed(); end != 0 || m.listed != nil {
		t.Errorf("the index counts up to the offset %d, want it ignored", end)
	}
}

func TestACrashBeforeTheSideIndexOfADamagedSegmentLosesNoIdentity(t *testing.T) {
	from, whole := killedLog(t)
	dir := copyWithTail(t, from, garbled(whole, 60, 40))
	mustClose(t, mustOpen(t, dir, mends))
	testsupport.Must(t, os.Remove(sideIndexPath(filepath.Join(dir, indexesName), 1)))
	mustWrite(t, runningIndexFile(dir), mustRead(t, runningIndexFile(from)))
	if n := wantIdentities(t, mustOpen(t, dir, mends)); n != 1 {
		t.Errorf("got %d damaged entries, want 1", n)
	}
}

func TestTheRunningIndexListsOnlySyncedRecordsOfTheNewestSegment(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{OnDamage: ignoreDamage, Fsync: Never})
	for i := uint64(1); i <= 50; i++ {
		a := Append{Group: 1, Entries: entries(1, 1, i, 1, 300)}
		isSynced := i%3 == 0
		if isSynced {
			a.HardState = &HardState{Term: i}
		}
		mustAppend(t, l, a)
		listed := decodeRunningIndex(mustRead(t, runningIndexFile(dir)), runningSeed(l.incarnation, l.writer.side.first))
		if got, all := uint64(len(listed)), l.writer.side.count; all > 0 && (got == all) != isSynced {
			t.Fatalf("after entry %d, it lists %d of %d records, want all only after an fsync", i, got, all)
		}
	}
}
