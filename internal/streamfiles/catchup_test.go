package streamfiles

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"maps"
	"math"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// catchUp gives a broker its peer's checkpoint.
func (b *broker) catchUp(checkpoint state) {
	b.t.Helper()
	testsupport.Must(b.t, b.CatchUp(checkpoint.lists(), checkpoint.index))
	if unsynced := b.unsynced.mu.files; len(unsynced) > 0 {
		b.t.Errorf("CatchUp has not synced %v, although the checkpoint will rely on them", unsynced)
	}
	b.list, b.index = checkpoint.list(), checkpoint.index
	b.Reset(checkpoint.lists(), checkpoint.index)
	testsupport.Must(b.t, b.Flush())
}

func (b *broker) failToCatchUp(checkpoint state) {
	b.t.Helper()
	if b.CatchUp(checkpoint.lists(), checkpoint.index) == nil {
		b.t.Fatal("CatchUp succeeds with a damaged peer, want an error")
	}
}

// interrupt plays a catch-up to a peer that ends when it reaches the peer's last segment.
func (b *broker) interrupt(peer *broker) {
	b.t.Helper()
	last := peer.file(peer.list.Segments[len(peer.list.Segments)-1].First, segmentSuffix)
	b.setPeer(peer)
	peer.flip(last, 9)
	b.failToCatchUp(peer.checkpoint())
	peer.flip(last, 9)
	b.fetched = nil
}

// trimmed returns a broker that has had n chunks, of which retention has removed the first segments.
func trimmed(t *testing.T, n, segments int) *broker {
	b := newBroker(t, n)
	for range segments {
		b.trim()
	}
	return b
}

func TestCatchUpFetchesOnlyWhatIsMissing(t *testing.T) {
	b, peer := newBroker(t, 4), newBroker(t, 10)
	peer.trim()
	checkpoint := peer.checkpoint()
	peer.add(1)
	b.setPeer(peer)
	peer.flip(peer.file(18, segmentSuffix), 9)
	b.failToCatchUp(checkpoint)
	b.expectFetched(8, 12, 18)
	b.expectRun(chunks.Query{Offset: 8, MaxBytes: 1})
	peer.flip(peer.file(18, segmentSuffix), 9)
	b.catchUp(checkpoint)
	b.expectFetched(18)
	b.add(1)
	b.expectFilesOf(peer)
}

func TestCatchUpShowsItsProgressWhileItRuns(t *testing.T) {
	b, peer := newBroker(t, 1), newBroker(t, 5)
	b.setPeer(peer)
	var got, want []Progress
	b.config.Fetch = func(ctx context.Context, g entry.GroupID, q chunks.Query, index uint64) (chunks.Run, error) {
		got = append(got, b.Progress())
		q.MaxBytes = 1
		return b.fetch(ctx, g, q, index)
	}
	b.catchUp(peer.checkpoint())
	for have := uint64(1); have < 5; have++ {
		want = append(want, Progress{Done: have * chunkBytes, Total: 5 * chunkBytes})
	}
	if !slices.Equal(got, want) || b.Progress() != (Progress{}) {
		t.Errorf("got %v and then %v, want %v and then none", got, b.Progress(), want)
	}
}

func TestCatchUpSkipsASegmentThatIsRemovedMeanwhile(t *testing.T) {
	b := newBroker(t, 0)
	b.setPeer(newBroker(t, 5))
	checkpoint := b.peer.checkpoint()
	b.peer.trim()
	b.catchUp(checkpoint)
	b.trim()
	b.expectFilesOf(b.peer)
}

// A recreated stream has the id and the offsets of the deleted one.
func TestCatchUpKeepsNoChunkOfADeletedStream(t *testing.T) {
	b := newBroker(t, 4)
	b.setPeer(newBroker(t, 0))
	b.peer.began = 5000
	b.peer.add(5)
	b.catchUp(b.peer.checkpoint())
	b.expectFilesOf(b.peer)
}

func TestCatchUpKeepsNoFetchedChunkOfADeletedStream(t *testing.T) {
	b, recreated := newBroker(t, 0), newBroker(t, 0)
	b.interrupt(newBroker(t, 4))
	recreated.began, recreated.index = 5000, 99
	recreated.add(5)
	b.setPeer(recreated)
	b.catchUp(recreated.checkpoint())
	b.expectFilesOf(recreated)
}

// The broker was away for longer than the retention, and its stream fills most of its disk.
func TestCatchUpNeedsNoMoreRoomThanItsResult(t *testing.T) {
	const room = 4 * 4096 // for the file with the target, and for rounding
	disk, peer := memdisk.New(1), trimmed(t, 20*segmentSlots, 10)
	b := onDisk(t, disk)
	b.add(10 * segmentSlots)
	disk.SetFree(room)
	b.interrupt(peer)
	peer.add(10 * segmentSlots) // Retention overtakes the first attempt too.
	for range 10 {
		peer.trim()
	}
	b.catchUp(peer.checkpoint())
	b.expectRun(chunks.Query{MaxBytes: 1}, 2*20*segmentSlots)
}

func TestAReaderDuringACatchUpSeesRetentionAndNoDamage(t *testing.T) {
	b := newBroker(t, 7)
	b.interrupt(trimmed(t, 12, 1))
	b.expectRun(chunks.Query{MaxBytes: 1}, 6)
	b.interrupt(trimmed(t, 15, 3))
	b.expectRun(chunks.Query{MaxBytes: 1})
}

func TestCatchUpGoesOnAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, peer := newBroker(t, 4), trimmed(t, 13, 1)
		own := b.checkpoint()
		b.interrupt(peer)
		var report Report
		report.Verify(b.data, 1, own.lists(), own.index, false)
		if len(report.Damaged) > 0 || report.Absent != 1 {
			t.Errorf("Verify reports %+v, want one absent segment and no damage", report)
		}
		b.open(own)
		pass(time.Minute)
		b.catchUp(peer.checkpoint())
		b.expectFetched(24)
		b.expectFilesOf(peer)
		if n := b.damages.Load(); n > 0 {
			t.Errorf("damage was counted %d times, want the removed segment to count as none", n)
		}
	})
}

func TestAnInterruptedCatchUpHidesNoLostSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, peer := newBroker(t, 10), trimmed(t, 19, 1)
		own := b.checkpoint()
		b.interrupt(peer)
		testsupport.Must(t, os.Remove(b.file(peer.list.Segments[0].First, segmentSuffix)))
		var report Report
		report.Verify(b.data, 1, own.lists(), own.index, false)
		if len(report.Damaged) != 1 || report.Absent != 1 {
			t.Errorf("Verify reports %+v, want one absent segment and one damaged", report)
		}
		if got := slices.Collect(maps.Values(Dropped(b.config, own.lists(), own.index))); !slices.Equal(got, []int{1}) {
			t.Errorf("Dropped returns %v, want only the segment that retention has ended", got)
		}
		b.open(own)
		pass(time.Minute)
		if n := b.damages.Load(); n != 1 {
			t.Errorf("damage was counted %d times, want once for the lost segment", n)
		}
	})
}

// A recovery that is interrupted before its checkpoint must find the same segments dropped again.
func TestTheLastCopyKeepsItsTargetUntilItIsDropped(t *testing.T) {
	b := newBroker(t, 10)
	own := b.checkpoint()
	b.interrupt(trimmed(t, 19, 1))
	b.Close()
	alone, err := OpenAlone(b.config, own.lists(), own.index)
	testsupport.Must(t, err)
	defer alone.Close()
	if got := slices.Collect(maps.Values(Dropped(b.config, own.lists(), own.index))); !slices.Equal(got, []int{1}) {
		t.Errorf("after OpenAlone, Dropped returns %v, want one segment", got)
	}
	testsupport.Must(t, alone.DropTarget())
	if got := Dropped(b.config, own.lists(), own.index); got != nil {
		t.Errorf("after DropTarget, Dropped returns %v, want nothing", got)
	}
}

// A killed process leaves its files unsynced. The next one only reads them, or overwrites them.
func TestChunksFromBeforeARestartAreSyncedToo(t *testing.T) {
	finishes := map[string]func(b *broker){
		"a catch-up": func(b *broker) { b.catchUp(b.peer.checkpoint()) },
		"the log": func(b *broker) {
			b.add(2 * segmentSlots)
			testsupport.Must(b.t, b.Sync())
		},
	}
	for _, name := range slices.Sorted(maps.Keys(finishes)) {
		for seed := range uint64(10) {
			disk := memdisk.New(seed)
			b := onDisk(t, disk)
			b.interrupt(newBroker(t, 2*segmentSlots+1))
			b.kill(disk)
			b.open(state{})
			finishes[name](b)
			want := b.contents(disk)
			disk.LosePower()
			if got := b.contents(disk); !maps.EqualFunc(got, want, bytes.Equal) {
				t.Fatalf("%s, seed %d: after a loss of power, the files hold %x, want %x", name, seed, got, want)
			}
		}
	}
}

// A new leader may still have the entries for which the old one has sent a checkpoint.
func TestTheLogCanFinishAnInterruptedCatchUp(t *testing.T) {
	for _, restarts := range []bool{false, true} {
		b, peer := newBroker(t, 4), trimmed(t, 13, 2)
		own := b.checkpoint()
		b.interrupt(peer)
		if restarts {
			b.open(own)
		}
		b.add(9)
		b.trim()
		b.trim()
		b.expectFilesOf(peer)
		b.expectRun(chunks.Query{MaxBytes: 1}, 12)
	}
}

func TestALateCatchUpRemovesNothing(t *testing.T) {
	b := newBroker(t, 4)
	late := b.checkpoint()
	b.add(6)
	testsupport.Must(t, b.CatchUp(late.lists(), late.index))
	b.expectFilesOf(newBroker(t, 10))
	b.open(b.checkpoint())
	testsupport.Must(t, b.CatchUp(late.lists(), late.index))
	b.expectFilesOf(newBroker(t, 10))
}

// The last broker of a cluster goes on alone, so the lost brokers' chunks never become its own.
func TestOpenBeyondTheTargetDiscardsWhatWasFetched(t *testing.T) {
	b := newBroker(t, 4)
	own := b.checkpoint()
	b.interrupt(newBroker(t, 13))
	b.open(state{own.streams, math.MaxUint64})
	b.expectFilesOf(newBroker(t, 4))
	if _, err := os.Stat(b.dir.targetPath()); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("looking for the target gives %v, want it removed", err)
	}
}

func TestDroppedDefaultsToTheRealFiles(t *testing.T) {
	b := newBroker(t, 10)
	own := b.checkpoint()
	b.interrupt(trimmed(t, 19, 1))
	b.Close()
	config := b.config
	config.Files = nil
	if got := slices.Collect(maps.Values(Dropped(config, own.lists(), own.index))); !slices.Equal(got, []int{1}) {
		t.Errorf("Dropped returns %v, want one segment", got)
	}

}
