package replicate

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// History lists the first applied entry of each of a group's latest terms, oldest first. The history is kept after
// the log has dropped those entries, so a mirror can check that a snapshot includes the entries which the mirror
// has committed. As an exception, the first element may be a later entry of its term, because a history can begin
// at a checkpoint. The Node's owner stores the history with each checkpoint.
type History []entry.Position

// maxHistory is the number of terms in a History.
const maxHistory = 256

// errHistory is returned for bytes that are not a valid encoding of a History.
var errHistory = errors.New("replicate: bad history of terms")

// History returns the history up to the last applied entry.
func (n *Node) History() History { return slices.Clone(n.history) }

// orOnly returns a copy of h. If h is empty, it returns a history that knows only the given position.
func (h History) orOnly(at entry.Position) History {
	if len(h) == 0 {
		return History{at}
	}
	return slices.Clone(h)
}

// add notes an applied entry. REQUIRES: h is not empty.
func (h History) add(applied entry.Position) History {
	if applied.Term == h[len(h)-1].Term {
		return h
	}
	// A full history drops its oldest term.
	return append(h[max(0, len(h)+1-maxHistory):], applied)
}

// AppendHistory appends the encoding of h to dst:
//
//	count, uvarint | for each term: ( term, uvarint | index, uvarint )
func AppendHistory(dst []byte, h History) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(h)))
	for _, first := range h {
		dst = binary.AppendUvarint(dst, first.Term)
		dst = binary.AppendUvarint(dst, first.Index)
	}
	return dst
}

// ParseHistory decodes the output of AppendHistory and returns the remaining bytes.
func ParseHistory(b []byte) (h History, rest []byte, err error) {
	r := varint.NewReader(b)
	// Each element takes at least 2 bytes.
	for range r.Count(2) {
		h = append(h, entry.Position{Term: r.Uvarint(), Index: r.Uvarint()})
	}
	return h, r.Rest(), r.Err(errHistory)
}
