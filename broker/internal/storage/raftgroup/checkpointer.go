package raftgroup

import (
	"cmp"
	"io"
	"log/slog"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// minCheckpointBytes is the minimum growth of a group's log between two checkpoints. A restart
	// has to replay that part of the log.
	minCheckpointBytes = 48 << 20
	// Between checkpoints the log must also grow by checkpointRatio times the last checkpoint's size.
	// So even with a large backlog, checkpoints add at most a quarter to the log's writes.
	checkpointRatio = 4
	// entryOverhead is an entry's size in the log, not counting its payload.
	entryOverhead = 64
)

// CheckpointLog is the part of the broker's log that is needed to write checkpoints and to exchange
// them with other brokers.
type CheckpointLog interface {
	Checkpoint(g entry.GroupID, at entry.Position, write func(io.Writer) error) error
	Refill(g entry.GroupID, entries []log.Entry, done func(error))
	LiveEntries(g entry.GroupID, after, upto uint64, fn func(index uint64) bool)
	ReadEntry(g entry.GroupID, index uint64, dst []byte) (log.Entry, error)
	Bounds(g entry.GroupID) (first, last entry.Position, ok bool)
	Floor(g entry.GroupID) entry.Position
	Term(g entry.GroupID, index uint64) (uint64, error)
	HardState(g entry.GroupID) (log.HardState, bool)
}

// Snapshotter is a state machine that can be checkpointed.
type Snapshotter interface {
	// Snapshot returns a function that writes the current state. Another goroutine calls that
	// function while further entries are applied.
	Snapshot() func(io.Writer) error
	// Restore reads the state that was saved at the given log position. It runs outside the loop. The
	// loop then calls the returned function to replace the state machine's state.
	Restore(at entry.Position, r io.Reader) (adopt func(), err error)
	// Installed is called once the checkpoint that Restore read is stored in the log.
	Installed()
	// Weight returns a rough size of a checkpoint, in bytes. It takes O(1) time.
	Weight() int64
}

// CheckpointConfig configures a Checkpointer.
type CheckpointConfig struct {
	Group  entry.GroupID
	Node   *replicate.Node
	Log    CheckpointLog
	Logger *slog.Logger
	// Last is the position of the newest checkpoint in the log.
	Last entry.Position
	// MinBytes is how much the log must grow between checkpoints. Zero means minCheckpointBytes.
	MinBytes int64
	// KeepsHistory makes the checkpoints hold the history of terms.
	KeepsHistory bool
	// MayWrite is false while an earlier release may still have to open the log, and couldn't read a checkpoint of this
	// one. It may be nil.
	MayWrite func() bool
	// AllPresent reports whether every broker with a replica is reachable. It may be nil.
	AllPresent func() bool
}

// Checkpointer writes a durable group's checkpoints, and installs checkpoints that another
// broker sends (raft's InstallSnapshot). Its methods are called on the group's loop, unless a
// method's comment says otherwise.
type Checkpointer struct {
	config CheckpointConfig
	state  Snapshotter
	// committed is set by OnCommitted. It is nil for a single broker.
	committed func(size int)

	applied    entry.Position
	grown      int64 // how much the log has grown since the last checkpoint
	requested  bool
	isUrgent   bool           // see RequestAtOnce
	last       entry.Position // position of the last checkpoint
	lastSize   int64
	lastWeight int64 // the state's weight at that position
	rest       rest
	ready      *readyCheckpoint
	written    chan struct{} // closed when no checkpoint is being written; nil before the first checkpoint
}

// readyCheckpoint is a state that waits to be written.
type readyCheckpoint struct {
	at     entry.Position
	write  func(io.Writer) error
	weight int64
}

func NewCheckpointer(c CheckpointConfig) *Checkpointer {
	c.MinBytes = cmp.Or(c.MinBytes, minCheckpointBytes)
	return &Checkpointer{config: c, applied: c.Last, last: c.Last}
}

// SetState sets the state machine that is checkpointed. NewCheckpointer can't do that, because the
// checkpointer must exist before the state machine is created. Call SetState before the loop runs.
func (k *Checkpointer) SetState(s Snapshotter) {
	k.state = s
	k.lastSize, k.lastWeight = s.Weight(), s.Weight()
}

// Floor returns the index of the newest checkpoint in the log.
func (k *Checkpointer) Floor() uint64 { return k.last.Index }

// OnCommitted registers f, which receives the size of each entry applied while this broker leads.
// Call it before the loop runs.
func (k *Checkpointer) OnCommitted(f func(size int)) { k.committed = f }

// State returns the value given to SetState. Safe from any goroutine.
func (k *Checkpointer) State() Snapshotter { return k.state }

// Group returns the group's id. Safe from any goroutine.
func (k *Checkpointer) Group() entry.GroupID { return k.config.Group }

// Node returns the group's raft node. Only the loop's goroutine may use the node.
func (k *Checkpointer) Node() *replicate.Node { return k.config.Node }

// Log returns the log that stores the checkpoints. Safe from any goroutine.
func (k *Checkpointer) Log() CheckpointLog { return k.config.Log }

// EntryApplied counts an applied entry.
func (k *Checkpointer) EntryApplied(term, index uint64, size int) {
	k.applied = entry.Position{Term: term, Index: index}
	k.grown += int64(size) + entryOverhead
	k.rest.grown += int64(size) + entryOverhead
	if k.committed != nil && k.config.Node.Status().Role == replicate.Leader {
		k.committed(size)
	}
}

// Request schedules a checkpoint if anything was applied since the last checkpoint. Request is
// called when the disk is filling up, because a checkpoint lets the log free space.
func (k *Checkpointer) Request() { k.requested = true }

// RequestAtOnce is like Request, but the checkpoint covers all that is applied now, and waits for no mirror. It is
// called when the log has lost an entry, which neither a replay nor a mirror can get any more.
func (k *Checkpointer) RequestAtOnce() {
	if k.applied != k.last {
		k.requested, k.isUrgent = true, true
		k.ready, k.grown = nil, max(k.grown, 1)
	}
}

// AfterRound captures a checkpoint when one is due. It delays writing the checkpoint while a mirror
// still needs earlier entries, so that the mirror can catch up from the log.
// replicate.Node.RetainFrom bounds that delay. l is the group's loop.
func (k *Checkpointer) AfterRound(l *Loop) {
	isCalm, rests := k.rest.look(l.lastRound)
	if k.ready == nil && !k.writing() && (k.due() || (isCalm && k.wouldFreeMuch())) && k.mayWrite() {
		k.requested = false
		at, write := k.Capture()
		k.ready = &readyCheckpoint{at, write, k.state.Weight()}
		k.grown = 0
	}
	if k.ready == nil || (!k.isUrgent && k.mustRetain(rests)) {
		return
	}
	at, write, weight := k.ready.at, k.ready.write, k.ready.weight
	k.ready, k.isUrgent = nil, false
	written := make(chan struct{})
	k.written = written
	go func() {
		defer close(written)
		size, err := k.write(at, write)
		if err != nil {
			k.config.Logger.Error("checkpoint failed", "group", k.config.Group, "at", at.String(), "err", err)
			l.Call(func() { k.grown = max(k.grown, 1) }) // The next Request tries again, because the disk may have room by then.
			return
		}
		l.Call(func() {
			k.lastSize, k.lastWeight, k.last = size, weight, at
			k.config.Node.Checkpointed(at)
		})
	}()
}

// Capture returns the applied position and a function that writes a checkpoint at that position.
// Another goroutine may call the function.
func (k *Checkpointer) Capture() (at entry.Position, write func(io.Writer) error) {
	head := Head{Members: k.config.Node.Members()}
	if k.config.KeepsHistory {
		head.History = k.config.Node.History()
	}
	return k.applied, WithHead(head, k.state.Snapshot())
}

// Install makes another broker's checkpoint the group's state. When Install returns true, the caller
// has to write the checkpoint to the log, close the channel "written", and call Installed. l is the
// group's loop.
//
// Errors: replicate.ErrInstalling if the caller should retry soon; any error from
// replicate.Node.Install.
func (k *Checkpointer) Install(l *Loop, at entry.Position, head Head, adopt func(), written chan struct{}) (bool, error) {
	if l.err != nil {
		return false, l.err
	}
	if l.term != 0 || k.config.Node.Status().Role == replicate.Leader || k.writing() {
		return false, replicate.ErrInstalling
	}
	adopted, err := k.config.Node.Install(at, head.Members, head.History)
	l.Wake()
	if adopted {
		adopt()
		k.applied, k.grown, k.ready, k.written = at, 0, nil, written
	}
	return adopted, err
}

// Installed reports the result of writing an installed checkpoint to the log: its size in bytes, or
// an error.
func (k *Checkpointer) Installed(at entry.Position, size int64, err error) {
	k.config.Node.Installed(err)
	if err == nil {
		k.lastSize, k.lastWeight, k.last = size, k.state.Weight(), at
		k.state.Installed()
	}
}

// HoldsState reports whether a captured state waits to be written, and so keeps its memory.
func (k *Checkpointer) HoldsState() bool { return k.ready != nil || k.writing() }

func (k *Checkpointer) mayWrite() bool { return k.config.MayWrite == nil || k.config.MayWrite() }

func (k *Checkpointer) writing() bool {
	return k.written != nil && !base.IsClosed(k.written)
}

// Wait waits until no checkpoint is being written. It is called after the loop has ended.
func (k *Checkpointer) Wait() {
	if k.written != nil {
		<-k.written
	}
}

// WriteLast writes a final checkpoint if entries were applied since the previous checkpoint. It is
// called after the loop has ended.
func (k *Checkpointer) WriteLast() error {
	k.Wait()
	if k.grown == 0 || k.applied == k.last || !k.mayWrite() {
		return nil
	}
	_, err := k.write(k.Capture())
	return err
}

// write writes a checkpoint to the log, and returns its size.
func (k *Checkpointer) write(at entry.Position, write func(io.Writer) error) (int64, error) {
	var count countingWriter
	err := k.config.Log.Checkpoint(k.config.Group, at, func(w io.Writer) error {
		count.w = w
		return write(&count)
	})
	return count.n, err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}
