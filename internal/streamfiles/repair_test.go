package streamfiles

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// dropParity removes the parity that belongs to a file, so that only a peer can repair it.
func (b *broker) dropParity(path string) {
	b.parities.forget(path)
	b.remove(strings.TrimSuffix(path, segmentSuffix) + paritySuffix)
}

// flip changes a byte of a file that has no parity.
func (b *broker) flip(path string, position int) {
	b.dropParity(path)
	content, err := os.ReadFile(path)
	testsupport.Must(b.t, err)
	content[position] ^= 17
	testsupport.Must(b.t, os.WriteFile(path, content, 0o600))
}

func (b *broker) damageAt(offset uint64) *Damage {
	b.t.Helper()
	_, err := b.Read(chunks.Query{Queue: stream, Offset: offset, MaxBytes: 1000}, nil)
	damage, found := errors.AsType[*Damage](err)
	if !found {
		b.t.Fatalf("got %v at offset %d, want damage", err, offset)
	}
	return damage
}

// expectFetched checks the offsets that were fetched since the last call.
func (b *broker) expectFetched(want ...uint64) {
	b.t.Helper()
	b.fetching.Lock()
	defer b.fetching.Unlock()
	if !slices.Equal(b.fetched, want) {
		b.t.Fatalf("the offsets %v were fetched, want %v", b.fetched, want)
	}
	b.fetched = nil
}

// pass advances the virtual time.
func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestADamagedChunkIsNotServedAndIsRepaired(t *testing.T) {
	b, peer := newBroker(t, 7), newBroker(t, 7)
	b.flip(b.file(6, segmentSuffix), chunkBytes+chunks.HeaderSize+4)
	b.expectRun(chunks.Query{Offset: 6, MaxBytes: 1000}, 6)
	b.expectRun(chunks.Query{Offset: 10, MaxBytes: 1000}, 10)
	damage := b.damageAt(8)
	if damage.File != b.file(6, segmentSuffix) || damage.Position != chunkBytes || b.Repair(t.Context(), damage) == nil {
		t.Fatalf("got %v, want the segment's second chunk, and no repair without a peer", damage)
	}
	b.setPeer(peer)
	testsupport.Must(t, b.Repair(t.Context(), damage))
	b.expectFetched(8, 8)
	b.expectFilesOf(peer)
}

func TestAGoodChunkInAWrongPlaceIsDamage(t *testing.T) {
	b := newBroker(t, 9)
	for _, first := range []uint64{0, 12} {
		content, err := os.ReadFile(b.file(first, segmentSuffix))
		testsupport.Must(t, errors.Join(err, os.WriteFile(b.file(6, segmentSuffix), content, 0o600)))
		b.damageAt(6)
		b.damageAt(9)
	}
}

func TestAnIndexIsRebuiltWithoutAPeer(t *testing.T) {
	b := newBroker(t, 3)
	b.flip(b.file(0, indexSuffix), recordSize+19)
	testsupport.Must(t, b.Repair(t.Context(), b.damageAt(2)))
	b.expectFilesOf(newBroker(t, 3))
}

func TestLostFilesAreRepairedOnceAPeerAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, peer := newBroker(t, 7), newBroker(t, 7)
		testsupport.Must(t, errors.Join(os.Remove(b.file(0, segmentSuffix)), os.Remove(b.file(6, segmentSuffix)), os.Truncate(b.file(12, indexSuffix), 3)))
		b.open(b.checkpoint())
		b.trim() // The replay of the log removes a segment.
		peer.trim()
		pass(repairDelay)
		b.expectFetched(6)
		b.setPeer(peer)
		pass(repairRetry)
		b.expectFilesOf(peer)
		pass(10 * repairRetry)
		b.expectFetched(6)
	})
}

// Each attempt reads the segment up to its damage, which may be 3 GB.
func TestAHopelessRepairIsTriedEverMoreRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, 1)
		b.flip(b.file(0, segmentSuffix), 9)
		b.RepairSoon(b.damageAt(0))
		pass(time.Hour)
		if len(b.fetched) > 10 {
			t.Errorf("got %d attempts in an hour, want at most 10", len(b.fetched))
		}
		b.setPeer(newBroker(t, 1))
		b.RepairSoon(b.damageAt(0))
		pass(repairRetry)
		b.expectFilesOf(b.peer)
	})
}

func TestDamageThatNobodyReadsIsRepairedWithinAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBroker(t, 7)
		b.setPeer(newBroker(t, 7))
		for range 2 { // The check begins with a new stream, and also after a restart.
			b.flip(b.file(0, segmentSuffix), 9)
			b.flip(b.file(6, indexSuffix), 9)
			b.flip(b.file(12, segmentSuffix), 9)
			pass(7*24*time.Hour + time.Minute)
			b.expectFilesOf(b.peer)
			b.open(b.checkpoint())
		}
	})
}

func TestARepairRestoresEachByte(t *testing.T) {
	for _, isSynced := range []bool{false, true} {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		b.add(segmentSlots)
		if isSynced {
			b.open(b.checkpoint())
		}
		for at := range segmentSlots * chunkBytes {
			testsupport.Must(t, disk.Damage(b.file(0, segmentSuffix), func(content []byte) []byte {
				content[at] ^= byte(at + 1)
				return content
			}))
			testsupport.Must(t, b.Repair(t.Context(), b.damageAt(uint64(at/chunkBytes*2))))
			b.expectRun(chunks.Query{MaxBytes: 1000}, 0, 2, 4)
		}
	}
}
