package log

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// readAhead is how much ReadRange reads at once, and the size of its buffer.
	readAhead = 512 << 10
	// rangePlaces is how many entry locations ReadRange looks up each time it holds the lock.
	rangePlaces = 64
)

// located holds an entry's place (its location on disk) together with the entry's segment. The value
// is valid until the segment is dropped.
type located struct {
	place
	file *segment
	end  int64 // offset at which the file's records ended at the time of the lookup; later bytes may be preallocated
}

// locate returns an entry's place.
func (l *Log) locate(id entry.GroupID, i uint64) (located, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.locateLocked(id, i)
}

func (l *Log) locateLocked(id entry.GroupID, i uint64) (located, error) {
	if g := l.mu.groups[id]; g != nil {
		p := g.places.find(i)
		if p == nil {
			p = g.refilled.find(i)
		}
		if p != nil {
			s := l.mu.segment(p.segment)
			return located{*p, s, s.size}, nil
		}
	}
	return located{}, notFound(id, i)
}

// Read returns the payload of an entry in dst[:0], after verifying the entry's checksum. It takes one
// pread and never waits for an fsync. Entries below the group's checkpoint can be read until they are
// released. Errors: ErrNotFound, a *DamagedError, or an I/O error.
func (l *Log) Read(id entry.GroupID, index uint64, dst []byte) ([]byte, error) {
	e, err := l.ReadEntry(id, index, dst)
	return e.Payload, err
}

// ReadEntry is like Read, but also returns the entry's Kind and Term. Unlike Log.Term, it works
// for entries below the group's checkpoint.
func (l *Log) ReadEntry(id entry.GroupID, index uint64, dst []byte) (Entry, error) {
	for {
		at, err := l.locate(id, index)
		if err != nil {
			return Entry{}, err
		}
		// Reading the whole record into dst and moving the payload to the start of dst is cheaper
		// than a second pread.
		size := int(at.size)
		dst = slices.Grow(dst[:0], size)[:size]
		if err := l.readAt(at.file, dst, int64(at.offset)); err != nil {
			if l.hasLeft(id, index, at) && !errors.Is(err, ErrClosed) {
				continue
			}
			return Entry{}, l.noteDamage(id, index, err)
		}
		r, payload, err := verify(dst, id, index, at)
		if err != nil && l.hasLeft(id, index, at) {
			continue // The segment was dropped, and a new segment is overwriting its file.
		} else if err != nil {
			return Entry{}, l.noteDamage(id, index, err)
		}
		return Entry{Term: r.term, Index: index, Kind: r.entryKind, Payload: dst[:copy(dst, payload)]}, nil
	}
}

// readAt fills b from a segment. A short read and an unreadable sector are reported as damage.
func (l *Log) readAt(s *segment, b []byte, offset int64) error {
	n, err := l.open.readSome(s, b, offset)
	if baddisk.IsUnreadable(err) {
		return &DamagedError{File: s.path, Offset: offset, Reason: err.Error()}
	}
	if err == nil && n < len(b) {
		return &DamagedError{File: s.path, Offset: offset, Reason: fmt.Sprintf("file ends within a record of %d bytes", len(b))}
	}
	return err
}

// hasLeft reports whether an entry is no longer at the given place. If so, a read error at that place
// is harmless, because compaction copies a segment's live entries before it drops the segment.
func (l *Log) hasLeft(id entry.GroupID, index uint64, from located) bool {
	at, err := l.locate(id, index)
	return err != nil || !at.same(from.place)
}

// verify checks that the bytes at an entry's place are a valid record of that entry.
func verify(b []byte, id entry.GroupID, index uint64, at located) (record, []byte, error) {
	r, payload, err := parseRecord(b, at.file.first, int64(at.offset))
	if err == nil && (r.group != id || r.index != index) {
		err = fmt.Errorf("group %d, index %d found instead of group %d, index %d", r.group, r.index, id, index)
	}
	if err != nil {
		return record{}, nil, &DamagedError{File: at.file.path, Offset: int64(at.offset), Reason: err.Error()}
	}
	return r, payload, nil
}

// ReadRange calls fn for each entry in the given range of indexes, both ends included. It reads ahead
// in large pieces. The payload is valid until fn returns. ReadRange stops at fn's first error and returns
// that error. For a missing entry it returns ErrNotFound. If an entry is overwritten meanwhile, fn
// may get the old entry or the new one.
func (l *Log) ReadRange(id entry.GroupID, first, last uint64, fn func(Entry) error) error {
	w := l.window()
	defer l.buffers.Put(w)
	var places [rangePlaces]located
	for i := first; i <= last; {
		n := 0
		l.mu.RLock()
		for ; n < len(places) && i+uint64(n) <= last; n++ {
			at, err := l.locateLocked(id, i+uint64(n))
			if err != nil && n == 0 {
				l.mu.RUnlock()
				return err
			} else if err != nil {
				break
			}
			places[n] = at
		}
		l.mu.RUnlock()
		for k := 0; k < n; k++ {
			b, err := w.record(l, places[k])
			if err != nil && !errors.Is(err, ErrClosed) && l.hasLeft(id, i, places[k]) {
				break // Look up the places again, starting with this entry.
			} else if err != nil {
				return l.noteDamage(id, i, err)
			}
			r, payload, err := verify(b, id, i, places[k])
			if err != nil && l.hasLeft(id, i, places[k]) {
				break
			} else if err != nil {
				return l.noteDamage(id, i, err)
			}
			if err := fn(Entry{Term: r.term, Index: i, Kind: r.entryKind, Payload: payload}); err != nil {
				return err
			}
			i++
		}
	}
	return nil
}

// window is a buffer with a piece of a segment.
type window struct {
	file   *segment
	offset int64
	bytes  []byte // the filled part of the buffer
	buffer []byte
	large  []byte // for a record that does not fit in the buffer
}

func (l *Log) window() *window {
	w, _ := l.buffers.Get().(*window)
	if w == nil {
		w = &window{buffer: make([]byte, readAhead)}
	}
	w.file, w.bytes, w.large = nil, nil, nil
	return w
}

// record returns the bytes of a record, which are valid until the next call.
func (w *window) record(l *Log, at located) ([]byte, error) {
	offset, size := int64(at.offset), int64(at.size)
	if size > int64(len(w.buffer)) {
		w.large = slices.Grow(w.large[:0], int(size))[:size]
		return w.large, l.readAt(at.file, w.large, offset)
	}
	if w.file != at.file || offset < w.offset || offset+size > w.offset+int64(len(w.bytes)) {
		n, err := l.open.readSome(at.file, w.buffer[:min(int64(len(w.buffer)), at.end-offset)], offset)
		if baddisk.IsUnreadable(err) { // The bad sector may belong to a later record.
			w.file = nil
			return w.buffer[:size], l.readAt(at.file, w.buffer[:size], offset)
		}
		if err != nil {
			w.file = nil
			return nil, err
		}
		w.file, w.offset, w.bytes = at.file, offset, w.buffer[:n]
		if int64(n) < size {
			return nil, &DamagedError{File: at.file.path, Offset: offset, Reason: fmt.Sprintf("file ends within a record of %d bytes", size)}
		}
	}
	return w.bytes[offset-w.offset:][:size], nil
}
