package log

import (
	"bytes"
	"path/filepath"
	"testing"

	"github.com/tidwall/wal"
)

// The public API of tidwall/wal can read every record of our segments. Writing these records with
// the library produces identical files.
func TestTheLibraryReadsAndReproducesOurSegments(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	next := uint64(1)
	for _, size := range []int{0, 1, 102, 103, 700, small - headerSize - 2, 5 * small, 40} {
		fill(t, l, 1, 1, next, 3, size)
		mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, next+3, 20, size)}) // spans segments
		next += 23
	}
	mustClose(t, l)

	copyDir := t.TempDir()
	copied := openLibrary(t, copyDir)
	for k, record := range readWithLibrary(t, dir) {
		if err := copied.Write(uint64(k+1), record); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range segmentFiles(t, dir) {
		if !bytes.Equal(mustRead(t, path), mustRead(t, filepath.Join(copyDir, segmentsName, filepath.Base(path)))) {
			t.Errorf("%s differs from the segment that the library writes", path)
		}
	}
}

func TestTheLibraryReadsACompactedLog(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{SlackBytes: 4 * small})
	fill(t, l, 1, 1, 1, 1, 300) // This entry stays live, so compaction rewrites it.
	for next := uint64(2); l.Stats().Compactions < 10; next += 20 {
		passThrough(t, l, next, next+19)
	}
	mustClose(t, l)
	readWithLibrary(t, dir)
}

func openLibrary(t *testing.T, dir string) *wal.Log {
	t.Helper()
	library, err := wal.Open(filepath.Join(dir, segmentsName), &wal.Options{SegmentSize: small, NoSync: true, AllowEmpty: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = library.Close() })
	return library
}

// readWithLibrary returns the records that the library reads, and checks them against Inspect.
func readWithLibrary(t *testing.T, dir string) (records [][]byte) {
	t.Helper()
	library := openLibrary(t, dir)
	err := Inspect(dir, func(want RecordInfo) error {
		b, err := library.Read(want.Sequence)
		if err != nil {
			return err
		}
		records = append(records, b)
		r, payload, err := parseRecord(b, sequenceOf(t, want.File), want.Offset)
		if r.isEntry() && !bytes.Equal(payload, body(want.Group, want.Term, want.Index, want.Size)) {
			t.Errorf("record %d differs from the entry that was appended", want.Sequence)
		}
		return err
	})
	first, _ := library.FirstIndex()
	last, _ := library.LastIndex()
	if err != nil || len(records) == 0 || uint64(len(records)) != last-first+1 {
		t.Fatalf("the library has records %d to %d, want %d records; Inspect returned %v", first, last, len(records), err)
	}
	return records
}
