package log

import (
	"bytes"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Remains is what is left of a damaged entry. Only the parts of its payload that its methods name are right.
type Remains struct {
	// Entry has the term of the group's floor if its own is lost.
	Entry
	// Remains describes the payload.
	entry.Remains

	record    baddisk.Restored
	hasHeader bool             // the record's header is sound
	hasLayout bool             // it is known where the payload has its messages
	directory *entry.Directory // nil unless the payload is thin
}

// remainsOf takes the term from the record, unless its header is lost.
func remainsOf(record baddisk.Restored, term, index uint64) Remains {
	payload := record.Part(headerSize, len(record.Bytes))
	r := Remains{Entry: Entry{Term: term, Index: index, Payload: payload.Bytes}, Remains: payload, record: record}
	if header, _, err := parseHeader(record.Bytes, int64(len(record.Bytes))); err == nil && record.FirstLost(0) >= headerSize {
		r.Term, r.Kind, r.hasHeader = header.term, header.entryKind, true
	}
	r.directory, r.hasLayout = entry.LayoutOf(r.Payload, payload)
	return r
}

// Remains returns the sound parts of an entry that Correct can't mend.
func (l *Log) Remains(id entry.GroupID, index uint64) (Remains, error) {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	at, err := l.locate(id, index)
	if err != nil {
		return Remains{}, err
	}
	stripes, offset, err := l.restore(at)
	if err != nil {
		return Remains{}, err
	}
	record := stripes.Part(offset, offset+int(at.size))
	if _, _, err := verify(record.Bytes, id, index, at); err != nil && record.FirstLost(0) == int(at.size) {
		record = baddisk.Restore(record.Bytes, nil, 0) // The sectors' checksums have missed the damage, and so vouch for nothing.
	}
	term, err := l.Term(id, index)
	if err != nil {
		term = l.Floor(id).Term
	}
	return remainsOf(record, term, index), nil
}

// PositionOf returns where an entry's payload lies, as if all segments were one sparse file. Payloads with positions in
// the same sector share its mark. The result is 0 for a missing entry.
func (l *Log) PositionOf(id entry.GroupID, index uint64) int64 {
	at, err := l.locate(id, index)
	if err != nil {
		return 0
	}
	return int64(at.segment)<<33 + int64(at.offset) + headerSize
}

// Pack returns the remains for another broker, in place of the entry's payload. That is empty if no byte is sound.
func (r Remains) Pack() Entry { return Entry{Term: r.Term, Index: r.Index, Payload: r.record.Pack(0)} }

// UnpackRemains undoes Pack. It returns false if that has found no sound byte.
func UnpackRemains(e Entry) (Remains, bool) {
	record := baddisk.Unpack(e.Payload, 0)
	if len(record.Bytes) < headerSize {
		return Remains{}, false
	}
	return remainsOf(record, e.Term, e.Index), true
}

// Head returns the sound bytes with which the entry began before it became thin.
func (r Remains) Head() []byte {
	if r.directory != nil {
		return r.directory.Head
	}
	if !r.hasLayout {
		return nil
	}
	return r.Payload[:r.FirstLost(0)]
}

// message returns a message's place in the record, and its bytes. It returns 0 if that place is unknown.
func (r Remains) message(ref entry.Ref) (start int, _ baddisk.Restored) {
	offset := uint64(ref.Offset)
	var err error
	if r.directory != nil {
		offset, err = r.directory.Find(ref)
	}
	if !r.hasLayout || err != nil || offset+uint64(ref.Size) > uint64(len(r.Payload)) {
		return 0, baddisk.Restored{}
	}
	start = headerSize + int(offset)
	return start, r.record.Part(start, start+int(ref.Size))
}

// Find returns where a message begins in the file that SetAside writes, and its bytes up to the first lost one. It
// returns 0 if that place is unknown.
func (r Remains) Find(ref entry.Ref) (start int, sound []byte) {
	start, message := r.message(ref)
	return start, message.Bytes[:message.FirstLost(0)]
}

// Copies holds the remains that several replicas have of one entry. Each replica may have thinned it differently.
type Copies []Remains

var errNotSound = errors.New("log: no replica has all bytes of the message")

// Read joins a message from its sound bytes in all copies.
func (c Copies) Read(ref entry.Ref) ([]byte, error) {
	joined := allLost(int(ref.Size))
	for _, r := range c {
		_, message := r.message(ref)
		joined.Fill(0, message)
	}
	if joined.FirstLost(0) < len(joined.Bytes) {
		return nil, errNotSound
	}
	return joined.Bytes, nil
}

// Lacks reports whether Read fails.
func (c Copies) Lacks(ref entry.Ref) bool {
	_, err := c.Read(ref)
	return err != nil
}

func allLost(size int) baddisk.Restored { return baddisk.Restore(make([]byte, size), nil, 0) }

// Merge repairs a damaged entry with the sound bytes of those copies that are not thin. If they leave some damage, it still
// writes them to the entry's record: the parity may restore the rest, or a recovery from this log alone may need them.
// Call Correct afterwards to learn the result. REQUIRES: each copy is committed, or has this entry's term.
func (l *Log) Merge(id entry.GroupID, own Remains, others Copies) error {
	whole := slices.DeleteFunc(append(Copies{own}, others...), func(r Remains) bool { return !r.hasLayout || r.directory != nil })
	if len(whole) == 0 {
		return nil
	}
	joined := allLost(len(whole[0].Payload))
	for _, r := range whole {
		if len(r.Payload) == len(joined.Bytes) {
			joined.Fill(0, r.record.Part(headerSize, len(r.record.Bytes)))
		}
	}
	if i := slices.IndexFunc(whole, func(r Remains) bool { return r.hasHeader }); i >= 0 && joined.FirstLost(0) == len(joined.Bytes) {
		e := whole[i].Entry
		e.Payload = joined.Bytes
		return l.Replace(id, e)
	}
	if own.directory != nil {
		return nil
	}
	return patchPayload(l, id, own.Index, joined)
}

// patchPayload writes the sound bytes of a payload to a damaged entry of that size.
func patchPayload(l *Log, id entry.GroupID, index uint64, sound baddisk.Restored) error {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	s, err := l.examine(id, index)
	if err != nil || s.damage == nil || !s.isWhole || len(s.bytes) != headerSize+len(sound.Bytes) {
		return err
	}
	patched := baddisk.Restore(s.bytes, nil, 0)
	patched.Fill(headerSize, sound)
	if bytes.Equal(patched.Bytes, s.bytes) {
		return nil
	}
	return patchFile(l.files, s.at.file.path, int64(s.at.offset), s.bytes, patched.Bytes)
}
