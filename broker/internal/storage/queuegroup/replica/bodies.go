package replica

import (
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// Bodies keeps a group's entries, which hold the bodies of its messages.
type Bodies interface {
	// Recent returns an applied entry's payload if it is in memory. Safe from any goroutine.
	Recent(index uint64) ([]byte, bool)
	// Read returns an entry's payload, appended to dst[:0]. It may read the disk. Safe from any
	// goroutine.
	Read(index uint64, dst []byte) ([]byte, error)
	// ReadPart is like Read, but returns only one message's bytes. It also returns the buffer, which may have grown,
	// for the next call: see log.Log.ReadPart.
	ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error)
	// Release drops entries that are no longer live: all their messages have left their queues.
	Release(indexes []uint64)
	// Retain releases every entry that is not live. It is called after a restart, and after a
	// checkpoint has replaced the log.
	Retain(live func(index uint64) bool)
}

// LogBodies are the bodies of a durable group: a ring buffer with its recent entries in memory, and the log on disk.
type LogBodies struct {
	Log   *log.Log
	Group entry.GroupID
	Ring  *replicate.Ring
}

// Recent implements Bodies.
func (b LogBodies) Recent(index uint64) ([]byte, bool) { return b.Ring.Get(index) }

func (b LogBodies) Read(index uint64, dst []byte) ([]byte, error) {
	return b.Log.Read(b.Group, index, dst)
}

func (b LogBodies) ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	return b.Log.ReadPart(b.Group, ref, buffer)
}

func (b LogBodies) Release(indexes []uint64) { b.Log.Release(b.Group, indexes...) }

func (b LogBodies) Retain(live func(uint64) bool) { b.Log.ReleaseExcept(b.Group, live) }

// MemoryBodies are the bodies of an in-memory group. Recent finds every entry that still exists, so Read and
// ReadPart always fail.
type MemoryBodies struct{ Log *raftgroup.MemoryLog }

// Recent implements Bodies.
func (b MemoryBodies) Recent(index uint64) ([]byte, bool) { return b.Log.Payload(index) }

func (b MemoryBodies) Read(index uint64, _ []byte) ([]byte, error) {
	return nil, fmt.Errorf("in-memory entry %d: %w", index, log.ErrNotFound)
}

func (b MemoryBodies) ReadPart(ref entry.Ref, buffer []byte) (part, grown []byte, err error) {
	_, err = b.Read(ref.Index, nil)
	return nil, buffer, err
}

func (b MemoryBodies) Release(indexes []uint64) { b.Log.Release(indexes) }

// Retain does nothing, because an in-memory group never restores its state after a restart or from a checkpoint.
func (b MemoryBodies) Retain(func(uint64) bool) {}
