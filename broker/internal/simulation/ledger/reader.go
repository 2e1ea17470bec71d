package ledger

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// Reader is one subscription to a stream.
type Reader struct {
	l       *Ledger
	name    string
	stream  *Queue
	offsets []uint64

	filtered bool
	from     uint64 // the offset at which it must begin, if fixed is set
	fixed    bool
}

// Reader begins a subscription, which may begin at any offset.
func (l *Ledger) Reader(name string, stream *Queue) *Reader {
	l.config.Tell("%s reads %s", name, stream.Name)
	r := &Reader{l: l, name: name, stream: stream}
	defer l.lock()()
	l.readers = append(l.readers, r)
	return r
}

// From records that the reader must skip no message from this offset on.
func (r *Reader) From(offset uint64) {
	defer r.l.lock()()
	r.from = offset
	r.fixed = true
}

// Filtered records that the reader has a filter, so it may skip messages.
func (r *Reader) Filtered() {
	defer r.l.lock()()
	r.filtered = true
}

// Got records the message at an offset. It returns nil if the body is damaged.
func (r *Reader) Got(offset uint64, body []byte) *Message {
	l := r.l
	defer l.lock()()
	m := l.identify(r.name, r.stream, body)
	if m == nil {
		return nil
	}
	l.config.Tell("%s reads %v at offset %d of %s", r.name, m, offset, r.stream.Name)
	if n := len(r.offsets); n > 0 && offset <= r.offsets[n-1] {
		l.broken(m, "%s read offset %d of %s after offset %d", r.name, offset, r.stream.Name, r.offsets[n-1])
	}
	r.offsets = append(r.offsets, offset)
	l.place(r.stream, offset, m)
	return m
}

func (l *Ledger) place(stream *Queue, offset uint64, m *Message) {
	if l.streams[stream] == nil {
		l.streams[stream] = map[uint64]*Message{}
	}
	if known := l.streams[stream][offset]; known != nil {
		if known != m {
			l.broken(m, "offset %d of %s had %v, and now has %v", offset, stream.Name, known, m)
		}
		return
	}
	l.streams[stream][offset] = m
	f := m.fateIn(stream)
	f.offsets++
	l.shares.Deliveries++
	if f.offsets > m.copies {
		l.broken(m, "%v is %d times in %s, last at offset %d", m, f.offsets, stream.Name, offset)
	} else if f.offsets > 1 {
		l.excuse(losses.PublishedAgain)
	}
}

// Complete records that the reader began after the last publish, and has read the whole stream. Only such
// a reading shows that the messages are still there.
func (r *Reader) Complete() {
	l := r.l
	defer l.lock()()
	known := l.streams[r.stream]
	for _, offset := range slices.Sorted(maps.Keys(known)) {
		if _, read := slices.BinarySearch(r.offsets, offset); read {
			known[offset].fateIn(r.stream).acked = true
		} else {
			l.broken(known[offset], "%s had %v at offset %d, and has lost it", r.stream.Name, known[offset], offset)
		}
	}
}

func (r *Reader) checkGaps() {
	if r.filtered || len(r.offsets) == 0 {
		return
	}
	next := r.offsets[0]
	if r.fixed {
		next = r.from
	}
	known := r.l.streams[r.stream]
	for _, offset := range r.offsets {
		for ; next < offset; next++ {
			if m := known[next]; m != nil {
				r.l.broken(m, "%s skipped %v at offset %d of %s", r.name, m, next, r.stream.Name)
				return
			}
		}
		next = max(next, offset+1)
	}
}
