// Package memdisk is a disk in memory that fails as real ones do: its processes are killed, it loses power, it
// fills up, and its syncs take time, hang or fail.
//
// A Disk outlives processes, and each of them may run in a synctest bubble of its own. So a Disk has no channel
// and no timer, only a mutex, which nobody holds while it sleeps.
//
// # A loss of power
//
// A sync covers what was changed before the sync began. The sync of a file covers its bytes and its length, but
// not its name. The sync of a directory covers the names in it, but not its own name. Of everything else:
//
//   - Each sector of 512 bytes holds any of its versions since the last sync, whatever the other sectors hold.
//   - A file's length is the old one, the new one, or one in between. A truncation may be undone.
//   - Any creation, rename or removal may be undone, and then also the later changes of the same names.
//
// The disk has no links, permissions or timestamps. Holes take disk space, but zeros take no memory.
package memdisk

import (
	"errors"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

const (
	// blockBytes is the unit in which files take space.
	blockBytes = 4096
	// initialFree is the free space of a new disk, in bytes.
	initialFree = 1 << 40
	// hangPoll is how often a sync that hangs checks whether it may end.
	hangPoll = 20 * time.Millisecond
)

// ErrDetached is the error of every call of a mount that was detached, and of its files.
var ErrDetached = errors.New("memdisk: the process was killed")

// Counts says which faults have had an effect so far.
type Counts struct {
	TornFiles     int // files that have lost unsynced bytes
	UndoneNames   int // creations, renames and removals that were undone
	RefusedWrites int // operations that have failed with ENOSPC
	FailedSyncs   int
}

// Disk is a file system with its page cache. It is safe for concurrent use, also from several bubbles.
type Disk struct {
	// mu guards the other fields, and all mounts, open files and nodes.
	mu     sync.Mutex
	random *rand.Rand
	names  names
	mounts map[*Mount]bool // those that are attached
	free   int64           // bytes
	counts Counts

	written int64 // see Written

	syncTime      func() time.Duration
	rate, paidFor int64 // see SetRate; the value of "written" when the latest sync began
	hangs         int   // the calls of Hang that are not mended yet
	failsSync     bool
	steps         uint64 // counts the operations that change or sync something
	due           uint64 // the step before which onDue is called
	onDue         func()
}

// New returns an empty disk with 1 TiB of free space. The seed decides what a loss of power tears.
func New(seed uint64) *Disk {
	return &Disk{random: rand.New(rand.NewPCG(seed, 0)), names: newNames(), mounts: make(map[*Mount]bool), free: initialFree}
}

// Mount returns the file system of a new process.
func (d *Disk) Mount() *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	m := &Mount{disk: d, opened: make(map[*file]bool)}
	d.mounts[m] = true
	return m
}

// LosePower detaches all mounts, and tears what is not synced. All that is left is durable.
func (d *Disk) LosePower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for m := range d.mounts {
		m.detach()
	}
	d.names.top.node().walk(func(n *node) {
		n.removed = true
		d.account(n)
	})
	d.counts.UndoneNames += d.names.tear(chooseShare(d.random))
	d.names.top.node().walk(func(n *node) {
		n.removed = false
		d.tear(n)
	})
}

// tear loses some of a file's unsynced edits. REQUIRES: mu held.
func (d *Disk) tear(n *node) {
	if n.content.tear(d.random) {
		d.counts.TornFiles++
	}
	d.account(n)
}

// Written returns the number of bytes in all writes so far. It leaves out the writes of nothing but zeros: a log
// prepares its files with those, in large steps that would blur a short count.
func (d *Disk) Written() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.written
}

// WriteBack makes everything durable, as a kernel does after a while. That frees the former sectors and the removed
// files that the disk keeps for LosePower.
func (d *Disk) WriteBack() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.names.unsynced = nil
	d.names.top.node().walk(func(n *node) { n.content.unsynced = nil })
}

// SetSyncTime makes each sync sleep for the time that the function returns, in the bubble of the sync's caller.
// The disk calls the function under its mutex. Nil makes syncs immediate, as they are on a new disk.
func (d *Disk) SetSyncTime(duration func() time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.syncTime = duration
}

// SetRate makes each sync also sleep for the bytes that were written since the previous one, at a number of bytes per
// second. 0 means no such sleep.
func (d *Disk) SetRate(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rate, d.paidFor = bytes, d.written
}

// Hang keeps all syncs from ending until the caller calls mend, once, or their process is killed. Reads and writes go
// on in the page cache. Hangs may overlap.
func (d *Disk) Hang() (mend func()) {
	add := func(n int) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.hangs += n
	}
	add(1)
	return func() { add(-1) }
}

// SetFree sets the free space in bytes, as another program does that fills or frees the disk. A write that needs
// more writes what fits, and fails with ENOSPC. Overwriting needs no space, and removing a file frees some.
func (d *Disk) SetFree(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free = bytes
}

// FailNextSync makes the next sync of a file or a directory fail with EIO. The file is then torn at once, because
// Linux drops the pages that it could not write. So a second sync succeeds, but saves nothing.
func (d *Disk) FailNextSync() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failsSync = true
}

// After calls f once, just before the n-th next operation that changes or syncs something; n begins at 1. The
// operation's goroutine calls f without the disk's mutex, so f may call LosePower or Detach, but must not use the
// channels or timers of another bubble. After replaces a function that is not due yet, and nil only cancels it.
func (d *Disk) After(n int, f func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.due = d.steps + uint64(n)
	d.onDue = f
}

// Counts returns what the faults have done since New.
func (d *Disk) Counts() Counts {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.counts
}

func roundUp(bytes int64) int64 { return (bytes + blockBytes - 1) / blockBytes * blockBytes }

// account takes or frees space, so that a file occupies what it needs now. REQUIRES: mu held.
func (d *Disk) account(n *node) {
	needs := roundUp(n.content.size)
	if n.removed && len(n.opened) == 0 {
		needs = 0
	}
	d.free -= needs - n.occupies
	n.occupies = needs
}

// fit returns the size, or the largest one that a file can have and ENOSPC. REQUIRES: mu held.
func (d *Disk) fit(n *node, size int64) (int64, error) {
	if largest := n.occupies + max(d.free, 0)/blockBytes*blockBytes; size > largest {
		d.counts.RefusedWrites++
		return largest, syscall.ENOSPC
	}
	return size, nil
}

// unlinked notes that a node has lost its name. The node may be nil. REQUIRES: mu held.
func (d *Disk) unlinked(n *node) {
	if n != nil {
		n.removed = true
		d.account(n)
	}
}
