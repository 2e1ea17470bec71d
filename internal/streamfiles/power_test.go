package streamfiles

import (
	"bytes"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

// onDisk returns a broker without chunks, whose data directory is the root of a disk in memory.
func onDisk(t *testing.T, disk *memdisk.Disk) *broker {
	b := &broker{t: t, data: "/", disk: disk.Mount(), began: 100}
	b.open(state{})
	t.Cleanup(func() {
		if !errors.Is(b.failure, memdisk.ErrDetached) { // Close can't sync after a loss of power.
			testsupport.Must(t, b.failure)
		}
	})
	return b
}

// kill ends the process, which syncs nothing more. The next one must call open.
func (b *broker) kill(disk *memdisk.Disk) {
	b.disk.(*memdisk.Mount).Detach()
	b.Close()
	b.disk, b.failure = disk.Mount(), nil
}

// contents returns the bytes of the stream's files, by their paths.
func (b *broker) contents(disk *memdisk.Disk) map[string][]byte {
	all := make(map[string][]byte)
	for _, g := range b.list.Segments {
		for _, path := range []string{b.file(g.First, segmentSuffix), b.file(g.First, indexSuffix)} {
			content, err := files.ReadFile(disk.Mount(), path)
			testsupport.Must(b.t, err)
			all[path] = content
		}
	}
	return all
}

// A checkpoint and a repair may sync at the same time. The one that comes second finds no file left to sync, but
// must not return before the first has finished.
func TestSyncedChunksSurviveALossOfPower(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			disk := memdisk.New(seed)
			disk.SetSyncTime(func() time.Duration { return time.Millisecond })
			b := onDisk(t, disk)
			b.add(segmentSlots + 1)
			want := b.contents(disk)
			var first sync.WaitGroup
			defer first.Wait()
			first.Go(func() { _ = b.Sync() }) // OnFailure gets the error.
			synctest.Wait()
			testsupport.Must(t, b.Sync())
			b.add(1)
			disk.LosePower()
			for path, synced := range want {
				if got, err := files.ReadFile(disk.Mount(), path); !bytes.HasPrefix(got, synced) {
					t.Fatalf("seed %d: %s holds %x (%v), want it to begin with %x", seed, path, got, err, synced)
				}
			}
		})
	}
}

// A checkpoint calls Sync right after Apply, and covers the chunks that still wait for the writer.
func TestSyncCoversTheChunksThatAreNotWrittenYet(t *testing.T) {
	for name, earlier := range map[string]int{"a new stream": 0, "a synced segment": 1, "a new segment": segmentSlots} {
		for seed := range uint64(10) {
			synctest.Test(t, func(t *testing.T) {
				disk := memdisk.New(seed)
				b := onDisk(t, disk)
				b.add(earlier)
				testsupport.Must(t, b.Sync())

				var calls sync.WaitGroup
				mayWrite := make(chan struct{})
				disk.After(1, func() { <-mayWrite })
				calls.Go(func() { b.add(1) })
				synctest.Wait()
				calls.Go(func() { _ = b.Sync() }) // OnFailure gets the error.
				synctest.Wait()
				close(mayWrite)
				calls.Wait()

				want := b.contents(disk)
				disk.LosePower()
				for path, synced := range want {
					if got, err := files.ReadFile(disk.Mount(), path); !bytes.Equal(got, synced) {
						t.Fatalf("%s, seed %d: after Sync and a loss of power, %s holds %x (%v), want %x", name, seed, path, got, err, synced)
					}
				}
			})
		}
	}
}
