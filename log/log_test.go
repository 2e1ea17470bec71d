package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func at(term, i uint64) entry.Position { return entry.Position{Term: term, Index: i} }

func writeNothing(io.Writer) error { return nil }

func TestANewLogIsEmpty(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{})
	if _, _, ok := l.Bounds(1); ok || len(l.Groups()) != 0 || l.Floor(1) != at(0, 0) {
		t.Fatal("a new log reports a group, want none")
	}
	if _, ok := l.HardState(1); ok {
		t.Fatal("a new log has a hard state, want none")
	}
	if _, err := l.Read(1, 1, nil); !errors.Is(err, ErrNotFound) {
		t.Fatalf("Read = %v, want ErrNotFound", err)
	}
	if _, err := l.Term(1, 1); !errors.Is(err, ErrNotFound) {
		t.Fatalf("Term = %v, want ErrNotFound", err)
	}
	if err := l.ReadRange(1, 1, 2, nil); !errors.Is(err, ErrNotFound) {
		t.Fatalf("ReadRange = %v, want ErrNotFound", err)
	}
	if _, _, err := l.OpenCheckpoint(1); !errors.Is(err, ErrNoCheckpoint) {
		t.Fatalf("OpenCheckpoint = %v, want ErrNoCheckpoint", err)
	}
	l.Release(1, 1)
	l.ReleaseExcept(1, func(uint64) bool { return true })
}

func TestOptionsAreChecked(t *testing.T) {
	for _, o := range []Options{{SegmentBytes: 1}, {SegmentBytes: 1 << 30}, {Fsync: 9}, {SlackBytes: -1}} {
		if _, err := Open(t.TempDir(), o); err == nil {
			t.Errorf("Open accepted the options %+v, want an error", o)
		}
	}
}

func TestTheDirectoryIsLocked(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	if _, err := Open(dir, Options{}); !errors.Is(err, ErrLocked) {
		t.Fatalf("a second Open = %v, want ErrLocked", err)
	}
	if _, err := Verify(dir); !errors.Is(err, ErrLocked) {
		t.Fatalf("Verify = %v, want ErrLocked", err)
	}
	if err := Inspect(dir, nil); !errors.Is(err, ErrLocked) {
		t.Fatalf("Inspect = %v, want ErrLocked", err)
	}
	mustClose(t, l)
	mustOpen(t, dir, Options{})
}

func TestTheIncarnationStaysWithTheDirectory(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	id := l.Incarnation()
	if id == 0 {
		t.Fatal("the incarnation is 0, want a non-zero id")
	}
	mustClose(t, l)
	l = mustOpen(t, dir, Options{})
	if l.Incarnation() != id {
		t.Fatal("the incarnation changed when the log was reopened")
	}
	mustClose(t, l)
	path := filepath.Join(dir, incarnationName)
	for _, text := range []string{"", "0000000000000000\n", "12\n", "000000000000000g\n"} {
		mustWrite(t, path, []byte(text))
		wantDamage(t, dir)
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	wantDamage(t, dir)
	if other := mustOpen(t, t.TempDir(), Options{}); other.Incarnation() == id {
		t.Fatal("two directories have the same incarnation")
	}
}

func TestAConflictDiscardsLaterEntries(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 9, 30)})
	mustAppend(t, l, Append{Group: 2, Entries: entries(2, 1, 1, 9, 30)})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 3, 4, 2, 30)})
	for range 2 {
		wantLast(t, l, 1, 3, 5)
		wantLast(t, l, 2, 1, 9)
		wantEntry(t, l, 1, 1, 3, 30)
		wantEntry(t, l, 1, 3, 4, 30)
		if _, err := l.Read(1, 6, nil); !errors.Is(err, ErrNotFound) {
			t.Fatalf("Read of a discarded entry = %v, want ErrNotFound", err)
		}
		for i, want := range map[uint64]uint64{0: 0, 3: 1, 4: 3, 5: 3} {
			if term, err := l.Term(1, i); err != nil || term != want {
				t.Fatalf("Term of entry %d = %d, %v, want %d", i, term, err, want)
			}
		}
		if _, err := l.Term(1, 6); !errors.Is(err, ErrNotFound) {
			t.Fatalf("Term of a discarded entry = %v, want ErrNotFound", err)
		}
		mustClose(t, l)
		l = mustOpen(t, dir, Options{})
	}
}

func TestACommitIndexAloneIsDeferredUntilClose(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 2, 1, 3, 9), HardState: &HardState{Term: 2, Vote: 7}})
	before := l.Stats()
	for commit := range uint64(3) {
		h := HardState{Term: 2, Vote: 7, Commit: commit + 1}
		mustAppend(t, l, Append{Group: 1, HardState: &h})
		if got, ok := l.HardState(1); !ok || got != h {
			t.Fatalf("the hard state is %v, want %v", got, h)
		}
	}
	if s := l.Stats(); s.Fsyncs != before.Fsyncs || s.WrittenBytes != before.WrittenBytes {
		t.Fatalf("the stats are %+v and were %+v, want no write and no fsync", s, before)
	}
	mustClose(t, l)
	l = mustOpen(t, dir, Options{})
	if h, _ := l.HardState(1); h != (HardState{Term: 2, Vote: 7, Commit: 3}) {
		t.Fatalf("the hard state is %+v, want term 2, vote 7, commit 3", h)
	}
}

func TestOneOldLiveEntryDoesNotPinTheLog(t *testing.T) {
	dir := t.TempDir()
	o := Options{SegmentBytes: 64 << 10, SlackBytes: 256 << 10, Fsync: Never}
	l := mustOpen(t, dir, o)
	h := HardState{Term: 1, Vote: 5}
	mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, 1, 1, 500), HardState: &h})
	mustAppend(t, l, Append{Group: 2, Entries: entries(2, 1, 1, 3, 500), HardState: &h}) // an idle group without a checkpoint
	const n, size = 20_000, 1000
	largest, live := int64(0), int64(0)
	for i := uint64(2); i <= n; i += 100 {
		mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, i, 100, size)})
		for k := i; k < i+100; k++ {
			l.Release(1, k)
		}
		if i%1000 == 2 {
			mustCheckpoint(t, l, 1, 1, i, "")
		}
		s := l.Stats()
		// Entries above the floor (the last checkpoint's index) are live. Here there are up to 1,100.
		largest, live = max(largest, s.DiskBytes), max(live, s.LiveBytes)
	}
	// The compactor runs concurrently, and may lag by a batch and a segment.
	if limit := 2*live + limitOf(o); largest > limit {
		t.Errorf("disk usage grew to %d bytes with at most %d live bytes, want at most %d bytes on disk", largest, live, limit)
	}
	for range 2 {
		wantEntry(t, l, 1, 1, 1, 500)
		wantEntry(t, l, 2, 1, 3, 500)
		wantLast(t, l, 2, 1, 3)
		if got, _ := l.HardState(2); got != h {
			t.Fatalf("the idle group's hard state is %+v, want %+v", got, h)
		}
		s := l.Stats()
		if s.DiskBytes > 2*s.LiveBytes+limitOf(o) {
			t.Fatalf("the stats are %+v, want DiskBytes of at most 2*LiveBytes plus the slack and four segments", s)
		}
		mustClose(t, l)
		l = mustOpen(t, dir, o)
		l.ReleaseExcept(1, func(i uint64) bool { return i == 1 })
	}
}

func limitOf(o Options) int64 { return o.SlackBytes + 4*int64(o.SegmentBytes) }

func TestReleaseExceptKeepsEntriesAboveTheFloor(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	fill(t, l, 1, 1, 1, 300, 30)
	mustCheckpoint(t, l, 1, 1, 250, "state")
	mustClose(t, l)
	l = mustOpen(t, dir, Options{})
	l.ReleaseExcept(1, func(i uint64) bool { return i%10 == 0 })
	for i := uint64(1); i <= 300; i++ {
		_, err := l.Read(1, i, nil)
		if gone := i <= 250 && i%10 != 0; gone != errors.Is(err, ErrNotFound) {
			t.Fatalf("reading entry %d returned the error %v; want errors.Is(err, ErrNotFound) = %v", i, err, gone)
		}
	}
	l.Release(1, 260, 999)
	wantEntry(t, l, 1, 1, 260, 30) // A released entry above the floor stays readable.
	mustCheckpoint(t, l, 1, 1, 270, "later")
	if _, err := l.Read(1, 260, nil); !errors.Is(err, ErrNotFound) {
		t.Fatalf("Read of a released entry below the floor = %v, want ErrNotFound", err)
	}
	if n := l.Stats().Entries; n != 300-250+25-1 {
		t.Fatalf("the log has %d entries, want 74", n)
	}
}

func TestConcurrentReadsAppendsAndCompaction(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SlackBytes: 4 * small, Fsync: Never})
	const n = 3000
	var wg sync.WaitGroup
	stop := make(chan struct{})
	var low sync.Map // maps a group to the index from which its entries are kept
	for g := range entry.GroupID(3) {
		low.Store(g, uint64(1))
		wg.Add(1)
		go func() {
			defer wg.Done()
			random := newRandom(t, uint64(g))
			var buffer []byte
			for {
				select {
				case <-stop:
					return
				default:
				}
				_, last, _ := l.Bounds(g)
				from, _ := low.Load(g)
				if last.Index <= from.(uint64) {
					continue
				}
				i := from.(uint64) + random.Uint64N(last.Index-from.(uint64)+1)
				b, err := l.Read(g, i, buffer)
				if err == nil {
					buffer = b
					if !bytes.Equal(b, body(g, 1, i, 100)) {
						t.Errorf("Read returned different bytes than were appended")
					}
				} else if now, _ := low.Load(g); !errors.Is(err, ErrNotFound) || i >= now.(uint64) {
					t.Errorf("group %d: reading live entry %d: %v", g, i, err)
				}
				err = l.ReadRange(g, i, last.Index, func(e Entry) error {
					if !bytes.Equal(e.Payload, body(g, 1, e.Index, 100)) {
						return errors.New("the payload differs from the appended one")
					}
					return nil
				})
				if now, _ := low.Load(g); err != nil && (!errors.Is(err, ErrNotFound) || i >= now.(uint64)) {
					t.Errorf("group %d: reading the range from live entry %d: %v", g, i, err)
				}
			}
		}()
	}
	for i := uint64(1); i <= n && !t.Failed(); i += 10 {
		for g := range entry.GroupID(3) {
			mustAppend(t, l, Append{Group: g, Entries: entries(g, 1, i, 10, 100)})
			if i%200 == 1 && i > 200 {
				low.Store(g, i-100)
				mustCheckpoint(t, l, g, 1, i-50, "")
				for k := uint64(1); k < i-100; k++ {
					l.Release(g, k)
				}
			}
		}
	}
	close(stop)
	wg.Wait()
	if l.Stats().RewrittenBytes == 0 && l.Stats().Segments > 100 {
		t.Fatal("the log has over 100 segments and rewrote no bytes, want compaction")
	}
}

func TestABodyLargerThanManySegments(t *testing.T) {
	const size = 24 << 20
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{SegmentBytes: 1 << 20, SlackBytes: 1 << 20})
	payload := bytes.Repeat([]byte("0123456789abcdef"), size/16)
	mustAppend(t, l, Append{Group: 1, Entries: []Entry{{Term: 1, Index: 1, Payload: payload}}})
	fill(t, l, 1, 1, 2, 3, 100)
	// Compaction copies the large body too.
	for i := uint64(5); l.Stats().RewrittenBytes < size && i < 100; i++ {
		mustAppend(t, l, Append{Group: 1, Entries: []Entry{{Term: 1, Index: i, Payload: payload}}})
		l.Release(1, i)
		mustCheckpoint(t, l, 1, 1, i, "")
	}
	for range 2 {
		b, err := l.Read(1, 1, nil)
		if err != nil || !bytes.Equal(b, payload) {
			t.Fatalf("Read = %d bytes, %v, want the large body", len(b), err)
		}
		err = l.ReadRange(1, 1, 3, func(e Entry) error {
			if e.Index == 1 && !bytes.Equal(e.Payload, payload) {
				return errors.New("the payload differs from the appended one")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		mustClose(t, l)
		l = mustOpen(t, dir, Options{SegmentBytes: 1 << 20, SlackBytes: 1 << 20})
	}
	mustClose(t, l)
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	t.Logf("heap in use: %d MiB", m.HeapInuse>>20)
}

func TestMemoryDoesNotGrowWithBytesWritten(t *testing.T) {
	l := mustOpen(t, t.TempDir(), Options{SegmentBytes: 4 * small, SlackBytes: 1 << 18, Fsync: Never})
	heap := func() uint64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.HeapAlloc
	}
	i := uint64(1)
	write := func(n int) {
		for range n {
			mustAppend(t, l, Append{Group: 1, Entries: entries(1, 1, i, 10, 1000)})
			for k := i; k < i+10; k++ {
				l.Release(1, k)
			}
			i += 10
			if i%500 == 1 {
				mustCheckpoint(t, l, 1, 1, i-1, "")
			}
		}
	}
	write(100)
	before := heap()
	write(600)
	if after := heap(); after > before+1<<20 {
		t.Fatalf("the heap has %d bytes and had %d, want at most 1 MiB of growth", after, before)
	}
}

func TestInspectListsEveryRecord(t *testing.T) {
	dir := t.TempDir()
	l := mustOpen(t, dir, Options{})
	mustAppend(t, l, Append{Group: 3, Entries: entries(3, 1, 1, 2, 30), HardState: &HardState{Term: 1, Vote: 9, Commit: 1}})
	mustClose(t, l)
	var got []string
	err := Inspect(dir, func(r RecordInfo) error {
		got = append(got, fmt.Sprintf("%d %s %d/%d/%d %d", r.Sequence, r.Kind, r.Group, r.Term, r.Index, r.Size))
		if r.Kind == "hardstate" && r.HardState != (HardState{Term: 1, Vote: 9, Commit: 1}) {
			t.Errorf("the hard state is %+v, want term 1, vote 9, commit 1", r.HardState)
		}
		return nil
	})
	want := []string{"1 entry 3/1/1 30", "2 entry 3/1/2 30", "3 hardstate 3/1/1 8", "4 synced 0/0/0 0"}
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("Inspect lists %q, %v, want %q", got, err, want)
	}
	if err := Inspect(dir, func(RecordInfo) error { return io.ErrShortBuffer }); !errors.Is(err, io.ErrShortBuffer) {
		t.Fatalf("Inspect = %v, want the callback's error io.ErrShortBuffer", err)
	}
	report, err := Verify(dir)
	if err != nil || report.Records != 4 || report.Incarnation != l.Incarnation() || len(report.Damaged) > 0 {
		t.Fatalf("Verify = %+v, %v, want 4 records, the log's incarnation and no damage", report, err)
	}
	if err := Inspect(t.TempDir(), nil); err == nil {
		t.Fatal("Inspect accepted an empty directory")
	}
}
