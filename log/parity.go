package log

import (
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Each segment has a parity file, whose format package baddisk defines. It restores damaged sectors, and names those
// that it can't restore. Checksums alone would not help a replay, which can't find the next op after a lost sector.
//
// The file covers only synced bytes, so it never brings back a torn tail. It is never synced itself. If it is short or
// absent, as after a power failure, only a flipped bit can be corrected (correct.go).

const (
	parityPrefix = "parity-"
	// The parity of an entry with at least urgentEntryBytes is saved before the entry is reported as durable. A smaller
	// entry holds little more than a sector would take, and waits for parityLagBytes or parityLagTime to share a write.
	urgentEntryBytes = 4 << 10
	parityLagBytes   = baddisk.StripeBytes
	parityLagTime    = time.Second
	// thinMarkBytes is how much of a payload entry.IsThin needs.
	thinMarkBytes = 5
)

func parityPath(indexDir string, first uint64) string {
	return filepath.Join(indexDir, parityPrefix+segmentName(first))
}

// parityWriter writes the parity file of the newest segment. Only the writer uses it.
type parityWriter struct {
	log  *Log
	file files.File // nil while the segment gets no parity

	parity   baddisk.Parity
	unsaved  int              // bytes of the segment that the file doesn't cover
	isUrgent bool             // the writer has staged a large entry that saveSoon has not saved yet
	due      <-chan time.Time // fires after parityLagTime; nil if no save waits for that
}

// begin creates the file of a segment, unless the log itself may need the room.
func (p *parityWriter) begin(first uint64) {
	l := p.log
	if l.options.OnDamage == nil || !l.hasRoomFor(0) {
		return
	}
	f, err := files.Create(l.files, parityPath(filepath.Join(l.dir, indexesName), first), filePerms)
	if err != nil {
		p.giveUp(err)
		return
	}
	p.file = f
	p.parity.Reset(runningSeed(l.incarnation, first))
}

// resume is like begin, for the newest segment as Open has verified it.
func (p *parityWriter) resume(s *segment, content io.ReaderAt) {
	p.begin(s.first)
	if p.file == nil {
		return
	}
	if _, err := io.Copy(&p.parity, io.NewSectionReader(content, 0, s.size)); err != nil {
		p.giveUp(err)
		return
	}
	p.unsaved = int(s.size)
	p.save()
}

// add notes bytes that were written to the segment.
func (p *parityWriter) add(b []byte) {
	if p.file != nil {
		_, _ = p.parity.Write(b) // It never fails.
		p.unsaved += len(b)
	}
}

// saveSoon is like save, but may leave small entries until p.due.
func (p *parityWriter) saveSoon() {
	if p.isUrgent || p.unsaved >= parityLagBytes {
		p.isUrgent = false
		p.save()
	} else if p.unsaved > 0 && p.due == nil {
		p.due = time.After(parityLagTime)
	}
}

// save brings the file up to date with one write. REQUIRES: all bytes of the segment are synced.
func (p *parityWriter) save() {
	if p.unsaved == 0 {
		return
	}
	p.unsaved = 0
	p.parity.Take(func(guards []byte, offset int64) {
		if _, err := p.file.WriteAt(guards, offset); err != nil {
			p.giveUp(err)
		}
	})
}

// giveUp leaves the rest of the segment without parity. The log can do without it.
func (p *parityWriter) giveUp(err error) {
	p.log.options.Logger.Warn("parity not written", "error", err)
	p.close()
}

func (p *parityWriter) close() {
	if p.file != nil {
		_ = p.file.Close() // A lost write only prevents a repair.
	}
	p.file, p.unsaved = nil, 0
}

// readAround returns a part of a file, with zeros for unreadable sectors. The result is shorter if the file is.
func readAround(system files.System, path string, offset, length int64) (b []byte, isWhole bool, err error) {
	f, err := files.Open(system, path)
	if err != nil {
		return nil, false, err
	}
	defer func() { _ = f.Close() }() // read-only
	b = make([]byte, length)
	in := baddisk.Reader{File: f}
	n, err := in.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], n == len(b) && in.Unreadable == 0, err
}

// restoredSegment returns a segment's content with the sectors that its parity restores.
func (r *recovery) restoredSegment(m segmentImage) segmentImage {
	path := parityPath(r.indexDir(), m.first)
	var guards []byte
	if info, err := r.files.Stat(path); err == nil {
		guards, _, _ = readAround(r.files, path, 0, info.Size()) // Without guards, nothing is restored.
	}
	return segmentImage{content: baddisk.Restore(m.content, guards, runningSeed(r.incarnation, m.first)).Bytes, first: m.first}
}

// restore returns the stripes that hold a record, and the record's offset in them. REQUIRES: compacting held.
func (l *Log) restore(at located) (stripes baddisk.Restored, offset int, err error) {
	first := int64(at.offset) / baddisk.StripeBytes
	count := (int64(at.offset)+int64(at.size)-1)/baddisk.StripeBytes + 1 - first
	// The guards are read first, because the writer may extend both files meanwhile. Without them, nothing is restored.
	guards, _, _ := readAround(l.files, parityPath(l.compactor.indexDir(), at.file.first), first*baddisk.GuardBytes, count*baddisk.GuardBytes)
	content, _, err := readAround(l.files, at.file.path, first*baddisk.StripeBytes, count*baddisk.StripeBytes)
	content = append(content, make([]byte, int(count*baddisk.StripeBytes)-len(content))...)
	return baddisk.Restore(content, guards, runningSeed(l.incarnation, at.file.first)), int(at.offset % baddisk.StripeBytes), err
}

// Remains is what is left of a damaged entry. Only the parts of its payload that Has or SoundBytes names are right.
type Remains struct {
	// Entry has the term of the group's floor if its own is lost.
	Entry
	stripes baddisk.Restored
	start   int  // of the payload in the stripes
	isWhole bool // the payload is known not to be thin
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
	record := stripes.Bytes[offset:][:at.size]
	r := Remains{Entry{Term: l.Floor(id).Term, Index: index, Payload: record[headerSize:]}, stripes, offset + headerSize, at.isOriginal}
	if header, _, err := parseHeader(record, int64(at.size)); err == nil && stripes.FirstLost(offset) >= r.start {
		r.Term = header.term
	}
	if _, _, err := verify(record, id, index, at); err != nil && stripes.FirstLost(offset) >= offset+len(record) {
		r.stripes = baddisk.Restored{} // The sectors' checksums have missed the damage, and so vouch for nothing.
	}
	return r, nil
}

// SoundBytes returns how many of the payload's first bytes are right.
func (r Remains) SoundBytes() int {
	return min(max(r.stripes.FirstLost(r.start)-r.start, 0), len(r.Payload))
}

// Has reports whether ref.In(r.Payload) returns the right bytes.
func (r Remains) Has(ref entry.Ref) bool {
	offset, head := uint64(ref.Offset), r.Payload[:r.SoundBytes()]
	if entry.IsThin(r.Payload) {
		if !entry.IsThin(head) {
			return false
		}
		d, err := entry.DirectoryOf(head)
		if err == nil {
			offset, err = d.Find(ref)
		}
		if err != nil {
			return false
		}
	} else if !r.isWhole && len(head) < thinMarkBytes { // It may be thin, with its messages in other places.
		return false
	}
	from, end := r.start+int(offset), int(offset)+int(ref.Size)
	return end <= len(r.Payload) && r.stripes.FirstLost(from) >= r.start+end
}
