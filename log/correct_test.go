package log

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var mends = Options{OnDamage: ignoreDamage, SegmentBytes: 1 << 20}

// flipBit and disguise harm the bytes at the start of b.
func flipBit(b []byte) { b[0] ^= 4 }

// disguise makes garbage that looks like one flipped bit to a CRC-32C, which is blind to multiples of its polynomial.
func disguise(b []byte) {
	binary.LittleEndian.PutUint64(b[1:], binary.LittleEndian.Uint64(b[1:])^(crc32.Castagnoli<<1|1))
	flipBit(b)
}

func dropParity(t *testing.T, dir string) {
	paths, err := filepath.Glob(filepath.Join(dir, indexesName, parityPrefix+"*"))
	testsupport.Must(t, err)
	for _, path := range paths {
		testsupport.Must(t, os.Remove(path))
	}
}

// spoil harms an entry's payload, and removes the parity.
func spoil(t *testing.T, l *Log, index uint64, harm func([]byte)) {
	dropParity(t, l.dir)
	spoilWithParity(t, l, index, harm)
}

func spoilWithParity(t *testing.T, l *Log, index uint64, harm func([]byte)) {
	at, err := l.locate(1, index)
	testsupport.Must(t, err)
	content := mustRead(t, at.file.path)
	harm(content[at.offset+headerSize:])
	mustWrite(t, at.file.path, content)
}

func TestDisguisedGarbageFoolsTheFirstChecksum(t *testing.T) {
	want := []byte("a message that a disk has kept")
	stored := binary.LittleEndian.AppendUint32(nil, crc32.Checksum(want, castagnoli))
	got := bytes.Clone(want)
	disguise(got)
	if !baddisk.GuessBit(got, stored, 0) || bytes.Equal(got, want) {
		t.Errorf("got %q, want a wrong guess: without it the other tests prove nothing", got)
	}
}

func TestOpenCorrectsAFlippedBitInEachByteOfASegment(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	l := mustOpen(t, dir, mends)
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 2, 110), HardState: &HardState{Term: 1, Vote: 7}})
	fill(t, l, 1, 1, 3, 1, 10)
	mustClose(t, l)
	whole := mustRead(t, tailFile(t, dir))
	for k := range len(whole) - syncedBytes {
		b := bytes.Clone(whole)
		b[k] ^= 1 << (k % 8)
		dropParity(t, dir)
		mustWrite(t, tailFile(t, dir), b)
		mustClose(t, mustOpen(t, dir, mends))
		if !bytes.Equal(mustRead(t, tailFile(t, dir)), whole) {
			t.Fatalf("byte %d is not corrected", k)
		}
	}
}

func TestEachEntryOfABatchThatFillsSegmentsCanBeCorrected(t *testing.T) {
	for _, size := range []int{small / 3, borrowBytes} {
		l := mustOpen(t, t.TempDir(), Options{OnDamage: ignoreDamage})
		mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 8, size)})
		for i := uint64(1); i <= 8; i++ {
			spoil(t, l, i, disguise)
			testsupport.ExpectError(t, "the correction of garbage", l.Correct(1, i), ErrDamaged)
			spoil(t, l, i, disguise) // This undoes the harm, unless the correction has changed something.
			spoil(t, l, i, flipBit)
			testsupport.Must(t, l.Correct(1, i))
			wantEntry(t, l, 1, 1, i, size)
		}
	}
}

func TestARecordWithoutASecondChecksumIsNeverCorrected(t *testing.T) {
	dir, _ := closedWith(t, 2, 100)
	l := mustOpen(t, dir, mends)
	fill(t, l, 1, 1, 3, 1, 100) // Its check record covers no earlier entry.
	spoil(t, l, 2, flipBit)
	testsupport.ExpectError(t, "the correction", l.Correct(1, 2), ErrDamaged)
	mustClose(t, l)
	_, err := mustOpen(t, dir, mends).Read(1, 2, nil)
	testsupport.ExpectError(t, "a read after the next start", err, ErrDamaged)
}

func TestOpenTakesNoGarbageForAFlippedBit(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, mends)
	fill(t, l, 1, 1, 1, 3, 100)
	spoil(t, l, 2, disguise)
	mustClose(t, l)
	testsupport.Must(t, os.Remove(runningIndexFile(dir)))
	l = mustOpen(t, dir, Options{OnDamage: ignoreDamage, Alone: true})
	if l.Has(1, 2) || len(l.Holes()) != 1 {
		t.Errorf("got the holes %v, want one in place of entry 2", l.Holes())
	}
	wantEntry(t, l, 1, 1, 3, 100)
}

const someState = "the state of a group"

func closedWithCheckpoint(t *testing.T) (dir, path string) {
	dir = t.TempDir()
	l := mustOpen(t, dir, Options{})
	fill(t, l, 1, 1, 1, 3, 30)
	mustCheckpoint(t, l, 1, 2, 9, someState) // It replaces the log, and so has two pairs.
	mustClose(t, l)
	return dir, filepath.Join(dir, checkpointsName, checkpointName(1, at(2, 9)))
}

func TestOpenCorrectsAFlippedBitInEachByteOfACheckpoint(t *testing.T) {
	dir, path := closedWithCheckpoint(t)
	whole := mustRead(t, path)
	for k := range whole {
		b := bytes.Clone(whole)
		flipBit(b[k:])
		mustWrite(t, path, b)
		l := mustOpen(t, dir, mends)
		wantCheckpoint(t, l, 1, 2, 9, someState)
		mustClose(t, l)
	}
}

func TestACheckpointIsNotCorrectedWithoutConfirmation(t *testing.T) {
	_, path := closedWithCheckpoint(t)
	garbage, old := mustRead(t, path), mustRead(t, path)
	disguise(garbage[checkpointHeaderSize:])
	clear(old[int64(len(old))-checkpointTailSize:][:replacementSize]) // as release 0.7.0 writes it
	binary.LittleEndian.PutUint32(old[len(old)-4:], crc32.Checksum(old[:len(old)-4], castagnoli))
	flipBit(old[checkpointHeaderSize:])
	for name, b := range map[string][]byte{"garbage": garbage, "a file without a second checksum": old} {
		mustWrite(t, path, b)
		if correctCheckpoint(fastFiles, path) || !bytes.Equal(mustRead(t, path), b) {
			t.Errorf("%s was corrected, want it left as it is", name)
		}
	}
}
