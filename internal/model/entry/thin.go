package entry

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sort"
)

// A thin payload is what is left of an entry once most of its messages have gone. It keeps the others, so that their
// Refs stay valid. Nobody applies it. Its integers are little-endian:
//
//	0xff "THN" | size of the head 1 | head | messages 4 | { Ref.Offset 4 | end in "contents" 4 }… | contents | copy
//
// The offsets ascend. The head stands for the entry's first bytes, which are no message. All before the contents is
// the payload's directory. The copy repeats it, so that a run of damage which takes both has also taken all messages.
// It is absent if the contents fit into a sector. Release 0.7.0 neither writes nor reads it.
const (
	thinMagic = "\xffTHN" // A batch begins with its version, which is 1.
	// thinRow is what a thin payload adds to each message, in bytes.
	thinRow = 8
)

// ErrNotFound is returned for an entry that is gone, and for a message that a thin payload has dropped.
var ErrNotFound = errors.New("log: no such entry")

// IsThin reports whether Thin has made a payload.
func IsThin(payload []byte) bool {
	return len(payload) > len(thinMagic) && string(payload[:len(thinMagic)]) == thinMagic
}

// Thin returns a new payload with only the given messages of another one, which may be thin already. It leaves out those
// that the payload has dropped before. REQUIRES: the offsets ascend strictly, and the head has at most 255 bytes.
func Thin(payload, head []byte, keep []Ref) ([]byte, error) {
	return ThinFrom(func(r Ref) ([]byte, error) { return r.In(payload) }, head, keep)
}

// ThinFrom is like Thin, but gets each message from a callback.
func ThinFrom(read func(Ref) ([]byte, error), head []byte, keep []Ref) ([]byte, error) {
	var rows []byte
	var contents [][]byte
	end := uint32(0)
	for _, r := range keep {
		content, err := read(r)
		if errors.Is(err, ErrNotFound) {
			continue // A mirror can get its entries from a leader that is further on.
		}
		if err != nil {
			return nil, err
		}
		end += r.Size
		rows = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(rows, r.Offset), end)
		contents = append(contents, content)
	}
	start := append(append([]byte(thinMagic), byte(len(head))), head...)
	start = binary.LittleEndian.AppendUint32(start, uint32(len(contents)))
	parts := append([][]byte{start, rows}, contents...)
	if end > SectorBytes {
		parts = append(parts, start, rows)
	}
	return bytes.Join(parts, nil), nil
}

// Directory tells where a thin payload has its messages.
type Directory struct {
	Head []byte
	rows []byte
}

// DirectoryOf returns a directory that shares the payload's memory. REQUIRES: IsThin(payload).
func DirectoryOf(payload []byte) (d Directory, err error) {
	rest := payload[len(thinMagic)+1:]
	headSize := int(payload[len(thinMagic)])
	if len(rest) < headSize+4 {
		return d, fmt.Errorf("%w: a thin entry ends in its head", ErrContent)
	}
	size := uint64(binary.LittleEndian.Uint32(rest[headSize:])) * thinRow
	rows := rest[headSize+4:]
	if size > uint64(len(rows)) {
		return d, fmt.Errorf("%w: a thin entry ends in its directory", ErrContent)
	}
	return Directory{rest[:headSize], rows[:size]}, nil
}

// Clone returns a directory that doesn't keep its payload in memory.
func (d Directory) Clone() Directory { return Directory{bytes.Clone(d.Head), bytes.Clone(d.rows)} }

// Find returns where a message begins in the thin payload. The error wraps ErrNotFound or ErrContent. O(log messages).
func (d Directory) Find(r Ref) (start uint64, err error) {
	field := func(row, at int) uint32 { return binary.LittleEndian.Uint32(d.rows[row*thinRow+at:]) }
	row, found := sort.Find(len(d.rows)/thinRow, func(row int) int { return cmp.Compare(r.Offset, field(row, 0)) })
	if !found {
		return 0, fmt.Errorf("%w: entry %d has dropped its message at %d", ErrNotFound, r.Index, r.Offset)
	}
	if row > 0 {
		start = uint64(field(row-1, 4))
	}
	if start+uint64(r.Size) != uint64(field(row, 4)) {
		return 0, fmt.Errorf("%w: the message at %d of entry %d doesn't have %d bytes", ErrContent, r.Offset, r.Index, r.Size)
	}
	return d.size() + start, nil
}

func (d Directory) size() uint64 { return uint64(len(thinMagic) + 1 + len(d.Head) + 4 + len(d.rows)) }

func (d Directory) contentBytes() uint64 {
	if len(d.rows) == 0 {
		return 0
	}
	return uint64(binary.LittleEndian.Uint32(d.rows[len(d.rows)-4:]))
}

// inThin implements In. A Ref to the entry's first bytes gets the head, followed by zeros.
func (r Ref) inThin(payload []byte) ([]byte, error) {
	d, err := DirectoryOf(payload)
	if err != nil {
		return nil, err
	}
	if r.Offset == 0 {
		head := make([]byte, r.Size)
		copy(head, d.Head)
		return head, nil
	}
	start, err := d.Find(r)
	if err != nil {
		return nil, err
	}
	return r.from(start, payload)
}
