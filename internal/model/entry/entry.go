// Package entry holds the ids and small formats that all parts of the broker share: groups,
// positions, queues, messages and references to their bodies. It only compares, encodes and prints
// them. It imports no other package of this module, so the packages queue, log, replicate and elect
// can share these types without importing one another.
package entry

import (
	"cmp"
	"fmt"
)

// GroupID identifies one replicated log and its state machine.
type GroupID uint32

const (
	// Topology is the group of vhosts, users, exchanges, bindings and the
	// queue registry.
	Topology GroupID = 0
	// Volatile is the group of a broker's in-memory queues (exclusive and
	// most non-durable ones). It has no log and is never replicated.
	Volatile GroupID = 1 << 31
)

// QueueID identifies a queue for its whole life. It is chosen at random when the queue is declared,
// and is never reused. A queue that is deleted and declared again gets a new id.
type QueueID uint64

// MessageID is a message's position in its queue's order. The first id is 1, and each enqueue takes
// the next. Ids are never reused within a queue. A requeued message keeps its id, and so keeps its
// position.
type MessageID uint64

// Range holds the message ids from First to Last, both included.
// Invariant: First <= Last.
type Range struct{ First, Last MessageID }

// Len returns the number of ids in the range.
func (r Range) Len() uint64 { return uint64(r.Last-r.First) + 1 }

// Count returns the number of ids in ranges.
func Count(ranges []Range) (n uint64) {
	for _, r := range ranges {
		n += r.Len()
	}
	return n
}

// AppendID appends id to a list of ranges that is being built in ascending order. If id directly
// follows the last range, AppendID extends that range.
func AppendID(ranges []Range, id MessageID) []Range {
	if n := len(ranges); n > 0 && ranges[n-1].Last+1 == id {
		ranges[n-1].Last = id
		return ranges
	}
	return append(ranges, Range{id, id})
}

// SessionID identifies one run of a gateway: a broker picks a new id at each start. Together with a
// sequence number, the id makes submissions idempotent.
type SessionID uint64

// Position identifies a log entry. Compare positions, never bare indexes: a log that ends in an
// older term is less up to date, even if it is longer (Raft, section 5.4.1).
type Position struct{ Term, Index uint64 }

// Compare returns -1, 0 or +1 if p is before, equal to or after q.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.Term, q.Term); c != 0 {
		return c
	}
	return cmp.Compare(p.Index, q.Index)
}

// String formats the position as term/index.
func (p Position) String() string { return fmt.Sprintf("%d/%d", p.Term, p.Index) }

// Entry is one raft entry, in the form that the packages replicate and log exchange.
type Entry struct {
	Term, Index uint64
	// Kind is raft's entry type, from 0 (normal) to 15.
	Kind uint8
	// Payload is the proposed data. It is empty in a new leader's first entry.
	Payload []byte
}

// HardState is the raft state that must survive a restart. Commit is advisory: after a crash, the
// stored value may be older than the last one that was set.
type HardState struct{ Term, Vote, Commit uint64 }

// Ref locates a message's Content in the group's log. Index names the log entry. Offset and Size
// give the content's start and length within that entry's payload, in bytes.
type Ref struct {
	Index  uint64
	Offset uint32
	Size   uint32
}

// In returns the message's bytes in the payload of its entry, which may be thin. The error wraps ErrContent or ErrNotFound.
func (r Ref) In(payload []byte) ([]byte, error) {
	if IsThin(payload) {
		return r.inThin(payload)
	}
	return r.from(uint64(r.Offset), payload)
}

func (r Ref) from(start uint64, payload []byte) ([]byte, error) {
	end := start + uint64(r.Size)
	if end > uint64(len(payload)) {
		return nil, fmt.Errorf("%w: entry %d has %d bytes, message ends at %d", ErrContent, r.Index, len(payload), end)
	}
	return payload[start:end], nil
}
