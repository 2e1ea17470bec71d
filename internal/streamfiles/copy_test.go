package streamfiles

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	stream entry.QueueID = 0xab
	// Each chunk of a test has two messages, and each segment has three chunks.
	chunkBytes   = chunks.HeaderSize + 10
	segmentSlots = 3
)

// broker is a Copy, and the part of a state machine that feeds it.
type broker struct {
	*Copy
	t       *testing.T
	data    string
	disk    files.System // nil for the real one
	list    chunks.Stream
	index   uint64 // each change is an entry of its own
	damages atomic.Int64
	began   int64 // the time of the first chunk; each later one is 10 ms newer
	failure error
	hasRoom func(int64) bool

	// A repair fetches on a timer's goroutine. synctest.Wait orders its writes before the test's reads, but
	// nothing orders the test's writes before a later timer. So those need the mutex.
	fetching sync.Mutex
	peer     *broker
	fetched  []uint64  // the offsets that were asked of the peer
	others   []*broker // the replicas that get probes, with nil for one that is down; without any, gaps are not allowed
}

// newBroker returns a broker whose stream has n chunks.
func newBroker(t *testing.T, n int) *broker {
	b := &broker{t: t, data: t.TempDir(), began: 100}
	b.open(state{})
	b.add(n)
	return b
}

// state is what a checkpoint holds.
type state struct {
	streams Streams
	index   uint64
}

func (s state) list() chunks.Stream {
	if s.streams[stream] == nil {
		return chunks.Stream{}
	}
	return chunks.Stream{Segments: slices.Clone(s.streams[stream].Segments), Next: s.streams[stream].Next}
}

// lists returns new lists, because a Copy changes those that it takes over.
func (s state) lists() Streams {
	if s.streams[stream] == nil {
		return Streams{}
	}
	return Streams{stream: new(s.list())}
}

func (b *broker) open(checkpoint state) {
	if b.Copy != nil {
		b.Close()
	}
	b.list, b.index = checkpoint.list(), checkpoint.index
	c, err := Open(Config{
		Files: b.disk, Data: b.data, Group: 1, Logger: slog.New(slog.DiscardHandler), Fetch: b.fetch, Probe: b.probe,
		OnFailure: func(err error) { b.failure = err },
		OnDamage:  func() { b.damages.Add(1) },
		HasRoom:   b.hasRoom,
	}, checkpoint.lists(), checkpoint.index)
	testsupport.Must(b.t, err)
	b.Copy = c
	b.t.Cleanup(c.Close)
}

func (b *broker) setPeer(peer *broker) {
	b.fetching.Lock()
	defer b.fetching.Unlock()
	b.peer = peer
}

func (b *broker) fetch(_ context.Context, _ entry.GroupID, q chunks.Query, _ uint64) (chunks.Run, error) {
	b.fetching.Lock()
	defer b.fetching.Unlock()
	b.fetched = append(b.fetched, q.Offset)
	if b.peer == nil {
		return chunks.Run{}, errors.New("no peer")
	}
	run, err := b.peer.Read(q, nil)
	if err == nil && (len(run.Data) == 0 || run.Place != q.Hint) {
		err = ErrGone
	}
	return run, err
}

func (b *broker) checkpoint() state {
	return state{Streams{stream: {Segments: slices.Clone(b.list.Segments), Next: b.list.Next}}, b.index}
}

func (b *broker) apply(change chunks.Change) {
	b.index++
	b.Apply([]chunks.Change{change}, b.index)
	if err := b.Flush(); !errors.Is(err, b.failure) {
		b.t.Fatalf("Flush returned %v, but the reported failure is %v", err, b.failure)
	}
}

func (b *broker) add(n int) {
	for range n {
		b.apply(b.nextChunk())
	}
}

// nextChunk adds a chunk to the list, and returns the change for the files.
func (b *broker) nextChunk() chunks.Change {
	var open chunks.Builder
	open.Add(chunks.Entry{0, 0, 0, 1, 'a'}, nil, 16)
	open.Add(chunks.Entry{0, 0, 0, 1, 'b'}, nil, 16)
	c := open.Seal(b.list.Next, b.began+5*int64(b.list.Next))
	g := chunks.Segment{First: c.First(), Oldest: c.Time()}
	if n := len(b.list.Segments); n > 0 && b.list.Segments[n-1].Chunks < segmentSlots {
		g = b.list.Segments[n-1]
	}
	g.Next, g.Newest, g.Chunks, g.Bytes = c.Next(), c.Time(), g.Chunks+1, g.Bytes+chunkBytes
	b.list.Put(g)
	return chunks.Change{Queue: stream, Chunk: c, Segment: g}
}

func (b *broker) trim() {
	b.apply(chunks.Change{Queue: stream, Segment: b.list.Segments[0]})
	b.list.Segments = b.list.Segments[1:]
}

func (b *broker) file(first uint64, suffix string) string {
	return b.dir.path(segmentKey{stream, first}) + suffix
}

// files describes the names and the bytes of all files.
func (b *broker) files() (all string) {
	paths, _ := filepath.Glob(filepath.Join(b.data, "streams", "1", "*", "*"))
	for _, path := range paths {
		if filepath.Ext(path) == paritySuffix { // Replicas save their parity at different times.
			continue
		}
		content, _ := os.ReadFile(path)
		all += fmt.Sprintf("%s %x\n", filepath.ToSlash(path[len(b.data):]), content)
	}
	return all
}

func (b *broker) expectFilesOf(other *broker) {
	b.t.Helper()
	if got, want := b.files(), other.files(); got != want {
		b.t.Fatalf("got the files\n%swant\n%s", got, want)
	}
}

// expectRun checks the first offsets of the chunks that answer a query.
func (b *broker) expectRun(q chunks.Query, want ...uint64) chunks.Run {
	b.t.Helper()
	q.Queue = stream
	run, err := b.Read(q, nil)
	var got []uint64
	for c, rest := chunks.Chunk(nil), run.Data; len(rest) > 0; {
		c, rest = chunks.Split(rest)
		got = append(got, c.First())
	}
	if err != nil || !slices.Equal(got, want) || run.End != b.list.Next {
		b.t.Fatalf("%+v: got the chunks %v, the end %d and %v; want %v and %d", q, got, run.End, err, want, b.list.Next)
	}
	return run
}

// Stored indexes rely on these bytes. Never change them.
func TestAnIndexKeepsItsNameAndBytes(t *testing.T) {
	const want = "00000000000000080000000000000082000000009ef0ab12" + "000000000000000a000000000000008c0000003a8790798a"
	got, err := os.ReadFile(filepath.Join(newBroker(t, 5).data, "streams/1/00000000000000ab/00000000000000000006.index"))
	if fmt.Sprintf("%x", got) != want {
		t.Errorf("got %x and %v, want %s", got, err, want)
	}
}

func TestReadFindsEveryOffsetAndTime(t *testing.T) {
	b := newBroker(t, 11)
	b.trim()
	for offset := range uint64(22) {
		b.expectRun(chunks.Query{Offset: offset, MaxBytes: 1}, max(offset&^1, 6))
	}
	for time := int64(-1); time <= 200; time++ { // This includes the times between two segments.
		b.expectRun(chunks.Query{Time: time, MaxBytes: 1}, uint64(max((time-91)/10*2, 6)))
	}
	b.expectRun(chunks.Query{Offset: 22, MaxBytes: 1})
	b.expectRun(chunks.Query{Time: 201, MaxBytes: 1})
	b.expectRun(chunks.Query{})
	b.expectRun(chunks.Query{Offset: 8, MaxBytes: 1000}, 8, 10)
	next, hint := b.expectRun(chunks.Query{Offset: 12, MaxBytes: 3*chunkBytes - 1}, 12, 14).Tail()
	testsupport.Must(t, os.Remove(b.file(12, indexSuffix)))
	b.expectRun(chunks.Query{Offset: next, Hint: hint, MaxBytes: 1000}, 16)
}

func TestAStreamWithoutSegmentsKeepsItsEnd(t *testing.T) {
	b := newBroker(t, 2)
	b.trim()
	b.expectRun(chunks.Query{MaxBytes: 1})
	b.open(b.checkpoint())
	b.expectRun(chunks.Query{MaxBytes: 1})
	b.add(1)
	b.expectRun(chunks.Query{MaxBytes: 1}, 4)
}

func TestOpenCutsTheFilesBackToTheCheckpoint(t *testing.T) {
	for name, damage := range map[string]func(b *broker) error{
		"all is written":     func(*broker) error { return nil },
		"the index is ahead": func(b *broker) error { return os.Truncate(b.file(6, segmentSuffix), chunkBytes+9) },
		"the data are ahead": func(b *broker) error { return os.Truncate(b.file(6, indexSuffix), recordSize+9) },
		"a new segment has noise": func(b *broker) error {
			return os.WriteFile(b.file(12, segmentSuffix), bytes.Repeat([]byte{7}, 999), 0o600)
		},
		"another stream has begun": func(b *broker) error { return b.writeAt(b.dir.path(segmentKey{9, 0})+indexSuffix, []byte{7}, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBroker(t, 4)
			checkpoint := b.checkpoint()
			b.add(4)
			testsupport.Must(t, damage(b))
			b.open(checkpoint)
			b.expectFilesOf(newBroker(t, 4))
			b.expectRun(chunks.Query{Offset: 6, MaxBytes: 1000}, 6)
			b.add(4)
			b.expectFilesOf(newBroker(t, 8))
		})
	}
}

func TestDeletionRemovesTheFilesAtItsTurn(t *testing.T) {
	b := newBroker(t, 4)
	b.apply(chunks.Change{Queue: stream})
	b.expectFilesOf(newBroker(t, 0))
	b.list = chunks.Stream{}
	b.add(1)
	b.expectFilesOf(newBroker(t, 1))
}

func TestAwaitEndsWithAChunkOrWithTheCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, results := newBroker(t, 0), make(chan error, 2)
		for _, offset := range []uint64{2, 99} {
			go func() { results <- b.Await(t.Context(), stream, offset) }()
		}
		b.add(1)
		synctest.Wait()
		if len(results) > 0 {
			t.Fatal("Await has returned, want it to wait for offset 2")
		}
		b.add(1)
		testsupport.Must(t, <-results)
		b.Close()
		testsupport.ExpectError(t, "Await", <-results, ErrClosed)
		_, err := b.Read(chunks.Query{Queue: stream}, nil)
		testsupport.ExpectError(t, "Read", err, ErrClosed)
	})
}

func TestAFailedWriteOrSyncIsFinal(t *testing.T) {
	for name, fail := range map[string]func(*broker){"write": func(b *broker) { b.add(1) }, "sync": func(b *broker) { _ = b.Sync() }} {
		b := newBroker(t, 1)
		path := b.file(0, segmentSuffix)
		testsupport.Must(t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700)))
		fail(b)
		testsupport.Must(t, os.Remove(path))
		if run, _ := b.Read(chunks.Query{Queue: stream}, nil); b.failure == nil || b.Sync() == nil || run.End != 2 {
			t.Errorf("after a failed %s: got the failure %v and the end %d; want a failure that Sync repeats, and 2", name, b.failure, run.End)
		}
	}
}
