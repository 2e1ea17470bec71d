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
// that it can't restore. Its marks let a replay find the next op after a lost sector (Options.Mark).
//
// The file covers only synced bytes, so it never brings back a torn tail. It is never synced itself. If it is short or
// absent, as after a power failure, only a flipped bit can be corrected (correct.go), until late_parity.go has written it.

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
	unmarked []unmarked       // the entries of the writer's batch
}

// unmarked is a payload that gets its marks once it is written.
type unmarked struct {
	payload  []byte
	inBatch  int   // where its record begins in batch.bytes
	position int64 // of the payload in its segment
}

// hasMarks reports whether Options.Mark applies to a record.
func (l *Log) hasMarks(r record) bool {
	return l.options.Mark != nil && r.isEntry() && r.entryKind == 0 && r.group != entry.Topology
}

// mark sets the marks of the records between two offsets of the batch, which were just written.
func (p *parityWriter) mark(from, to int) {
	for _, e := range p.unmarked {
		if p.file != nil && from <= e.inBatch && e.inBatch < to {
			p.log.options.Mark(e.payload, e.position, &p.parity)
		}
	}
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
func (p *parityWriter) resume(s *segment, side *sideIndex) {
	p.begin(s.first)
	if p.file == nil {
		return
	}
	image, err := readImage(p.log.files, s)
	if err == nil {
		_, err = p.log.cover(&p.parity, image, side)
	}
	if err != nil {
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
	guards := readGuards(r.files, parityPath(r.indexDir(), m.first))
	return segmentImage{content: baddisk.Restore(m.content, guards, runningSeed(r.incarnation, m.first)).Bytes, first: m.first}
}

// readGuards returns as much of a parity file as it can read.
func readGuards(system files.System, path string) (guards []byte) {
	if info, err := system.Stat(path); err == nil {
		guards, _, _ = readAround(system, path, 0, info.Size()) // Without guards, nothing is restored.
	}
	return guards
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

// Remains is what is left of a damaged entry. Only the parts of its payload that its methods name are right.
type Remains struct {
	// Entry has the term of the group's floor if its own is lost.
	Entry
	// Remains describes the payload.
	entry.Remains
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
	record := stripes.Part(offset, offset+int(at.size))
	payload := record.Part(headerSize, int(at.size))
	r := Remains{Entry{Term: l.Floor(id).Term, Index: index, Payload: payload.Bytes}, payload, at.isOriginal}
	if header, _, err := parseHeader(record.Bytes, int64(at.size)); err == nil && record.FirstLost(0) >= headerSize {
		r.Term = header.term
	}
	if _, _, err := verify(record.Bytes, id, index, at); err != nil && record.FirstLost(0) == int(at.size) {
		r.Remains = baddisk.Restore(r.Payload, nil, 0) // The sectors' checksums have missed the damage, and so vouch for nothing.
	}
	return r, nil
}

// Has reports whether ref.In(r.Payload) returns the right bytes.
func (r Remains) Has(ref entry.Ref) bool {
	start, sound := r.Find(ref)
	return start > 0 && len(sound) == int(ref.Size)
}

// Find returns where a message begins in the file that SetAside writes, and its bytes up to the first lost one. It
// returns 0 if that place is unknown.
func (r Remains) Find(ref entry.Ref) (start int, sound []byte) {
	offset, head := uint64(ref.Offset), r.Payload[:r.FirstLost(0)]
	if entry.IsThin(r.Payload) {
		if !entry.IsThin(head) {
			return 0, nil
		}
		d, err := entry.DirectoryOf(head)
		if err == nil {
			offset, err = d.Find(ref)
		}
		if err != nil {
			return 0, nil
		}
	} else if !r.isWhole && len(head) < thinMarkBytes { // It may be thin, with its messages in other places.
		return 0, nil
	}
	from, end := int(offset), int(offset)+int(ref.Size)
	if end > len(r.Payload) {
		return 0, nil
	}
	return headerSize + from, r.Payload[from:min(r.FirstLost(from), end)]
}
