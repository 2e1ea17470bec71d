package log

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

func spareFiles(t testing.TB, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, segmentsName, sparePrefix+"*"))
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// passThrough appends entries of 300 bytes with the given range of indexes. It releases each entry and
// writes checkpoints, so that segments are dropped.
func passThrough(t testing.TB, l *Log, first, last uint64) {
	t.Helper()
	for i := first; i <= last; i++ {
		mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, i, 1, 300)})
		l.Release(1, i)
		if i%20 == 0 {
			mustCheckpoint(t, l, 1, 1, i, "")
		}
	}
}

func TestOnlyABusyLogKeepsManySpareFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l := mustOpen(t, dir, Options{SlackBytes: 4 * small})
		const last = 2 * maxSpares * small / 300
		for i := uint64(1); i <= last; i++ {
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, i, 1, 300)})
			l.Release(1, i)
		}
		mustCheckpoint(t, l, 1, 1, last, "")
		<-time.After(calmTime / 2)
		if n := len(spareFiles(t, dir)); n != maxSpares {
			t.Errorf("there are %d spare files after a checkpoint, want %d", n, maxSpares)
		}
		<-time.After(calmTime)
		if n := len(spareFiles(t, dir)); n != calmSpares {
			t.Errorf("a calm log has %d spare files, want %d", n, calmSpares)
		}
		mustClose(t, l)
	})
}

func TestNewSegmentsReuseSpareFiles(t *testing.T) {
	dir := t.TempDir()
	l, f := openFaulty(t, dir, Options{SlackBytes: 4 * small})
	reused, dropped := 0, 0
	f.hook(func(step, path string) error {
		switch {
		case step == "remove" && strings.Contains(path, segmentsName):
			dropped++
		case step == "rename" && filepath.Dir(path) == filepath.Join(dir, segmentsName) && !strings.Contains(path, sparePrefix):
			reused++
		}
		return nil
	})
	compactionIsDue := func() bool {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return l.mu.catalog.due(l.options.SlackBytes)
	}
	for first := uint64(1); first <= 1000; first += 20 {
		passThrough(t, l, first, first+19)
		for compactionIsDue() { // A compactor that lags drops many segments at once, and can't keep them all as spares.
			runtime.Gosched()
		}
	}
	if n := len(spareFiles(t, dir)); n > maxSpares {
		t.Errorf("there are %d spare files, want at most maxSpares", n)
	}
	mustClose(t, l)
	if n := l.Stats().Compactions; n < uint64(reused) {
		t.Errorf("Stats counts %d dropped segments, fewer than the %d that were reused", n, reused)
	}
	if segments := 1000 * 330 / small; reused < segments/2 {
		t.Errorf("%d of %d segments reuse a file, want at least half; %d were removed", reused, segments, dropped)
	}
	for _, path := range segmentFiles(t, dir) {
		if bad, err := scanSegment(files.OS, path, sequenceOf(t, path), func(record) error { return nil }); bad != nil || err != nil {
			t.Errorf("%s after a clean close: got the damage %v and the error %v, want only valid records", path, bad, err)
		}
	}
	l = mustOpen(t, dir, Options{SlackBytes: 4 * small})
	wantLast(t, l, 1, 1, 1000)
	passThrough(t, l, 1001, 1100)
	wantLast(t, l, 1, 1, 1100)
}

// The slack is far away, and the quiet group's entry lies in the oldest segment.
func TestAQuietGroupDoesNotKeepFilesFromBeingReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l, f := openFaulty(t, dir, Options{SlackBytes: 1000 * small})
		var reused atomic.Int64
		f.hook(func(step, path string) error {
			if step == "rename" && filepath.Dir(path) == filepath.Join(dir, segmentsName) && !strings.Contains(path, sparePrefix) {
				reused.Add(1)
			}
			return nil
		})
		mustAppend(t, l, Append{Group: 2, Entries: entries(2, 1, 1, 1, 100)})
		const last = 1000
		for i := uint64(1); i <= last; i++ {
			passThrough(t, l, i, i)
			synctest.Wait()
		}
		if got, segments := reused.Load(), int64(last*330/small); got < segments*3/4 {
			t.Errorf("%d of %d segments reuse a file, want at least three quarters", got, segments)
		}
		wantEntry(t, l, 2, 1, 1, 100)
		mustClose(t, l)
	})
}

func sequenceOf(t testing.TB, path string) uint64 {
	t.Helper()
	firsts, err := listSegments(files.OS, filepath.Dir(path))
	if err != nil {
		t.Fatal(err)
	}
	for _, first := range firsts {
		if segmentName(first) == filepath.Base(path) {
			return first
		}
	}
	t.Fatalf("%s is not a segment", path)
	return 0
}

// The power fails at every step of a log that reuses segment files. All acknowledged entries
// survive, and no record of an older segment reappears.
func TestAPowerFailureInAReusedFile(t *testing.T) {
	t.Parallel()
	random := newRandom(t, 7)
	dir := t.TempDir()
	l, f := openFaulty(t, dir, Options{SlackBytes: 4 * small})
	passThrough(t, l, 1, 300)
	var mu sync.Mutex
	type copied struct {
		dir   string
		acked uint64
	}
	var copies []copied
	acked, steps := uint64(300), 0
	f.hook(func(string, string) error {
		mu.Lock()
		defer mu.Unlock()
		if steps++; steps%3 == 0 {
			again := copied{t.TempDir(), acked}
			f.losePower(t, again.dir, random)
			copies = append(copies, again)
		}
		return nil
	})
	for i := uint64(301); i <= 400; i++ {
		passThrough(t, l, i, i)
		mu.Lock()
		acked = i
		mu.Unlock()
	}
	f.hook(nil)
	if len(copies) < 50 {
		t.Fatalf("the test simulated %d crashes, want at least 50", len(copies))
	}
	for _, c := range copies {
		again, err := open(c.dir, Options{SegmentBytes: small, SlackBytes: 4 * small}, fastFiles)
		if err != nil {
			t.Fatalf("opening after %d acknowledged entries: %v", c.acked, err)
		}
		_, last, _ := again.Bounds(1)
		if last.Index < c.acked || last.Index > c.acked+1 {
			t.Fatalf("the reopened log ends at %v, want the acknowledged index %d or the next", last, c.acked)
		}
		fill(t, again, 1, 1, last.Index+1, 30, 300)
		mustClose(t, again)
	}
}

// The power fails after a segment was started in a spare file, but before the file's rename is durable.
// So the file reappears under its spare name. It still holds that segment's records. After the restart,
// the log starts a segment with the same name, in which these old records would be valid. So Open must
// discard the file.
func TestOpenDiscardsStaleSpareFiles(t *testing.T) {
	dir, lost := t.TempDir(), t.TempDir()
	mustClose(t, mustOpen(t, dir, Options{}))
	l, f := openFaulty(t, dir, Options{})
	path := filepath.Join(dir, segmentsName, sparePrefix+"1")
	mustWrite(t, path, make([]byte, small))
	l.spares.mu.Lock()
	l.spares.mu.free = []spare{{path, small}}
	l.spares.mu.Unlock()
	fill(t, l, 1, 1, 1, 10, 300)
	done := false
	f.hook(func(step, path string) error {
		if step == "syncdir" && !done && strings.HasSuffix(path, segmentsName) {
			done = true
			f.kill(t, lost)
			for _, n := range f.mu.names {
				if n.from == "" || n.to == "" {
					continue
				}
				if err := os.Rename(filepath.Join(lost, n.to), filepath.Join(lost, n.from)); err != nil {
					t.Error(err)
				}
			}
		}
		return nil
	})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 11, 8, 300)}) // Not yet acknowledged when the power fails.
	f.hook(nil)
	if !done {
		t.Fatal("the log did not start a new segment")
	}
	l = mustOpen(t, lost, Options{})
	if left := spareFiles(t, lost); len(left) > 0 {
		t.Errorf("the spare files %v remain after Open, want none", left)
	}
	_, last, _ := l.Bounds(1)
	fill(t, l, 1, 2, last.Index+1, 1, 300) // An acknowledged entry from another leader.
	killed := t.TempDir()
	copyTree(t, lost, killed)
	l = mustOpen(t, killed, Options{})
	wantLast(t, l, 1, 2, last.Index+1)
}

// ReadRange reads ahead into preallocated bytes, which appends may overwrite during the call.
func TestReadRangeSeesEntriesAppendedDuringTheRead(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SegmentBytes: 1 << 20})
	fill(t, l, 1, 1, 1, 1, 40)
	read := 0
	err := l.ReadRange(1, 1, 10, func(e Entry) error {
		read++
		if e.Index < 10 {
			fill(t, l, 1, 1, e.Index+1, 1, 40)
		}
		return nil
	})
	if err != nil || read != 10 {
		t.Fatalf("ReadRange read %d entries (error: %v), want 10", read, err)
	}
}

// dirSyncs wraps a file system and calls a hook before each directory sync.
type dirSyncs struct {
	files.System
	before atomic.Pointer[func(dir string)]
}

func (f *dirSyncs) SyncDirectory(dir string) error {
	if before := f.before.Load(); before != nil {
		(*before)(dir)
	}
	return f.System.SyncDirectory(dir)
}

func TestASideIndexWaitsForTheDirectorySync(t *testing.T) {
	dir := t.TempDir()
	begun := 0
	syncs := &dirSyncs{System: fastFiles}
	l, err := open(dir, Options{SegmentBytes: small}, syncs)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { mustClose(t, l) })
	before := func(path string) {
		if path != filepath.Join(dir, segmentsName) {
			return
		}
		begun++
		l.compactor.saveIndexes() // A busy compactor could save the indexes at any time.
		segments := segmentFiles(t, dir)
		sealed := filepath.Base(segments[len(segments)-2])
		if _, err := os.Stat(filepath.Join(dir, indexesName, sealed)); err == nil {
			t.Errorf("the side index of %s was written before the next segment's name was durable", sealed)
		}
	}
	syncs.before.Store(&before)
	fill(t, l, 1, 1, 1, 3*small/300, 300)
	if begun == 0 {
		t.Error("the log did not start a new segment")
	}
}

func TestZerosFollowOnlyBatchesThatAreUsuallySmall(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{SegmentBytes: 64 << 20})
	index := uint64(0)
	zerosAfter := func(batches, size int) int64 {
		for range batches {
			index++
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, index, 1, size)})
		}
		info, err := os.Stat(segmentFiles(t, dir)[0])
		if err != nil {
			t.Fatal(err)
		}
		return info.Size() - int64(l.Stats().WrittenBytes)
	}
	zerosAfter(usualBatchWeight, 4*maxPreallocateBatch)
	if n := zerosAfter(1, 100); n > 0 {
		t.Errorf("%d zeros follow one small batch among large ones, want none", n)
	}
	if n := zerosAfter(2*usualBatchWeight, 100); n < preallocateBytes/2 {
		t.Errorf("%d zeros follow a run of small batches, want about %d", n, preallocateBytes)
	}
}
