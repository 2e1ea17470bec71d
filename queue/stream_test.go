package queue

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// chunkBytes is the size of a chunk with one entry of appended.
const chunkBytes = chunks.HeaderSize + 5

func streaming(segment, retained uint64, age time.Duration) Settings {
	return Settings{Stream: StreamSettings{SegmentBytes: segment, MaxBytes: retained, MaxAge: age, FilterBytes: 16}}
}

// appended returns an op Append with a message of one byte for each id.
func appended(q entry.QueueID, producer string, ids ...uint64) []byte {
	var entries []chunks.Published
	for _, id := range ids {
		entries = append(entries, chunks.Published{ID: id, Entry: chunks.Entry{0, 0, 0, 1, byte(id)}})
	}
	return AppendToStream(nil, q, producer, entries)
}

// streamOps returns the ops of streams, in steps. After all steps, stream 20 has segments, an offset and a producer.
func streamOps() [][]byte {
	batch := chunks.Entry{0x80, 0, 2, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0}
	return [][]byte{
		AppendCreate(nil, 20, streaming(100, 1000, time.Second)),
		withKey(withKey(AppendDelay(through("x", 2, 20), Delay{For: time.Second}), "s", 7, 20), "t", 20),
		AppendToStream(appended(20, "p", 0, 1, 1), 20, "", []chunks.Published{{Value: chunks.Value("red"), Entry: batch}}),
		AppendTrim(AppendStoreOffset(nil, 20, "reader", 0)),
		AppendStoreInTurn(AppendBeginTurn(nil, 20, "reader"), 20, "reader", 1, KnownTurn{Epoch: 1, Own: true}),
		AppendClaimedToStream(AppendClaimProducer(AppendWallClock(nil, time.Minute), 20, "p", 3), 20, "p", 3, []chunks.Published{{ID: 9, Entry: batch}}),
		AppendCutStream(AppendDeleteOffset(AppendStoreOffset(nil, 20, "gone", 1), 20, "gone"), 20, 3),
		AppendConfigure(nil, 20, streaming(50, 200, time.Millisecond)),
		AppendDelete(append(AppendRecreate(nil, 21, streaming(1, 0, 0), time.Unix(1, 0)), appended(21, "", 1, 2)...), 21, false),
	}
}

// expectChanges applies ops. In want, "+3…5@2" is a chunk with the offsets 3 and 4 in the segment that begins at
// offset 2, "-2" removes that segment, and "deleted" removes the stream.
func (s *side) expectChanges(t *testing.T, now time.Duration, ops []byte, want string) *Effects {
	t.Helper()
	fx := s.apply(now, ops)
	var got []string
	for _, c := range fx.Streams {
		switch {
		case c.Chunk != nil:
			got = append(got, fmt.Sprintf("+%d…%d@%d", c.Chunk.First(), c.Chunk.Next(), c.Segment.First))
		case c.Segment.Chunks > 0:
			got = append(got, fmt.Sprint("-", c.Segment.First))
		default:
			got = append(got, "deleted")
		}
	}
	if strings.Join(got, " ") != want {
		t.Fatalf("got the changes %q, want %q", got, want)
	}
	restored(t, s.m)
	return fx
}

func (s *side) stream(name string) StreamInfo {
	info, _ := s.m.Streams().Info(1, name)
	return info
}

func TestSegmentsRollAndGoBySize(t *testing.T) {
	s := sideWith(streaming(2*chunkBytes, 4*chunkBytes, 0))
	for _, want := range []string{"+0…1@0", "+1…2@0", "+2…3@2", "+3…4@2", "+4…5@4", "+5…6@4", "+6…7@6 -0"} {
		s.expectChanges(t, 1, appended(1, "", 0), want)
	}
	if got, want := s.stream(""), (StreamInfo{First: 2, Next: 7, LastChunk: 6, Bytes: 5 * chunkBytes, Segments: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	s.expectChanges(t, 1, AppendConfigure(nil, 1, Settings{}), "")
	s.expectChanges(t, 1, AppendConfigure(nil, 1, streaming(2*chunkBytes, 0, 0)), "-2 -4")
	s.expectChanges(t, 1, appended(1, "", make([]uint64, 12)...), "+7…18@6 +18…19@18 -6")
	if _, due := s.m.Streams().NextTrim(); due || s.m.Live(s.m.Applied()) {
		t.Error("the stream waits for a time or keeps its entry, want neither")
	}
}

func TestSegmentsRollAndGoByAge(t *testing.T) {
	s := sideWith(streaming(MaxSegmentBytes, math.MaxUint64, 10*time.Second))
	expectDue := func(want time.Duration) {
		t.Helper()
		for _, m := range []*Machine{s.m, restored(t, s.m)} {
			if at, due := m.Streams().NextTrim(); due != (want > 0) || (due && at != int64(want)) {
				t.Fatalf("the next trim is at %v (due: %v), want %v", time.Duration(at), due, want)
			}
		}
	}
	s.expectChanges(t, 1*time.Second, appended(1, "", 0), "+0…1@0")
	expectDue(11 * time.Second)
	s.expectChanges(t, 5*time.Second, appended(1, "", 0), "+1…2@0")
	s.expectChanges(t, 11*time.Second, appended(1, "", 0), "+2…3@2")
	s.expectChanges(t, 15*time.Second-1, AppendTrim(nil), "")
	expectDue(15 * time.Second)
	s.expectChanges(t, 15*time.Second, AppendTrim(nil), "-0")
	expectDue(21 * time.Second)
	s.expectChanges(t, 21*time.Second, AppendTrim(nil), "-2")
	expectDue(0)
	s.m = restored(t, s.m)
	if got, want := s.stream(""), (StreamInfo{First: 3, Next: 3, LastChunk: 3}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	s.expectChanges(t, time.Minute, appended(1, "", 0), "+3…4@3")
}

func TestAStreamDropsTheRepeatsOfNamedProducers(t *testing.T) {
	s := sideWith(streaming(MaxSegmentBytes, 0, 0))
	s.expectChanges(t, 1, appended(1, "p", 0), "+0…1@0")
	if info := s.stream("p"); !info.HasSequence || info.Sequence != 0 || s.stream("q").HasSequence {
		t.Errorf("got %+v, want the id 0 for this producer alone", info)
	}
	s.m = restored(t, s.m)
	s.expectChanges(t, 1, appended(1, "p", 0), "")
	if fx := s.expectChanges(t, 1, appended(1, "p", 0, 5, 5, 3, 6), "+1…3@0"); fx.Duplicates != 3 || s.stream("p").Sequence != 6 {
		t.Errorf("got %d duplicates and the id %d, want 3 and 6", fx.Duplicates, s.stream("p").Sequence)
	}
	s.expectChanges(t, 1, slices.Concat(appended(1, "q", 0), appended(1, "", 0, 0), appended(1, "", 0)), "+3…7@0")
}

func TestAResubmissionAddsNothingToAStream(t *testing.T) {
	s := sideWith(streaming(MaxSegmentBytes, 0, 0))
	payload := AppendSubmission(AppendBatch(nil, 1), 5, 1, append(appended(1, "", 0), appended(2, "", 0)...))
	for _, want := range []int{1, 0} {
		var fx Effects
		must(s.m.Apply(s.m.Applied()+1, payload, &fx))
		if results := []OpResult{{Op: 1, Kind: Append, Code: NoQueue}}; len(fx.Streams) != want || !reflect.DeepEqual(fx.Results[0].Ops, results) {
			t.Errorf("got %d chunks and the results %+v, want %d and %+v", len(fx.Streams), fx.Results[0].Ops, want, results)
		}
	}
}

func TestAStreamForgetsItsOldestOffsetsInBulk(t *testing.T) {
	s := sideWith(streaming(1, 0, 0))
	for i := range uint64(MaxStreamNames) {
		s.apply(1, AppendStoreOffset(nil, 1, fmt.Sprint(i), i))
	}
	s.apply(1, AppendStoreOffset(nil, 1, "0", 0))
	if n := len(s.m.queues.find(1).stream.offsets); n != MaxStreamNames {
		t.Fatalf("got %d offsets, want all %d", n, MaxStreamNames)
	}
	s.m = restored(t, s.m)
	fx := s.apply(1, AppendStoreOffset(nil, 1, "new", 7))
	if got := fx.ForgottenOffsets; len(got) != 1 || len(got[0].Names) != 1000 || got[0].Names[0] != "1" {
		t.Errorf("got %v, want 1,000 forgotten names from 1 on", got)
	}
	for name, want := range map[string]bool{"0": true, "1": false, "1000": false, "1001": true, "new": true} {
		if info := s.stream(name); info.HasOffset != want {
			t.Errorf("got %+v for the name %s, want HasOffset = %v", info, name, want)
		}
	}
	var flood []byte // The names of one entry are equally old, but all replicas must forget the same ones.
	for i := range uint64(MaxStreamNames + 1) {
		flood = AppendStoreOffset(flood, 1, fmt.Sprint("f", i), i)
	}
	twin := newSide()
	twin.m = restored(t, s.m)
	s.apply(1, flood)
	twin.apply(1, flood)
	if got := s.m.queues.find(1).stream.offsets; len(got) > MaxStreamNames || !reflect.DeepEqual(got, twin.m.queues.find(1).stream.offsets) {
		t.Errorf("two copies have different offsets, or too many: %d", len(got))
	}
}

func TestARecreatedStreamGetsItsChunksAfterTheDeletion(t *testing.T) {
	settings := streaming(MaxSegmentBytes, 0, 0)
	s := sideWith(settings)
	s.expectChanges(t, 1, AppendDelete(appended(1, "", 0), 1, true), "+0…1@0")
	ops := AppendRecreate(AppendDelete(appended(1, "", 0), 1, false), 1, settings, time.Unix(1, 0))
	s.expectChanges(t, 1, append(ops, appended(1, "", 0)...), "+1…2@0 deleted +0…1@0")
}

func TestAReplayGivesTheSameChunks(t *testing.T) {
	steps := slices.Concat(streamOps(), streamOps(), streamOps())
	for from := range steps {
		s, twin := newSide(), newSide()
		for i, ops := range steps {
			if i == from {
				twin.m = restored(t, s.m)
			}
			now := time.Duration(i) * 300 * time.Microsecond
			want := s.apply(now, ops).Streams
			if i < from {
				continue
			}
			if got := twin.apply(now, ops).Streams; !reflect.DeepEqual(got, want) {
				t.Fatalf("step %d after a restore at step %d: got %+v, want %+v", i, from, got, want)
			}
		}
	}
}

// Logs, checkpoints and segments rely on these bytes. Never change them.
func TestStreamsKeepTheirBytes(t *testing.T) {
	content := entry.AppendContentHead(nil, []byte("x"), []byte("key"), []byte{0x80, 0, 1, 't'})
	settings := streaming(300, 400, time.Second)
	s := sideWith(settings)
	ops := AppendToStream(nil, 1, "p", []chunks.Published{{ID: 3, Value: chunks.Value{}, Entry: binary.BigEndian.AppendUint32(nil, 0)}})
	ops = AppendTrim(AppendStoreOffset(ops, 1, "r", 9))
	chunk := s.apply(time.Second, append(append(AppendEnqueue(nil, []entry.QueueID{1}, len(content)+2), content...), "hi"...)).Streams[0].Chunk
	s.apply(2*time.Second, ops)
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"settings", settings.Stream.append(nil), "1007ac029003e80710"},
		{"ops", ops, "2901000000000000000170010301000000002a01000000000000000172092b0000000000000000"},
		{"section", s.m.queues.find(1).stream.append(new(blockWriter), make([]byte, 0, 4<<10)), "010101010144d00fd00f01017209030101700303"},
		{"message", chunk.Entries(), "0000003f005372c12404a30a782d65786368616e6765a10178a30d782d726f7574696e672d6b6579a1036b6579005373c00a07404040404040a30174005375a0026869"},
	} {
		if got := fmt.Sprintf("%x", c.got); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestRetainedMessagesCountAsNoMemory(t *testing.T) {
	s := sideWith(streaming(1000, 1000, 0))
	s.expectChanges(t, 1, appended(1, "", 0, 0, 0), "+0…3@0")
	if got := s.m.MemoryUse(nil, 1).Messages; got != 0 {
		t.Errorf("the stream's messages count as %d bytes of memory, want 0", got)
	}
}
