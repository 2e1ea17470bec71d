// Package capture takes consistent snapshots of a group's messages, for backups.
//
// Consumers keep removing messages while a backup reads them, and the log would then drop their bodies. So an open
// snapshot, called a capture, holds the log entries with those bodies until its reader has passed them.
//
// A backup calls Set.Open, then Capture.Complete, then reads, and closes the capture. The groups take their snapshots
// at different moments, so a message that passes from one group to another could be in neither snapshot. Between Open
// and Complete, a capture therefore "follows" its group: it also takes in the new messages, called latecomers.
//
// A relocation copies a queue's messages to the new group, and then removes them from the old one. A backup captures
// the old group first, so that each message in transit is in at least one capture, and the older messages come first.
// If two groups exchange queues, neither group can go first. The backup then captures each in two parts
// (groupmsg.BacklogPart): first the queues that are leaving it, and then the rest.
package capture

import (
	"context"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// ErrCapturing is returned while another capture of the same part of the group is open.
var ErrCapturing = errors.New("broker: another backup is under way")

// Set owns a group's open captures, and the log entries that they hold.
type Set struct {
	replica *replica.Replica
	// A hold is the set of entries that one capture keeps. A backup may have a capture of each groupmsg.BacklogPart
	// open at once, so there are two.
	leaving, rest hold
	// followers holds the captures that still take in new messages. The group's loop owns this field.
	followers []*Capture
}

// NewSet returns a set without captures.
func NewSet(r *replica.Replica) *Set { return &Set{replica: r} }

// Releasable takes the indexes of entries whose messages have all left their queues. It filters them in place, and
// returns those that no capture holds. The captures release the others later.
func (s *Set) Releasable(indexes []uint64) []uint64 {
	return s.rest.releasable(s.leaving.releasable(indexes))
}

// Postpone is like Releasable, for one entry. It returns true if a capture holds the entry, and will release it.
func (s *Set) Postpone(index uint64) bool {
	return s.leaving.postpone(index) || s.rest.postpone(index)
}

// AnyOpen reports whether a capture is open.
func (s *Set) AnyOpen() bool { return s.leaving.isOpen() || s.rest.isOpen() }

// Capture is a snapshot of a group's messages at one index, with their bodies. It also takes in the
// messages that arrive until Complete is called. It belongs to one goroutine, which must close it.
type Capture struct {
	*queue.Backlog
	set        *Set
	hold       *hold
	latecomers queue.Latecomers // The group's loop owns this field until Complete.
	buffer     []byte
	partBuffer []byte
}

// Open returns a snapshot of the messages in one part of the group. The callback selects among that part's queues;
// nil selects all. Safe from any goroutine.
//
// Errors: ErrCapturing, or an error of raftgroup.Ask.
func (s *Set) Open(ctx context.Context, part groupmsg.BacklogPart, keep func(*queue.Settings) bool) (*Capture, error) {
	c := &Capture{set: s, hold: &s.rest}
	if part.OnlyLeaving {
		c.hold = &s.leaving
	}
	c.latecomers.Keep = func(id entry.QueueID, of *queue.Settings) bool { return part.Has(id) && (keep == nil || keep(of)) }
	var now int64
	var frozen []entry.QueueID
	state, err := raftgroup.Ask(ctx, s.replica.Loop, func() *queue.Snapshot {
		// If ctx has ended, the caller has given up, so begin no hold.
		if ctx.Err() != nil || !c.hold.begin(c) {
			return nil
		}
		s.followers = append(s.followers, c)
		now = s.replica.Time()
		frozen = slices.DeleteFunc(s.replica.State.Queues(), func(q entry.QueueID) bool { return !s.replica.State.IsFrozen(q) })
		return s.replica.State.Snapshot()
	})
	if err != nil {
		s.replica.Loop.Call(c.Close) // The hold may have begun despite the error.
		return nil, err
	}
	if state == nil {
		return nil, ErrCapturing
	}
	// A frozen queue is in another group too. If it is moving now, the backup begins again.
	state.KeepQueues(func(q entry.QueueID) bool { return part.Has(q) && !slices.Contains(frozen, q) })
	c.Backlog = state.Backlog(now, keep)
	return c, nil
}

// Read returns an entry's payload, which is valid until the next call. The reader normally moves forward through the
// log, so Read lets go of the entries with lower indexes. But if the order of the capture's messages differs from the
// log's, the reader must come back to some entries. Backlog.Revisited returns the lowest index of those, and the
// entries from there on stay readable.
func (c *Capture) Read(index uint64) ([]byte, error) {
	c.release(c.hold.advance(c, min(index, c.Revisited())))
	if payload, ok := c.set.replica.Bodies.Recent(index); ok {
		return payload, nil
	}
	payload, err := c.set.replica.Bodies.Read(index, c.buffer)
	c.buffer = payload
	return payload, err
}

// ReadPart returns one message of an entry that the reader comes back to. Unlike Read, it releases no entry. The
// "part" is a part of that entry, not of the group. The result is valid until the next call of ReadPart.
func (c *Capture) ReadPart(ref entry.Ref) (part []byte, err error) {
	if payload, ok := c.set.replica.Bodies.Recent(ref.Index); ok {
		return ref.In(payload)
	}
	part, c.partBuffer, err = c.set.replica.Bodies.ReadPart(ref, c.partBuffer)
	return part, err
}

// Close releases the held entries. Idempotent.
func (c *Capture) Close() {
	c.set.replica.Loop.CallReadOnly(func() { c.set.unfollow(c) })
	c.release(c.hold.end(c))
}

func (c *Capture) release(indexes []uint64) {
	if indexes = c.set.Releasable(indexes); len(indexes) > 0 { // The group's other capture may need the same entries.
		c.set.replica.Bodies.Release(indexes)
	}
}
