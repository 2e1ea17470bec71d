// Package journal says who has changed what. Users know it as the history of changes. It is part of the topology's
// state: package topology carries its entries in the log, and decides which changes get one.
//
//	entry: shelf (1 byte) | id (uvarint) | time (uvarint) | kind | vhost | name | details | user | address | via | broker
package journal

import (
	"bytes"
	"encoding/binary"
	"iter"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Shelf is a part of the journal with a bound of its own, so that frequent changes can't push out rare ones. The
// numbers are stored.
type Shelf byte

// The shelves.
const (
	SettingsShelf     Shelf = iota // users, rights, vhosts, policies, parameters and limits
	ActionsShelf                   // other requests of operators
	RemovalsShelf                  // deletions and purges
	DeclarationsShelf              // declarations and bindings
	ExpiriesShelf                  // expired durable queues
	TemporaryShelf                 // all else about temporary queues and exchanges
	shelves
)

const (
	// ShelfBytes bounds the entries of a shelf, each with the byte of its op code.
	ShelfBytes = 192 << 10
	maxDetails = 1 << 10
	maxName    = 255
)

// Entry describes one change.
type Entry struct {
	Shelf             Shelf
	ID                uint64 // counts the cluster's entries from 1
	Time              int64  // in Unix nanoseconds, by the clock of the topology's leader
	Kind, Vhost, Name string
	Details           string
	By                Author
}

// Journal holds the newest entries of each shelf.
type Journal struct {
	last    uint64            // the highest id
	entries [shelves][][]byte // encoded, oldest first; each is immutable
	bytes   [shelves]int
}

// Append encodes the entry, and shortens its long texts.
func (e Entry) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, byte(e.Shelf)), e.ID)
	dst = binary.AppendUvarint(dst, uint64(e.Time))
	dst = varint.AppendTexts(dst, clip(e.Kind, maxName), clip(e.Vhost, maxName), clip(e.Name, maxDetails), clip(e.Details, maxDetails))
	return e.By.Append(dst)
}

// ParseEntry undoes Entry.Append.
func ParseEntry(r *varint.Reader) Entry {
	e := Entry{Shelf(r.Byte()), r.Uvarint(), int64(r.Uvarint()), r.Text(), r.Text(), r.Text(), r.Text(), ParseAuthor(r)}
	if e.Shelf >= shelves {
		r.Fail("unknown shelf of the journal")
	}
	return e
}

// Add stores an entry, and drops the oldest ones of a full shelf. An entry without an id gets the next one, and the
// given time.
func (j *Journal) Add(e Entry, now int64) {
	if e.ID == 0 {
		e.ID, e.Time = j.last+1, now
	}
	j.last = max(j.last, e.ID)
	encoded := bytes.Clone(e.Append(make([]byte, 0, 256)))
	kept := append(j.entries[e.Shelf], encoded)
	j.bytes[e.Shelf] += len(encoded)
	for j.bytes[e.Shelf]+len(kept) > ShelfBytes {
		j.bytes[e.Shelf] -= len(kept[0])
		kept[0] = nil
		kept = kept[1:]
	}
	j.entries[e.Shelf] = kept
}

// Encoded yields all entries, shelf by shelf and oldest first.
func (j *Journal) Encoded(yield func([]byte) bool) {
	for _, shelf := range j.entries {
		for _, encoded := range shelf {
			if !yield(encoded) {
				return
			}
		}
	}
}

// Clone returns a journal that later entries don't change.
func (j *Journal) Clone() Journal {
	c := *j
	for i := range c.entries {
		c.entries[i] = slices.Clone(c.entries[i])
	}
	return c
}

// Last returns the id of the newest entry, or 0.
func (j *Journal) Last() uint64 { return j.last }

// After yields the entries above an id, newest first.
func (j *Journal) After(id uint64) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		rest := j.entries
		for {
			from, highest := 0, id
			for i, shelf := range rest {
				if newest := newestID(shelf); newest > highest {
					from, highest = i, newest
				}
			}
			if highest == id {
				return
			}
			last := len(rest[from]) - 1
			r := varint.NewReader(rest[from][last])
			rest[from] = rest[from][:last]
			if !yield(ParseEntry(&r)) {
				return
			}
		}
	}
}

// OnShelf yields the entries of one shelf, newest first.
func (j *Journal) OnShelf(shelf Shelf) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for _, encoded := range slices.Backward(j.entries[shelf]) {
			r := varint.NewReader(encoded)
			if !yield(ParseEntry(&r)) {
				return
			}
		}
	}
}

func newestID(shelf [][]byte) (id uint64) {
	if len(shelf) > 0 {
		id, _ = binary.Uvarint(shelf[len(shelf)-1][1:])
	}
	return id
}
