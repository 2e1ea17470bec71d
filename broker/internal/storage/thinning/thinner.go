// Package thinning frees the bytes of consumed messages that share their entries with waiting ones. It replaces such
// entries by thin ones (entry.Thin), in the log and in memory.
//
// Each replica thins by itself, from a snapshot of its applied state. No later entry can refer to an earlier one's bytes
// anew, so the snapshot has every message that can still be delivered. A reader of any other gets the error of a released
// entry. In the log, only entries up to the checkpoint are thinned, because nobody applies those again.
package thinning

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// defaultPassBytes is how much must have changed since the last pass. The state's weight is added twice, because a
	// pass may read all its messages.
	defaultPassBytes = 2 << 20
	// An entry is thinned if that saves a quarter of it. The allowances count as kept, or the heads of the ops
	// alone would get a backlog of small messages written twice.
	entryAllowance   = 64
	messageAllowance = 32
	// One call of Store.Shrink writes about pieceBytes, or reads about readBytes.
	pieceBytes = 256 << 10
	readBytes  = 8 << 20
	// retryTime is the pause after a pass that has found the disk full.
	retryTime = 10 * time.Second
)

// Config holds a Thinner's dependencies.
type Config struct {
	Store Store
	// PassBytes replaces defaultPassBytes, unless it is 0.
	PassBytes int64
	// Spawn runs a pass. The pass ends early once Context has ended.
	Context context.Context
	Spawn   func(func()) bool
	// OnError gets the error that has ended a pass.
	OnError func(error)
}

// Thinner belongs to a group's loop. At most one pass runs at a time.
type Thinner struct {
	config  Config
	running atomic.Bool
	// These two belong to the pass while one runs.
	examined queue.Examined
	retryAt  time.Time
	// These fields describe the beginning of the last pass.
	floor   uint64
	removed uint64
	// grown counts the bytes of entries since then, but only in memory. In the log, a new checkpoint says as much.
	grown int64
}

// New returns a Thinner whose first pass looks at all entries.
func New(c Config) *Thinner {
	c.PassBytes = cmp.Or(c.PassBytes, defaultPassBytes)
	return &Thinner{config: c}
}

// Grow counts an entry that may be thinned at once.
func (t *Thinner) Grow(size int) { t.grown += int64(size) }

// IsDue reports whether a pass may find enough in the entries up to the floor. O(1).
func (t *Thinner) IsDue(state *queue.Machine, floor uint64) bool {
	if t.running.Load() {
		return false
	}
	if !t.retryAt.IsZero() {
		return time.Now().After(t.retryAt)
	}
	changed := max(t.grown, int64(state.RemovedBytes()-t.removed))
	return floor != t.floor || changed >= t.config.PassBytes+2*state.Weight()
}

// Begin starts a pass. REQUIRES: IsDue, and nobody has to read a message that has left the state.
func (t *Thinner) Begin(state *queue.Machine, floor uint64) {
	t.floor, t.removed, t.grown = floor, state.RemovedBytes(), 0
	t.retryAt = time.Time{}
	if !state.NeedsEntryUpTo(floor) {
		t.examined = queue.Examined{}
		return
	}
	references := state.References()
	t.running.Store(true)
	t.config.Spawn(func() {
		defer t.running.Store(false)
		if err := t.pass(references, floor); errors.Is(err, log.ErrNoRoom) {
			t.retryAt = time.Now().Add(retryTime)
		} else if err != nil && t.config.Context.Err() == nil {
			t.config.OnError(err)
		}
	})
}

func (t *Thinner) pass(references *queue.References, floor uint64) error {
	var piece [][]entry.Ref
	var written, read int
	for refs := range references.Changed(t.examined, floor) {
		if err := t.config.Context.Err(); err != nil {
			return err
		}
		size, kept := t.config.Store.Size(refs[0].Index), keptSize(refs)
		if kept > size/4*3 {
			continue
		}
		piece, written, read = append(piece, refs), written+kept, read+size
		if written < pieceBytes && read < readBytes {
			continue
		}
		if err := t.config.Store.Shrink(piece); err != nil {
			return err
		}
		piece, written, read = nil, 0, 0
	}
	if err := t.config.Store.Shrink(piece); err != nil {
		return err
	}
	t.examined = references.Examined(floor)
	return nil
}

func keptSize(refs []entry.Ref) int {
	size := entryAllowance
	for _, r := range refs {
		size += int(r.Size) + messageAllowance
	}
	return size
}
