package entry

// SectorBytes is the size of a sector, the unit in which a file's bytes are sound or lost.
const SectorBytes = 512

// Marker learns where the messages of a file begin, and keeps the first such place of each sector. A tag has at most 38
// bits, and holds what a reader needs to go on from there.
type Marker interface {
	// Mark does nothing if the sector has a mark already. It returns the sector's tag.
	Mark(position int64, tag uint64) uint64
	// Retag replaces the tag of a sector that has a mark.
	Retag(position int64, tag uint64)
}

// Remains tells which of some damaged bytes are right, and what a Marker has learnt about them.
type Remains interface {
	// FirstLost returns the offset of the first byte from the given one on that may be wrong, or the bytes' length.
	FirstLost(from int) int
	// NextMark returns the first mark of a sound sector from an offset on.
	NextMark(from int) (at int, tag uint64, found bool)
	// Sector describes the sector of a byte, which may be lost: where it ends, and its tag. That is 0 if it has no mark.
	Sector(at int) (end int, tag uint64, isTagKnown bool)
}

// Each sector that begins within a thin payload has a mark at its first byte, so that the payload can lose its head:
//
//	bytes of the directory's copy << 7 + 127
const (
	thinTag   = 1<<thinShift - 1
	thinShift = 7
)

// IsThinTag reports whether MarkThin has made a tag. The other tags of a log must differ from those.
func IsThinTag(tag uint64) bool { return tag&thinTag == thinTag }

// MarkThin gives a thin payload its marks, given its position.
func MarkThin(payload []byte, position int64, to Marker) {
	var copyBytes uint64
	if d, err := DirectoryOf(payload); err == nil && uint64(len(payload)) == 2*d.size()+d.contentBytes() {
		copyBytes = d.size()
	}
	for at := position - position%SectorBytes + SectorBytes; at < position+int64(len(payload)); at += SectorBytes {
		to.Mark(at, copyBytes<<thinShift|thinTag)
	}
}

// LayoutOf tells where a damaged payload has its messages. The directory is nil if the payload is not thin.
func LayoutOf(payload []byte, r Remains) (d *Directory, isKnown bool) {
	head := payload[:r.FirstLost(0)]
	if !IsThin(head) && (len(head) > len(thinMagic) || len(head) == len(payload)) {
		return nil, true
	}
	if d := directoryIn(head); d != nil {
		return d, true
	}
	for at, _, _ := r.Sector(0); at < len(payload); at += SectorBytes {
		_, tag, isTagKnown := r.Sector(at)
		if !isTagKnown {
			continue
		}
		if !IsThinTag(tag) {
			return nil, !IsThin(head)
		}
		from := len(payload) - int(min(tag>>thinShift, uint64(len(payload))))
		d := directoryIn(payload[from:r.FirstLost(from)])
		return d, d != nil
	}
	return nil, false
}

// directoryIn returns nil unless the bytes begin with a whole directory.
func directoryIn(b []byte) *Directory {
	if !IsThin(b) {
		return nil
	}
	d, err := DirectoryOf(b)
	if err != nil {
		return nil
	}
	return &d
}
