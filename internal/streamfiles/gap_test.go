package streamfiles

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// setOthers names the group's other replicas. A fetch asks only the first one.
func (b *broker) setOthers(others ...*broker) {
	b.fetching.Lock()
	defer b.fetching.Unlock()
	b.peer, b.others = others[0], others
}

func (b *broker) probe(_ context.Context, _ entry.GroupID, p chunks.Probe) (found []chunks.Finding, silence error) {
	b.fetching.Lock()
	defer b.fetching.Unlock()
	if b.others == nil {
		return nil, ErrNoProbes
	}
	for _, other := range b.others {
		if other == nil {
			silence = errors.New("a broker is down")
		} else if finding, err := other.Probe(p); err != nil {
			silence = err
		} else {
			found = append(found, finding)
		}
	}
	return found, silence
}

// flipped returns a broker with 9 chunks, and a wrong byte in the messages of those with the given offsets.
func flipped(t *testing.T, offsets ...uint64) *broker {
	b := newBroker(t, 9)
	for _, offset := range offsets {
		b.flip(b.file(offset/6*6, segmentSuffix), int(offset%6/2)*chunkBytes+chunks.HeaderSize+4)
	}
	return b
}

// expectGap checks that a broker serves all offsets but first…next-1, whether a read names an offset or a time.
func (b *broker) expectGap(first, next uint64) {
	b.t.Helper()
	if got, want := b.Missing(), []Missing{{stream, first, next}}; !slices.Equal(got, want) {
		b.t.Fatalf("got the gaps %v, want %v", got, want)
	}
	for offset := uint64(0); offset < b.list.Next; offset += 2 {
		byTime := chunks.Query{Queue: stream, Time: b.began + 5*int64(offset), MaxBytes: 1}
		if offset < first || offset >= next {
			b.expectRun(chunks.Query{Offset: offset, MaxBytes: 1}, offset)
			if offset != next { // A search by this time may meet the gap.
				b.expectRun(byTime, offset)
			}
			continue
		}
		damage := b.damageAt(offset)
		if _, known := b.GapOf(damage); !known || damage.NextOffset() <= offset || damage.NextOffset() > next {
			b.t.Fatalf("got %v and the next offset %d at offset %d, want a gap that ends by %d", damage, damage.NextOffset(), offset, next)
		}
		if _, err := b.Read(byTime, nil); err == nil {
			b.t.Fatalf("a search for the time of offset %d passes the gap in silence", offset)
		}
	}
}

func TestACatchUpCopiesAllButTheGap(t *testing.T) {
	for name, c := range map[string]struct {
		damage      func(*broker) error
		first, next uint64
	}{
		"a message": {func(b *broker) error { b.flip(b.file(6, segmentSuffix), chunkBytes+chunks.HeaderSize); return nil }, 8, 10},
		"a header":  {func(b *broker) error { b.flip(b.file(6, segmentSuffix), 9); return nil }, 6, 8},
		"an end": {func(b *broker) error {
			b.dropParity(b.file(6, segmentSuffix))
			return os.Truncate(b.file(6, segmentSuffix), chunkBytes+9)
		}, 8, 12},
		"a segment": {func(b *broker) error { return os.Remove(b.file(6, segmentSuffix)) }, 6, 12},
		"both files": {func(b *broker) error {
			return errors.Join(os.Remove(b.file(0, segmentSuffix)), os.Remove(b.file(0, indexSuffix)))
		}, 0, 6},
	} {
		t.Run(name, func(t *testing.T) {
			b, first, second := newBroker(t, 0), newBroker(t, 8), newBroker(t, 8)
			testsupport.Must(t, errors.Join(c.damage(first), c.damage(second)))
			b.setOthers(first, second)
			b.catchUp(first.checkpoint())
			b.add(2)
			b.expectGap(c.first, c.next)

			heir := newBroker(t, 0) // It learns the gap from a replica that never had the chunks.
			heir.setOthers(b)
			heir.catchUp(b.checkpoint())
			heir.expectGap(c.first, c.next)
			var report Report
			report.Verify(heir.data, 1, heir.checkpoint().lists(), heir.index, true)
			if len(report.Damaged) != 1 || report.Absent > 0 {
				t.Errorf("got %+v from Verify, want one damaged file", report)
			}
		})
	}
}

func TestAGapHasOnlyTheChunksThatAllCopiesLack(t *testing.T) {
	b, lost, other := newBroker(t, 0), flipped(t), flipped(t, 8, 14)
	testsupport.Must(t, os.Remove(lost.file(6, segmentSuffix)))
	b.setOthers(lost, other)
	b.catchUp(lost.checkpoint())
	b.expectGap(8, 10)
}

func TestACatchUpAcceptsNoGapWhileACopyMayHaveTheChunk(t *testing.T) {
	unreadable, unindexed := flipped(t), flipped(t)
	path := unreadable.file(6, segmentSuffix)
	testsupport.Must(t, errors.Join(os.Remove(path), os.Mkdir(path, 0o700), os.Remove(unindexed.file(6, indexSuffix))))
	unindexed.flip(unindexed.file(6, segmentSuffix), 9)
	recreated := newBroker(t, 0)
	recreated.began++
	recreated.add(9)
	for name, other := range map[string]*broker{
		"it is down": nil, "it lags": newBroker(t, 3), "its read fails": unreadable, "it can't find its chunks": unindexed,
		"it has another stream": recreated,
	} {
		t.Run(name, func(t *testing.T) {
			b, lost := newBroker(t, 0), flipped(t)
			testsupport.Must(t, os.Remove(lost.file(6, segmentSuffix)))
			b.setOthers(lost, other)
			if b.CatchUp(lost.checkpoint().lists(), lost.index) == nil {
				t.Fatal("BROKEN PROMISE: the catch-up has accepted a gap, so the only good chunks can be deleted")
			}
		})
	}
}

func TestTwoCopiesThatCatchUpAnswerEachOther(t *testing.T) {
	first, second, source := newBroker(t, 0), newBroker(t, 0), flipped(t, 8)
	first.setOthers(source, second)
	second.setOthers(source, first)
	first.failToCatchUp(source.checkpoint())
	second.catchUp(source.checkpoint())
	first.catchUp(source.checkpoint())
	first.expectGap(8, 10)
}

func TestAGapReplacesNoGoodChunk(t *testing.T) {
	b, source := newBroker(t, 5), flipped(t, 8, 10)
	b.setOthers(source)
	b.catchUp(source.checkpoint())
	b.expectGap(10, 12)
	source.setOthers(b)
	testsupport.ExpectError(t, "Repair", source.Repair(t.Context(), source.damageAt(8)), errGap)
	source.expectGap(10, 12)
}

func TestARepairGoesOnBehindAGap(t *testing.T) {
	b := flipped(t, 6, 10)
	b.setOthers(flipped(t, 6), nil)
	testsupport.ExpectError(t, "Repair", b.Repair(t.Context(), b.damageAt(6)), errGap)
	b.expectGap(6, 8)
}

func TestAGapOutlastsAPowerCutAndIsRepairedSoonAfterAChunkAppears(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := memdisk.New(1)
		b, source := onDisk(t, disk), flipped(t, 8)
		b.setOthers(source)
		b.catchUp(source.checkpoint())
		b.Close()
		disk.LosePower()
		b.disk = disk.Mount()
		b.open(source.checkpoint())
		pass(repairDelay)
		b.expectGap(8, 10)
		pass(10 * time.Hour) // The pauses between two repairs are now hours long.
		b.setOthers(source, flipped(t))
		pass(repairRetry)
		b.expectRun(chunks.Query{Offset: 8, MaxBytes: 1000}, 8, 10)
		if gaps := b.Missing(); len(gaps) > 0 || b.dir.hasGapFile(segmentKey{stream, 6}) {
			t.Errorf("got the gaps %v or a marked segment, want neither after the repair", gaps)
		}
	})
}

func TestRetentionDuringARepairIsNoGap(t *testing.T) {
	b := flipped(t, 0)
	var logged strings.Builder
	b.config.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	b.dir.logger = b.config.Logger
	b.config.Probe = func(context.Context, entry.GroupID, chunks.Probe) ([]chunks.Finding, error) {
		b.trim()
		return nil, nil
	}
	if err := b.Repair(t.Context(), b.damageAt(0)); err != nil || logged.Len() > 0 {
		t.Errorf("got %v and the log %q, want neither", err, logged.String())
	}
}

func TestAGapEndsWithItsSegment(t *testing.T) {
	b, source := newBroker(t, 0), flipped(t, 2)
	b.setOthers(source)
	b.catchUp(source.checkpoint())
	b.trim()
	b.expectFilesOf(trimmed(t, 9, 1))
	if len(b.gapsOf(segmentKey{stream, 0})) > 0 {
		t.Error("the copy still knows the gap of a removed segment")
	}
}
