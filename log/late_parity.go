package log

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
)

// A sealed segment lacks its parity if release 0.7.0 has written it, if the disk was nearly full, or after a power failure.
// The compactor looks for such segments after each Open, and gives them one.

const (
	// lateParityDelay leaves the disk to a starting broker. It is also the pause while the disk is short of room.
	lateParityDelay = 30 * time.Second
	// Each step reads at most one segment, and looks at the parity files of at most maxLooks.
	lateParityPause = 500 * time.Millisecond
	maxLooks        = 64
)

// lateParity holds the segments that may lack their parity. Only the compactor uses it.
type lateParity struct {
	log  *Log
	left []*segment
	due  <-chan time.Time // nil if none is left
}

func (p *lateParity) begin(l *Log, sealed []*segment) {
	p.log, p.left = l, slices.Clone(sealed)
	p.wait(lateParityDelay)
}

func (p *lateParity) wait(d time.Duration) {
	p.due = nil
	if len(p.left) > 0 {
		p.due = time.After(d)
	}
}

// step begins with the newest segment, which stays longest.
func (p *lateParity) step() {
	m := p.log.compactor
	m.compacting.Lock()
	defer m.compacting.Unlock()
	oldest, _ := m.oldest()
	for looks := 0; looks < maxLooks && len(p.left) > 0; looks++ {
		s := p.left[len(p.left)-1]
		lacks := s.first >= oldest.first && !p.isCovered(s)
		if lacks && !p.log.hasRoomFor(2*m.freeLimit.Load()) { // It must not bring the disk near its alarm.
			p.wait(lateParityDelay)
			return
		}
		p.left = p.left[:len(p.left)-1]
		if lacks {
			if err := p.write(s); err != nil {
				p.log.options.Logger.Warn("parity not written", "segment", segmentName(s.first), "error", err)
			}
			break
		}
	}
	p.wait(lateParityPause)
}

func (p *lateParity) isCovered(s *segment) bool {
	f, err := files.Open(p.log.files, parityPath(p.log.compactor.indexDir(), s.first))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // read-only
	return baddisk.Covers(f, s.size)
}

// write completes a segment's parity file, and reports the damaged entries that it meets. REQUIRES: compacting held.
func (p *lateParity) write(s *segment) error {
	l, m := p.log, p.log.compactor
	side, err := m.sideIndexOf(s)
	if err != nil {
		return err
	}
	image, err := readImage(l.files, s)
	if err != nil {
		return err
	}
	path, seed := parityPath(m.indexDir(), s.first), runningSeed(l.incarnation, s.first)
	old := readGuards(l.files, path)
	if len(old) > 0 {
		image.content = baddisk.Restore(image.content, old, seed).Bytes
	}
	var parity baddisk.Parity
	parity.Reset(seed)
	invalid, err := l.cover(&parity, image, side)
	if err != nil {
		return err
	}
	for _, r := range invalid {
		if r.isEntry() && m.isAt(r, place{segment: s.id, offset: uint32(r.offset), size: uint32(r.size)}) {
			l.options.OnDamage(r.group, r.index)
		}
	}
	f, err := l.files.OpenFile(path, os.O_WRONLY|os.O_CREATE, filePerms)
	if err != nil {
		return err
	}
	parity.Take(func(guards []byte, _ int64) {
		keepComplete(guards, old)
		_, err = f.WriteAt(guards, 0)
	})
	return errors.Join(err, f.Close())
}

// keepComplete copies the old guards that cover a whole stripe. They can tell the sound sectors of a damaged record.
func keepComplete(guards, old []byte) {
	for at := 0; at < min(len(guards), len(old)); at += baddisk.GuardBytes {
		if baddisk.Covered(bytes.NewReader(old[at:]), 0) == baddisk.StripeBytes {
			copy(guards[at:], old[at:][:baddisk.GuardBytes])
		}
	}
}

// cover computes the parity of the records that a side index lists. It vouches only for the valid ones, and returns the
// others.
func (l *Log) cover(parity *baddisk.Parity, image segmentImage, side *sideIndex) (invalid []record, err error) {
	err = side.each(func(listed record) bool {
		from, to := listed.start(), int(listed.offset+listed.size)
		image.content = append(image.content, make([]byte, max(to-len(image.content), 0))...)
		_, _ = parity.Write(image.content[from:to]) // It never fails.
		if r, next := image.recordAt(from); next != to {
			parity.Doubt(int64(from), int64(to))
			invalid = append(invalid, listed)
		} else if r.hasMarks() {
			l.mark(image.content[r.offset+headerSize:to], r.offset+headerSize, parity)
		}
		return true
	})
	return invalid, err
}
