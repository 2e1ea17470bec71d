package queue

import (
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// These are approximate sizes in bytes, with the overhead of tables and maps.
const (
	messageBytes = 28  // a waiting or delayed message, without its body
	keyBytes     = 100 // a deduplication key
	pauseBytes   = 44  // what a pause for a retry adds to a message
	lineBytes    = 300 // the leader's record of one key (a "line") in a queue that is ordered by key
)

// MemoryUse estimates the memory of one queue, in bytes.
type MemoryUse struct {
	Vhost, Name string
	// Messages covers the records and annotations of all messages. Contents is the size of their contents, which are
	// in memory only if the group has no log.
	Messages, Contents int64
	Keys               int64 // for deduplication
	Pauses             int64 // for delayed retry
	Lines              int64 // for order by key; 0 on a mirror
}

// MemoryUses calls fn for each queue, in no particular order. The dispatcher is nil on a mirror.
func (m *Machine) MemoryUses(d *Dispatcher, fn func(MemoryUse)) {
	for id := range m.queues.byID {
		fn(m.MemoryUse(d, id))
	}
}

// MemoryUse returns the memory of one queue, or zero if there is no such queue. O(1).
func (m *Machine) MemoryUse(d *Dispatcher, id entry.QueueID) MemoryUse {
	q := m.queues.find(id)
	if q == nil {
		return MemoryUse{}
	}
	records := q.length() - q.retained() // A stream keeps no record for each message.
	use := MemoryUse{Vhost: q.settings.Vhost, Name: q.settings.Name, Messages: int64(records) * messageBytes, Contents: int64(q.bytes)}
	use.Messages += int64(q.annotationBytes())
	use.Keys = int64(m.KnownKeys(id)) * keyBytes
	if q.delayed != nil {
		use.Contents += int64(q.delayed.bytes)
	}
	if q.retries != nil {
		use.Pauses = int64(q.retries.ends.live) * pauseBytes
	}
	if d != nil {
		use.Lines = d.queues[id].linesBytes()
	}
	return use
}

// KnownKeys returns the number of deduplication keys that a queue holds in memory.
func (m *Machine) KnownKeys(id entry.QueueID) uint64 {
	if q := m.queues.find(id); q != nil && q.keys != nil {
		return uint64(q.keys.held.live + q.keys.windowed)
	}
	return 0
}

// deleteAndShrink deletes a key from a map. A Go map never shrinks, so the function replaces a map that
// has lost three quarters of its keys. It keeps the map's highest length in *peak. Amortized O(1).
func deleteAndShrink[K comparable, V any](m *map[K]V, key K, peak *int) {
	*peak = max(*peak, len(*m))
	delete(*m, key)
	if *peak > 128 && len(*m) < *peak/4 {
		smaller := make(map[K]V, len(*m))
		maps.Copy(smaller, *m)
		*m, *peak = smaller, len(smaller)
	}
}
