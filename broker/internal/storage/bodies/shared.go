package bodies

import (
	"sync"
	"weak"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// sharedSlots is how many entries sharedEntries remembers.
	sharedSlots = 1024
	// maxSharedMessage limits sharing: an entry is shared only for messages up to this size. An entry
	// that holds larger messages has few readers, so sharing that entry would save little.
	maxSharedMessage = 64 << 10
)

// sharedEntries lets readers share the entries that they read from the log. An entry may hold
// messages for thousands of connections. Without sharing, each connection would read and keep the
// whole entry.
//
// The first reader of an entry uses its own buffer, so an entry that is read once makes no garbage.
// The pointers are weak, so the table keeps no payload beyond the next garbage collection. The type is
// safe for concurrent use.
type sharedEntries struct {
	mu    sync.Mutex
	slots [sharedSlots]sharedSlot
}

type sharedSlot struct {
	group entry.GroupID
	index uint64
	entry weak.Pointer[sharedEntry]
}

type sharedEntry struct {
	from    *queuegroup.Group // the replica to read from; a broker may lose its replica and get a new one
	read    sync.Once
	payload []byte // immutable; nil if the read failed
}

// payload returns the payload of an applied entry. A nil result means that the caller must read the
// entry itself: either the caller is the first to ask for the entry, or the shared read failed.
func (s *sharedEntries) payload(from *queuegroup.Group, index uint64) []byte {
	e := s.find(from, index)
	if e == nil {
		return nil
	}
	e.read.Do(func() { e.payload, _ = from.Replica.Bodies.Read(index, nil) })
	return e.payload
}

func (s *sharedEntries) find(from *queuegroup.Group, index uint64) *sharedEntry {
	const groupDistance = 397 // This offset keeps groups with similar indexes in different slots.
	s.mu.Lock()
	defer s.mu.Unlock()
	p := &s.slots[(index+uint64(from.ID())*groupDistance)%sharedSlots]
	if p.group != from.ID() || p.index != index {
		*p = sharedSlot{group: from.ID(), index: index}
		return nil
	}
	e := p.entry.Value()
	if e == nil || e.from != from {
		e = &sharedEntry{from: from}
		p.entry = weak.Make(e)
	}
	return e
}
