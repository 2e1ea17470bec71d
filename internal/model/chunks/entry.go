package chunks

import (
	"bytes"
	"encoding/binary"
	"iter"
)

const (
	batchFlag = 0x80
	batchHead = 11
)

// Entry is an encoded entry that CutEntry has accepted.
type Entry []byte

// CutEntry returns the entry at the start of b, and the bytes after it. It returns false if b ends
// within the entry, or if the entry is a batch without messages.
func CutEntry(b []byte) (e Entry, rest []byte, ok bool) {
	head := 4
	if len(b) > 0 && b[0]&batchFlag != 0 {
		head = batchHead
	}
	if len(b) < head {
		return nil, b, false
	}
	size := uint64(head) + uint64(binary.BigEndian.Uint32(b[head-4:]))
	if size > uint64(len(b)) || Entry(b).Records() == 0 {
		return nil, b, false
	}
	return Entry(b[:size]), b[size:], true
}

// Records returns the number of the entry's messages.
func (e Entry) Records() uint32 {
	if e[0]&batchFlag == 0 {
		return 1
	}
	return uint32(binary.BigEndian.Uint16(e[1:]))
}

// Compressed reports whether the entry's messages may need much more memory than the entry.
func (e Entry) Compressed() bool { return e[0]&batchFlag != 0 && e.compression() != uncompressed }

func (e Entry) compression() byte { return e[0] >> 4 & 7 }

// Messages appends the entry's messages. If it can't unpack a batch, it appends the batch's bytes as
// one message, so that a reader still gets them.
func (e Entry) Messages(dst [][]byte) [][]byte {
	if e[0]&batchFlag == 0 {
		return append(dst, e[4:])
	}
	if e.Compressed() {
		if messages, err := e.unpack(dst); err == nil {
			return messages
		}
		return append(dst, e[batchHead:])
	}
	messages, rest := dst, []byte(e[batchHead:])
	for range e.Records() {
		inner, after, ok := CutEntry(rest)
		if !ok || inner[0]&batchFlag != 0 {
			return append(dst, e[batchHead:])
		}
		messages, rest = append(messages, inner[4:]), after
	}
	if !isPadding(rest) {
		return append(dst, e[batchHead:])
	}
	return messages
}

// isPadding reports whether a reader misses nothing without the bytes after a batch's last message.
func isPadding(rest []byte) bool { return len(bytes.TrimLeft(rest, "\x00")) == 0 }

// Messages yields the chunk's messages with their offsets, from the given offset on. See Entry.Messages.
func (c Chunk) Messages(from uint64) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		var messages [][]byte
		offset := c.First()
		for e, rest, ok := CutEntry(c.Entries()); ok; e, rest, ok = CutEntry(rest) {
			if offset+uint64(e.Records()) > from {
				clear(messages)
				messages = e.Messages(messages[:0])
				for i, m := range messages {
					if at := offset + uint64(i); at >= from && !yield(at, m) {
						return
					}
				}
			}
			offset += uint64(e.Records())
		}
	}
}

// wellFormed reports whether the chunk consists of whole entries with as many messages as its header says.
func (c Chunk) wellFormed() bool {
	var records uint64
	e, rest, ok := CutEntry(c.Entries())
	for ; ok; e, rest, ok = CutEntry(rest) {
		records += uint64(e.Records())
	}
	return len(rest) == 0 && records > 0 && records == uint64(c.Records())
}

// Published is an entry as a client of the stream protocol publishes it.
type Published struct {
	ID    uint64 // matters only if the producer has a name
	Value Value
	Entry Entry
}
