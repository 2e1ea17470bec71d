package streamfiles

import (
	"bytes"
	"errors"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// randomBytes is the size of a message of which three take more than two stripes.
const randomBytes = 200_000

// addRandom adds chunks with one message of random bytes each, all to the first segment.
func (b *broker) addRandom(n int, seed byte) {
	for range n {
		body := make([]byte, randomBytes)
		_, _ = rand.NewChaCha8([32]byte{seed, byte(b.list.Next)}).Read(body)
		var open chunks.Builder
		open.AddMessage(func(dst []byte) ([]byte, chunks.Value) { return append(dst, body...), nil }, 16)
		c := open.Seal(b.list.Next, b.began)
		g := chunks.Segment{Oldest: b.began, Newest: b.began, Next: c.Next(), Chunks: c.Next(), Bytes: c.Next() * uint64(len(c))}
		b.list.Put(g)
		b.apply(chunks.Change{Queue: stream, Chunk: c, Segment: g})
	}
}

// zero clears 4 KiB of the first segment, or its rest.
func (b *broker) zero(disk *memdisk.Disk, at int) {
	testsupport.Must(b.t, disk.Damage(b.file(0, segmentSuffix), func(content []byte) []byte {
		clear(content[at:min(at+4096, len(content))])
		return content
	}))
}

// expectRestored zeroes a run of the first segment at each position in turn, and expects a repair without a peer.
func (b *broker) expectRestored(disk *memdisk.Disk, positions ...int) {
	b.t.Helper()
	path := b.file(0, segmentSuffix)
	want := b.contents(disk)[path]
	for _, at := range positions {
		b.zero(disk, at)
		testsupport.Must(b.t, b.Complete(b.t.Context()))
		if !bytes.Equal(b.contents(disk)[path], want) {
			b.t.Fatalf("the zeros at byte %d have stayed, want them repaired", at)
		}
	}
}

func TestAZeroedRunCostsNoChunk(t *testing.T) {
	for name, write := range map[string]func(*broker, *memdisk.Disk){
		"before a sync": func(b *broker, _ *memdisk.Disk) { b.addRandom(3, 1) },
		"with a restart after each chunk": func(b *broker, _ *memdisk.Disk) {
			for range 3 {
				b.addRandom(1, 1)
				b.open(b.checkpoint())
			}
		},
		"with other chunks after the checkpoint": func(b *broker, _ *memdisk.Disk) {
			b.addRandom(1, 1)
			checkpoint := b.checkpoint()
			b.addRandom(2, 2)
			b.open(checkpoint)
			b.addRandom(2, 3)
		},
		"after a catch-up": func(b *broker, _ *memdisk.Disk) {
			peer := onDisk(b.t, memdisk.New(2))
			peer.addRandom(2, 1)
			b.setPeer(peer)
			b.catchUp(peer.checkpoint())
			b.setPeer(nil)
			b.addRandom(1, 1)
		},
		"in an older release's segment that has grown": func(b *broker, _ *memdisk.Disk) {
			b.addRandom(1, 1)
			b.dropParity(b.file(0, segmentSuffix))
			b.addRandom(2, 1)
		},
		"in an older release's segment that was checked": func(b *broker, _ *memdisk.Disk) {
			b.addRandom(3, 1)
			b.dropParity(b.file(0, segmentSuffix))
			testsupport.Must(b.t, b.Complete(b.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			disk := memdisk.New(1)
			b := onDisk(t, disk)
			write(b, disk)
			b.expectRestored(disk, 0, randomBytes-1000, baddisk.StripeBytes-1000, 3*randomBytes)
		})
	}
}

func TestALongSegmentsParityDoesNotWaitInMemory(t *testing.T) {
	disk := memdisk.New(1)
	b := onDisk(t, disk)
	const n = parityLagBytes/randomBytes + 2
	b.addRandom(n, 1)
	saved, err := files.ReadFile(disk.Mount(), b.file(0, paritySuffix))
	if want := (parityLagBytes/baddisk.StripeBytes + 1) * baddisk.GuardBytes; len(saved) != want {
		t.Fatalf("got %d bytes of parity (error: %v) before a sync, want %d", len(saved), err, want)
	}
	b.expectRestored(disk, parityLagBytes+5000)
}

func TestTheParityDoesNotTakeOnEarlierDamage(t *testing.T) {
	for _, afterCheckpoint := range []int{0, 1} {
		disk := memdisk.New(1)
		b := onDisk(t, disk)
		b.addRandom(1, 1)
		checkpoint := b.checkpoint()
		b.addRandom(afterCheckpoint, 1)
		b.Close()
		b.zero(disk, 5000)
		b.open(checkpoint)
		b.addRandom(1, 1)
		testsupport.Must(t, b.Repair(t.Context(), b.damageAt(0)))
		b.expectRun(chunks.Query{MaxBytes: 1 << 20}, 0, 1)
	}
}

// The asker would record a gap, and the group might then drop this replica.
func TestAProbeGetsAChunkThatTheParityRestores(t *testing.T) {
	disk := memdisk.New(1)
	b := onDisk(t, disk)
	b.add(segmentSlots)
	want := b.contents(disk)[b.file(0, segmentSuffix)]
	b.zero(disk, 0)
	if found, err := b.Probe(chunks.Probe{Queue: stream, Oldest: b.began}); !bytes.Equal(found.Data, want) {
		t.Errorf("got %+v and %v, want the segment's chunks", found, err)
	}
}

func TestTheParityEndsWithItsSegment(t *testing.T) {
	for name, remove := range map[string]func(*broker){
		"retention":    (*broker).trim,
		"a deletion":   func(b *broker) { b.apply(chunks.Change{Queue: stream}) },
		"a checkpoint": func(b *broker) { b.Reset(Streams{stream: {}}, b.index) },
	} {
		b := onDisk(t, memdisk.New(1))
		b.add(1)
		testsupport.Must(t, b.Sync())
		b.add(1)
		remove(b)
		testsupport.Must(t, errors.Join(b.Flush(), b.disk.MkdirAll(filepath.Dir(b.file(0, "")), 0o700), b.Sync()))
		_, err := b.disk.Stat(b.file(0, paritySuffix))
		testsupport.ExpectError(t, "the parity file after "+name, err, fs.ErrNotExist)
	}
}
