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

// hasMarks reports whether a record's payload may hold messages.
func (r record) hasMarks() bool { return r.isEntry() && r.entryKind == 0 && r.group != entry.Topology }

func (l *Log) mark(payload []byte, position int64, to *baddisk.Parity) {
	if entry.IsThin(payload) {
		entry.MarkThin(payload, position, to)
	} else if l.options.Mark != nil {
		l.options.Mark(payload, position, to)
	}
}

// mark sets the marks of the records between two offsets of the batch, which were just written.
func (p *parityWriter) mark(from, to int) {
	for _, e := range p.unmarked {
		if p.file != nil && from <= e.inBatch && e.inBatch < to {
			p.log.mark(e.payload, e.position, &p.parity)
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
