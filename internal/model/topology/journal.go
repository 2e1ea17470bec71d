package topology

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// The journal says who has changed what. Users know it as the history of changes. A submission that names its
// author writes its entries while it is applied. So they need no write of their own, and no crash separates a change
// from its entry. No op reads the journal.
//
//	opJournal | shelf 1 | id (uvarint) | time (uvarint) | kind | vhost | name | details | user | address | via | broker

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
	shelfBytes = 192 << 10
	maxDetails = 1 << 10
)

// JournalEntry describes one change.
type JournalEntry struct {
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
	entries [shelves][][]byte // ops, oldest first; each is immutable
	bytes   [shelves]int
}

// AppendJournalEntry records a change that no other op shows. An entry without an id gets the next one, and the
// present time.
func AppendJournalEntry(dst []byte, e JournalEntry) []byte {
	dst = binary.AppendUvarint(append(dst, byte(opJournal), byte(e.Shelf)), e.ID)
	dst = binary.AppendUvarint(dst, uint64(e.Time))
	dst = appendTexts(dst, clip(e.Kind, maxName), clip(e.Vhost, maxName), clip(e.Name, maxDetails), clip(e.Details, maxDetails))
	return e.By.append(dst)
}

func parseJournalEntry(r *varint.Reader) JournalEntry {
	e := JournalEntry{Shelf(r.Byte()), r.Uvarint(), int64(r.Uvarint()), r.Text(), r.Text(), r.Text(), r.Text(), parseAuthor(r)}
	if e.Shelf >= shelves {
		r.Fail("unknown shelf of the journal")
	}
	return e
}

func (e JournalEntry) apply(s *State, _ *Effects) OpResult {
	j := &s.journal
	if e.ID == 0 {
		e.ID, e.Time = j.last+1, s.now
	}
	j.last = max(j.last, e.ID)
	encoded := bytes.Clone(AppendJournalEntry(make([]byte, 0, 256), e))
	kept := append(j.entries[e.Shelf], encoded)
	j.bytes[e.Shelf] += len(encoded)
	for j.bytes[e.Shelf] > shelfBytes {
		j.bytes[e.Shelf] -= len(kept[0])
		kept[0] = nil
		kept = kept[1:]
	}
	j.entries[e.Shelf] = kept
	return OpResult{}
}

func (j *Journal) checkpoint(w *checkpointWriter) {
	for _, shelf := range j.entries {
		for _, encoded := range shelf {
			w.record(append(w.op, encoded...))
		}
	}
}

// Journal returns a copy, which may be read while the state changes.
func (s *State) Journal() Journal {
	j := s.journal
	for i := range j.entries {
		j.entries[i] = slices.Clone(j.entries[i])
	}
	return j
}

// Last returns the id of the newest entry, or 0.
func (j *Journal) Last() uint64 { return j.last }

// After yields the entries above an id, newest first.
func (j *Journal) After(id uint64) iter.Seq[JournalEntry] {
	return func(yield func(JournalEntry) bool) {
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
			r := varint.NewReader(rest[from][last][1:])
			rest[from] = rest[from][:last]
			if !yield(parseJournalEntry(&r)) {
				return
			}
		}
	}
}

func newestID(shelf [][]byte) (id uint64) {
	if len(shelf) > 0 {
		id, _ = binary.Uvarint(shelf[len(shelf)-1][2:])
	}
	return id
}

// ShelfOf returns the shelf for a change of a queue, which is the given one for a lasting queue. It returns false
// if the journal leaves the change out.
func ShelfOf(q *Queue, lasting Shelf, by Author) (Shelf, bool) {
	switch {
	case q.IsInternal():
		return 0, false
	case isSessionQueue(q.Name):
		return TemporaryShelf, lasting == RemovalsShelf
	case by.Via == ViaHTTP && lasting == RemovalsShelf:
		return lasting, true
	case q.Exclusive:
		return 0, false
	case !q.Durable || q.AutoDelete || strings.HasPrefix(q.Name, reservedPrefix):
		return TemporaryShelf, true
	case by.Via == ViaExpiry:
		return ExpiriesShelf, true
	case q.Arguments["x-expires"] != nil:
		return TemporaryShelf, true
	}
	return lasting, true
}

func (s *State) shelfOf(e *Event) (Shelf, bool) {
	lasting := DeclarationsShelf
	if e.Kind == QueueDeleted || e.Kind == ExchangeDeleted {
		lasting = RemovalsShelf
	}
	switch o := e.Object.(type) {
	case *Queue:
		return ShelfOf(o, lasting, e.By)
	case *Exchange:
		if !o.Durable || o.AutoDelete {
			return TemporaryShelf, true
		}
		return lasting, true
	case Binding:
		if q := s.RegisteredQueue(o.Vhost, o.Destination); q != nil && !o.ToExchange {
			return ShelfOf(q, lasting, e.By)
		}
		return lasting, true
	}
	return SettingsShelf, true
}

// record enters an event into the journal. See OpResult.Journaled for the result.
func (s *State) record(e *Event) (tellsRequest bool) {
	shelf, kept := s.shelfOf(e)
	if kept {
		JournalEntry{Shelf: shelf, Kind: e.Kind, Vhost: e.Vhost, Name: e.Name, Details: detailsOf(e.Object), By: e.By}.apply(s, nil)
	}
	return kept && (shelf == SettingsShelf || shelf == RemovalsShelf)
}

// detailsOf describes an event's object. It leaves out the value of a parameter, which may hold a secret.
func detailsOf(object any) string {
	switch o := object.(type) {
	case *Queue:
		return "type=" + o.Type + pairsOf(o.Arguments)
	case *Exchange:
		return "type=" + o.Kind + pairsOf(o.Arguments)
	case Binding:
		return fmt.Sprintf("source=%q key=%q%s", o.Source, o.RoutingKey, pairsOf(o.Arguments))
	case Tags:
		return fmt.Sprintf("tags=%q", strings.Join(o, ","))
	case Vhost:
		return fmt.Sprintf("description=%q default_queue_type=%q", o.Description, o.DefaultQueueType)
	case Permission:
		return fmt.Sprintf("configure=%q write=%q read=%q", o.Configure, o.Write, o.Read)
	case TopicPermission:
		return fmt.Sprintf("exchange=%q write=%q read=%q", o.Exchange, o.Write, o.Read)
	case Policy:
		details := fmt.Sprintf("pattern=%q apply-to=%s priority=%d%s", o.Pattern, o.ApplyTo, o.Priority, pairsOf(o.Definition))
		if o.Operator {
			return "operator=true " + details
		}
		return details
	case Parameter:
		if o.Component != "" {
			return "component=" + o.Component
		}
	case Limits:
		return strings.TrimSpace(pairsOf(o))
	}
	return ""
}

// pairsOf returns " key=value" for each field.
func pairsOf[V any](table map[string]V) string {
	if len(table) == 0 {
		return ""
	}
	var text []byte
	for _, key := range slices.Sorted(maps.Keys(table)) {
		text = fmt.Appendf(text, " %s=%v", key, table[key])
	}
	return string(text)
}
