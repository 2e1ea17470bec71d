package streamfiles

import (
	"bytes"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// numbered returns a message whose end looks like an entry.
func numbered(offset uint64) []byte {
	return fmt.Appendf(nil, "<%d>%s\x00\x00\x00\x06forged", offset, bytes.Repeat([]byte("x"), int(offset*37%600)))
}

// addNumbered adds chunks with the given numbers of messages, and with filters, all to the first segment.
func (b *broker) addNumbered(counts ...int) {
	for _, n := range counts {
		var open chunks.Builder
		for i := range uint64(n) {
			open.AddMessage(func(dst []byte) ([]byte, chunks.Value) { return append(dst, numbered(b.list.Next+i)...), []byte("v") }, 16)
		}
		c := open.Seal(b.list.Next, b.began)
		g := chunks.Segment{Oldest: b.began, Newest: b.began}
		if len(b.list.Segments) > 0 {
			g = b.list.Segments[0]
		}
		g.Next, g.Chunks, g.Bytes = c.Next(), g.Chunks+1, g.Bytes+uint64(len(c))
		b.list.Put(g)
		b.apply(chunks.Change{Queue: stream, Chunk: c, Segment: g})
	}
}

// ruin zeroes the first segment's sectors between two positions, and returns the offsets of the messages in them.
func (b *broker) ruin(disk *memdisk.Disk, from, to int) (hit []uint64) {
	testsupport.Must(b.t, disk.Damage(b.file(0, segmentSuffix), func(content []byte) []byte {
		end := 0
		for offset := range b.list.Next {
			at := bytes.Index(content[end:], numbered(offset))
			if at < 0 {
				continue
			}
			start := end + at - 4
			end += at + len(numbered(offset))
			if start < to && end > from {
				hit = append(hit, offset)
			}
		}
		clear(content[from:to])
		return content
	}))
	return hit
}

// readAll reads the stream as a filtering reader of a single broker does. It returns the offsets that it doesn't get, and
// expects that the replica names the same.
func (b *broker) readAll() (lacking []uint64) {
	b.t.Helper()
	if b.others == nil {
		b.others = []*broker{}
	}
	testsupport.Must(b.t, b.Complete(b.t.Context()))
	q := chunks.Query{Queue: stream, MaxBytes: 64 << 10, Retained: true}
	for next := uint64(0); next < b.list.Next; {
		run, err := b.ReadBeyondLoss(b.t.Context(), q, nil)
		testsupport.Must(b.t, err)
		for c, rest := chunks.Chunk(nil), run.Data; len(rest) > 0; {
			c, rest, err = chunks.Cut(rest)
			testsupport.Must(b.t, err)
			for offset, message := range c.Messages(0) {
				if offset < next || !bytes.Equal(message, numbered(offset)) || !(&chunks.Filter{Values: []string{"v"}}).MayMatch(c) {
					b.t.Fatalf("got %.20q at the offset %d after %d, or the filter skips it", message, offset, next)
				}
				for ; next < offset; next++ {
					lacking = append(lacking, next)
				}
				next++
			}
		}
		q.Offset, q.Hint = run.Tail()
	}
	var named []uint64
	for _, m := range b.Missing() {
		for offset := m.First; offset < m.Next; offset++ {
			named = append(named, offset)
		}
	}
	if !slices.Equal(named, lacking) {
		b.t.Errorf("the replica names the offsets %v, but a reader lacks %v", named, lacking)
	}
	return lacking
}

func TestAGapCostsOnlyTheMessagesInItsLostSectors(t *testing.T) {
	for name, counts := range map[string][]int{"large chunks": {500, 500, 20}, "small chunks": slices.Repeat([]int{1, 3, 9}, 80)} {
		for _, sector := range []int{0, 101, 290, 500} {
			disk := memdisk.New(1)
			b := onDisk(t, disk)
			b.addNumbered(counts...)
			want := slices.Concat(b.ruin(disk, sector*512, (sector+44)*512), b.ruin(disk, (sector+48)*512, (sector+80)*512))
			if sector == 500 { // The first stripe restores its 12 sectors.
				want = endingAfter(want, counts, baddisk.StripeBytes)
			}
			if got := b.readAll(); !slices.Equal(got, want) {
				t.Errorf("%s, sector %d: a reader lacks %v, want %v", name, sector, got, want)
			}
		}
	}
}

// endingAfter returns those offsets whose messages end after a position.
func endingAfter(offsets []uint64, counts []int, position int) []uint64 {
	end, offset := 0, uint64(0)
	for _, n := range counts {
		end += chunks.HeaderSize
		for range n {
			end += 4 + len(numbered(offset))
			if end > position {
				return slices.DeleteFunc(offsets, func(o uint64) bool { return o < offset })
			}
			offset++
		}
		end += 16
	}
	return nil
}

func TestAParityThatWasComputedFromDamageVouchesForNoMessage(t *testing.T) {
	for name, isCut := range map[string]bool{"an older release's segment grows": false, "a start cuts the segment": true} {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		b.addNumbered(200)
		checkpoint := b.checkpoint()
		if isCut {
			b.addNumbered(10)
			testsupport.Must(t, b.Sync())
		} else {
			b.dropParity(b.file(0, segmentSuffix))
		}
		want := slices.Concat(b.ruin(disk, 0, 512), b.ruin(disk, 20*512, 60*512))
		b.open(checkpoint)
		b.addNumbered(10)
		got := b.readAll()
		if (isCut && !slices.Equal(got, want)) || (!isCut && len(got) != 200) {
			t.Errorf("%s: a reader lacks %v; the damage has hit %v", name, got, want)
		}
	}
}

func TestASegmentGetsItsParityAfterAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		b.addNumbered(500, 500)
		b.Close()
		b.dropParity(b.file(0, segmentSuffix))
		var hasRoom atomic.Bool
		b.hasRoom = func(int64) bool { return hasRoom.Load() }
		b.open(b.checkpoint())
		b.addNumbered(20)
		<-time.After(2*lateParityDelay + time.Second)
		if b.parities.covers(b.file(0, ""), b.list.Segments[0]) {
			t.Error("the segment has got its parity, although the disk is short of room")
		}
		hasRoom.Store(true)
		<-time.After(lateParityDelay)
		b.expectRestored(disk, 0, 100_000)
		want := b.ruin(disk, baddisk.StripeBytes, baddisk.StripeBytes+40*512)
		if got := b.readAll(); !slices.Equal(got, want) {
			t.Errorf("a reader lacks %v, want %v", got, want)
		}
	})
}

// ruined returns a replica that has lost the sectors first…next-1 of one large chunk, and the offsets in them.
func ruined(t *testing.T, first, next int) (*broker, []uint64) {
	disk := memdisk.New(1)
	b := onDisk(t, disk)
	b.addNumbered(20, 1200, 20)
	return b, b.ruin(disk, first*512, next*512)
}

func TestReplicasThatAreDamagedInOneChunkJoinTheirSoundSectors(t *testing.T) {
	for name, c := range map[string]struct{ own, other, common [2]int }{
		"apart":            {[2]int{20, 80}, [2]int{550, 650}, [2]int{}},
		"overlapping":      {[2]int{20, 200}, [2]int{150, 600}, [2]int{150, 200}},
		"with the headers": {[2]int{0, 100}, [2]int{0, 50}, [2]int{0, 50}},
	} {
		t.Run(name, func(t *testing.T) {
			b, _ := ruined(t, c.own[0], c.own[1])
			other, _ := ruined(t, c.other[0], c.other[1])
			_, want := ruined(t, c.common[0], c.common[1])
			heir := onDisk(t, memdisk.New(1))
			heir.setOthers(b, other)
			heir.catchUp(b.checkpoint())
			b.setOthers(other)
			if got := b.readAll(); !slices.Equal(got, want) {
				t.Errorf("a reader lacks %v, want %v", got, want)
			}

			heir.open(heir.checkpoint()) // The group has given up both damaged replicas.
			heir.peer, heir.others = nil, nil
			if got := heir.readAll(); !slices.Equal(got, want) {
				t.Errorf("a reader of a new replica lacks %v, want %v", got, want)
			}
		})
	}
}

func TestAReaderSkipsNoMessageThatAReturningReplicaHas(t *testing.T) {
	b, hit := ruined(t, 20, 200)
	other, _ := ruined(t, 150, 600)
	b.others = []*broker{nil}
	testsupport.ExpectError(t, "Repair", b.Repair(t.Context(), b.damageAt(hit[0])), errGap)
	q := chunks.Query{Queue: stream, Offset: hit[0], MaxBytes: 1, Retained: true}
	if _, err := b.ReadBeyondLoss(t.Context(), q, nil); err == nil {
		t.Fatal("a reader passes the gap while a replica is down")
	}
	b.setOthers(other)
	run, err := b.ReadBeyondLoss(t.Context(), q, nil)
	testsupport.Must(t, err)
	if got := chunks.Chunk(run.Data).First(); got != hit[0] {
		t.Errorf("the reader goes on at the offset %d, want %d", got, hit[0])
	}
}

func TestVerifyReportsEachDamagedPlace(t *testing.T) {
	b := newBroker(t, 3)
	b.flip(b.file(0, segmentSuffix), 9)
	b.flip(b.file(0, segmentSuffix), 2*chunkBytes+chunks.HeaderSize)
	var report Report
	report.Verify(b.data, 1, b.checkpoint().lists(), b.index, false)
	if len(report.Damaged) != 2 {
		t.Errorf("got %v, want the first chunk and the last", report.Damaged)
	}
}
