package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

const (
	memoryDir  = "/data/log"
	bubbleBody = 300
	// keepEvery is the distance between the entries that stay live, so that compaction must copy them.
	keepEvery = 10
)

// promised is what the log has reported as durable for one group. Only the group's goroutine uses it.
type promised struct {
	id          entry.GroupID
	random      *rand.Rand
	term        uint64 // rises with each Forget, so that forgotten entries differ from later ones
	floor, last uint64
	forgetting  bool // a Forget has begun, and may or may not have taken effect
}

func isKept(index uint64) bool { return index%keepEvery == 0 }

func stateAt(at entry.Position) string { return fmt.Sprint("the state at ", at) }

func (p *promised) forgotten() { *p = promised{id: p.id, random: p.random, term: p.term + 1} }

// work uses the log until an operation fails, or for a while.
func (p *promised) work(l *Log) (err error) {
	for step := 0; step < 40 && err == nil; step++ {
		switch n := p.random.IntN(40); {
		case n == 0:
			err = p.forget(l)
		case n < 8 && p.last > p.floor:
			err = p.checkpoint(l)
		default:
			err = p.append(l)
		}
	}
	return err
}

// append appends some early entries, and then one whose report makes them all durable.
func (p *promised) append(l *Log) error {
	list := entries(p.id, p.term, p.last+1, 1+p.random.IntN(3), bubbleBody)
	for k := range list {
		if err := await(l, Append{Group: p.id, Entries: list[k : k+1], Early: k < len(list)-1}); err != nil {
			return err
		}
	}
	p.last += uint64(len(list))
	return nil
}

func (p *promised) checkpoint(l *Log) error {
	for i := p.floor + 1; i <= p.last; i++ {
		if !isKept(i) {
			l.Release(p.id, i)
		}
	}
	at := entry.Position{Term: p.term, Index: p.last}
	err := l.Checkpoint(p.id, at, func(w io.Writer) error {
		_, err := io.WriteString(w, stateAt(at))
		return err
	})
	if err == nil {
		p.floor = p.last
	}
	return err
}

func (p *promised) forget(l *Log) error {
	p.forgetting = true
	err := l.Forget(p.id)
	if err == nil {
		p.forgotten()
	}
	return err
}

// check compares a recovered log with the promises. The log may have more, which it then promises too.
func (p *promised) check(t *testing.T, l *Log) {
	t.Helper()
	_, last, known := l.Bounds(p.id)
	if p.forgetting && !known {
		p.forgotten()
	}
	p.forgetting = false
	floor := l.Floor(p.id)
	if last.Index < p.last || floor.Index < p.floor {
		t.Fatalf("group %d has the floor %d and ends at %d, want at least %d and %d", p.id, floor.Index, last.Index, p.floor, p.last)
	}
	p.floor = floor.Index
	p.last = last.Index
	if p.floor > 0 {
		wantCheckpoint(t, l, p.id, p.term, p.floor, stateAt(floor))
	}
	for i := uint64(1); i <= p.last; i++ {
		if i > p.floor || isKept(i) {
			wantEntry(t, l, p.id, p.term, i, bubbleBody)
		}
	}
	l.ReleaseExcept(p.id, isKept)
}

// wantOnlyFaults accepts nil, and the errors that the test makes the disk return.
func wantOnlyFaults(t *testing.T, err error) {
	t.Helper()
	if err != nil && !errors.Is(err, memdisk.ErrDetached) && !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EIO) {
		t.Errorf("got the error %v, want only those of the disk", err)
	}
}

// readKept reads the entries that compaction moves, until the channel is closed.
func readKept(t *testing.T, l *Log, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-time.After(20 * time.Millisecond):
		}
		for _, id := range l.Groups() {
			l.LiveEntries(id, 0, l.Floor(id).Index, func(i uint64) bool {
				e, err := l.ReadEntry(id, i, nil)
				if err == nil && !bytes.Equal(e.Payload, body(id, e.Term, i, bubbleBody)) {
					t.Errorf("group %d: entry %d differs from the bytes that were appended", id, i)
				}
				switch {
				case errors.Is(err, ErrNotFound): // The group may be forgotten meanwhile.
				case errors.Is(err, ErrDamaged):
					// A failed sync drops the copies that compaction has just written. It stops the log too.
					<-time.After(time.Second)
					if !errors.Is(l.Err(), syscall.EIO) {
						t.Errorf("%v, although no sync of the log has failed", err)
					}
				default:
					wantOnlyFaults(t, err)
				}
				return true
			})
		}
	}
}

// runProcess recovers the log, checks it, and uses it from several goroutines. A fault may hit the
// recovery, and another one the use.
func runProcess(t *testing.T, d *memdisk.Disk, random *rand.Rand, groups []*promised) Stats {
	mount := d.Mount()
	defer mount.Detach()
	faults := []func(){d.LosePower, mount.Detach, d.FailNextSync, func() { d.SetFree(0) }}
	d.After(1+random.IntN(60), faults[random.IntN(len(faults))])
	l, err := Open(memoryDir, Options{Files: mount, SegmentBytes: small, SlackBytes: 2 * small})
	if err != nil {
		wantOnlyFaults(t, err)
		return Stats{}
	}
	defer func() {
		var closers sync.WaitGroup
		for range 2 {
			closers.Go(func() { wantOnlyFaults(t, l.Close()) })
		}
		closers.Wait()
	}()
	synctest.Wait() // The compactor may be running the fault.
	d.After(0, nil)
	if _, err := mount.Stat(memoryDir); err != nil {
		return Stats{}
	}
	for _, p := range groups {
		p.check(t, l)
	}
	d.After(1+random.IntN(500), faults[random.IntN(len(faults))])
	var writers, reader sync.WaitGroup
	done := make(chan struct{})
	reader.Go(func() { readKept(t, l, done) })
	for _, p := range groups {
		writers.Go(func() { wantOnlyFaults(t, p.work(l)) })
	}
	writers.Go(func() { l.KeepReserve(2 * small) })
	writers.Wait()
	close(done)
	reader.Wait()
	return l.Stats()
}

// Syncs take time here. So this test hangs if a goroutine waits for a sync.Mutex whose holder waits for the disk.
func TestTheLogKeepsItsPromisesOnADiskInMemory(t *testing.T) {
	var rewritten uint64
	var counts memdisk.Counts
	for seed := range uint64(8) {
		synctest.Test(t, func(t *testing.T) {
			random := newRandom(t, seed)
			d := memdisk.New(seed)
			times := rand.New(rand.NewPCG(seed, 2))
			d.SetSyncTime(func() time.Duration { return time.Duration(1+times.IntN(3000)) * time.Microsecond })
			var groups []*promised
			for id := range entry.GroupID(3) {
				groups = append(groups, &promised{id: id, random: rand.New(rand.NewPCG(seed, 3+uint64(id))), term: 1})
			}
			for range 12 {
				rewritten += runProcess(t, d, random, groups).RewrittenBytes
				if random.IntN(2) == 0 {
					d.LosePower()
				}
				d.SetFree(1 << 30)
			}
			c := d.Counts()
			counts.TornFiles += c.TornFiles
			counts.UndoneNames += c.UndoneNames
			counts.RefusedWrites += c.RefusedWrites
			counts.FailedSyncs += c.FailedSyncs
		})
	}
	if rewritten == 0 || min(counts.TornFiles, counts.UndoneNames, counts.RefusedWrites, counts.FailedSyncs) == 0 {
		t.Errorf("compaction copied %d bytes, and the faults were %+v; want some of each", rewritten, counts)
	}
}

// refusingRoot is a file system whose root the process may not open.
type refusingRoot struct{ files.System }

func (s refusingRoot) SyncDirectory(dir string) error {
	if dir == filepath.Dir(dir) {
		return fs.ErrPermission
	}
	return s.System.SyncDirectory(dir)
}

func TestANewLogsDirectorySurvivesAPowerFailure(t *testing.T) {
	for seed := range uint64(20) {
		d := memdisk.New(seed)
		mount := d.Mount()
		if err := errors.Join(mount.MkdirAll("/old", dirPerms), mount.SyncDirectory("/")); err != nil {
			t.Fatal(err)
		}
		const dir = "/old/new/data/log"
		l, err := open(dir, Options{SegmentBytes: small}, refusingRoot{mount})
		if err != nil {
			t.Fatal(err)
		}
		fill(t, l, 1, 1, 1, 1, 30)
		mustClose(t, l)
		d.LosePower()
		l, err = open(dir, Options{SegmentBytes: small}, d.Mount())
		if err != nil {
			t.Fatal(err)
		}
		wantEntry(t, l, 1, 1, 1, 30)
		mustClose(t, l)
	}
}
