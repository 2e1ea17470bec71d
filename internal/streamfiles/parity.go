package streamfiles

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// Each segment has a parity file, whose format package baddisk defines. It restores damaged sectors, and the chunks' own
// checksums confirm the result. So the file is never synced, and its errors are ignored: they can only prevent a repair.
//
// The parity also tells the sound messages of a gap (remains.go). So it vouches only for chunks that were in memory, or
// have been verified. A repair computes it again, and late_parity.go asks for one if a segment lacks its parity.

const (
	paritySuffix = ".parity"
	// Parity is saved by Sync, or once it covers parityLagBytes of new chunks.
	parityLagBytes = 4 << 20
	// maxParities bounds the segments of a group whose parity is in memory. Each takes at least baddisk.GuardBytes.
	maxParities = 2048
)

// parities owns the parity files of a group. It is safe for concurrent use. Its paths have no suffix.
type parities struct {
	files   files.System
	mu      longlock.Mutex // guards growing and the files
	growing map[string]*growingParity
}

// growingParity is the end of a segment's parity.
type growingParity struct {
	baddisk.Parity
	saved int64 // how many of the segment's bytes need no further write
}

// paritySeed tells a segment from that of an earlier stream with the same id.
func paritySeed(g chunks.Segment) uint32 { return uint32(g.Oldest) }

// add covers good chunks that the segment's file has, unless they are covered already.
func (p *parities) add(path string, g chunks.Segment, run chunks.Run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	one, position := p.load(path, g), int64(run.Position)
	if stripe := position / baddisk.StripeBytes; one.Len() < stripe*baddisk.StripeBytes { // Some stripes stay without parity.
		p.write(path, one)
		one.Resume(paritySeed(g), stripe, nil)
	}
	if one.Len() < position { // Only the segment has the bytes in between.
		from := one.Len()
		before, _ := p.read(path+segmentSuffix, from, position)
		_, _ = one.Write(before) // It never fails.
		one.Doubt(from, position)
	}
	extend(&one.Parity, run)
	if one.Len()-one.saved >= parityLagBytes {
		p.write(path, one)
	}
}

// extend covers the part of a run that lies beyond a parity's end. REQUIRES: the run doesn't begin beyond that end.
func extend(parity *baddisk.Parity, run chunks.Run) {
	from := parity.Len()
	_, _ = parity.Write(run.Data[min(from-int64(run.Position), int64(len(run.Data))):]) // It never fails.
	run.Mark(from, parity)
}

// renew replaces the guards of the good runs that a repair finds, which it must get in their order. It computes them in
// "fresh". A stripe with a gap keeps its guard.
func (p *parities) renew(path string, g chunks.Segment, fresh *baddisk.Parity, run chunks.Run) {
	if position := int64(run.Position); position == 0 || fresh.Len() < position {
		fresh.Resume(paritySeed(g), (position+baddisk.StripeBytes-1)/baddisk.StripeBytes, nil)
	}
	extend(fresh, run)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unload(path)
	fresh.Take(func(guards []byte, offset int64) {
		f, err := p.files.OpenFile(path+paritySuffix, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return
		}
		defer f.Close()
		stripe, covered := fresh.Len()/baddisk.StripeBytes, fresh.Len()%baddisk.StripeBytes
		if covered > 0 && baddisk.Covered(f, stripe) > covered {
			guards = guards[:len(guards)-baddisk.GuardBytes]
		}
		_, _ = f.WriteAt(guards, offset)
	})
}

// covers reports whether a segment's parity file seems to be complete.
func (p *parities) covers(path string, g chunks.Segment) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unload(path)
	f, err := files.Open(p.files, path+paritySuffix)
	if err != nil {
		return false
	}
	defer f.Close()
	return baddisk.Covers(f, int64(g.Bytes))
}

// load returns the end of a segment's parity, and keeps it in memory. REQUIRES: mu held.
func (p *parities) load(path string, g chunks.Segment) *growingParity {
	if one := p.growing[path]; one != nil {
		return one
	}
	if len(p.growing) >= maxParities {
		for other := range base.InKeyOrder(p.growing) {
			p.unload(other)
		}
	}
	var stripe int64
	var last []byte
	if info, err := p.files.Stat(path + paritySuffix); err == nil && info.Size() >= baddisk.GuardBytes {
		stripe = info.Size()/baddisk.GuardBytes - 1
		last, _ = p.read(path+paritySuffix, stripe*baddisk.GuardBytes, (stripe+1)*baddisk.GuardBytes)
	}
	one := new(growingParity)
	one.Resume(paritySeed(g), stripe, last)
	one.saved = one.Len()
	base.Put(&p.growing, path, one)
	return one
}

// unload moves a segment's parity from memory to its file. REQUIRES: mu held.
func (p *parities) unload(path string) {
	if one := p.growing[path]; one != nil {
		p.write(path, one)
		delete(p.growing, path)
	}
}

// write brings a parity file up to date with one write. REQUIRES: mu held.
func (p *parities) write(path string, one *growingParity) {
	if one.saved == one.Len() {
		return
	}
	one.saved = one.Len()
	one.Take(func(guards []byte, offset int64) {
		if f, err := p.files.OpenFile(path+paritySuffix, os.O_WRONLY|os.O_CREATE, 0o600); err == nil {
			_, _ = f.WriteAt(guards, offset)
			_ = f.Close()
		}
	})
}

// save moves all parity from memory to the files. It holds up the writer for only one file at a time.
func (p *parities) save() {
	p.mu.Lock()
	paths := slices.Sorted(maps.Keys(p.growing))
	p.mu.Unlock()
	for _, path := range paths {
		p.mu.Lock()
		p.unload(path)
		p.mu.Unlock()
	}
}

// forget drops the unsaved parity of a segment's file that is about to be removed, or of all below such a directory.
func (p *parities) forget(removed string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch filepath.Ext(removed) {
	case segmentSuffix:
		delete(p.growing, strings.TrimSuffix(removed, segmentSuffix))
	case "":
		maps.DeleteFunc(p.growing, func(path string, _ *growingParity) bool { return strings.HasPrefix(path, removed) })
	}
}

// cut ends a segment's parity at g.Bytes. REQUIRES: the segment is not cut yet, because its last stripe may be damaged,
// and restoring that takes all of its bytes.
func (p *parities) cut(path string, g chunks.Segment) {
	p.mu.Lock()
	defer p.mu.Unlock()
	one, end := p.load(path, g), int64(g.Bytes)
	defer p.unload(path)
	if one.Len() <= end {
		return
	}
	p.write(path, one)
	stripe := end / baddisk.StripeBytes
	kept, _ := p.restore(path, g, stripe*baddisk.StripeBytes, end) // After an error, the stripe stays without parity.
	_ = files.Truncate(p.files, path+paritySuffix, stripe*baddisk.GuardBytes)
	one.Resume(paritySeed(g), stripe, nil)
	one.WriteRestored(kept)
}

// correct returns the chunks from a damaged one on, or nil if the parity can't restore that chunk.
func (p *parities) correct(path string, g chunks.Segment, at chunks.Edge) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unload(path)
	from := int64(at.Position)
	found, _ := p.restore(path, g, from, from+chunks.HeaderSize) // After an error, Verified gets no bytes.
	if size, _ := chunks.Size(found.Bytes); size > len(found.Bytes) {
		found, _ = p.restore(path, g, from, from+int64(size))
	}
	good, err := Verified(found.Bytes)
	if err != nil || chunks.Chunk(good).First() != at.Offset {
		return nil
	}
	return good
}

// remains is like restore, but returns no further bytes.
func (p *parities) remains(path string, g chunks.Segment, from, to int64) (baddisk.Restored, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unload(path)
	g.Bytes = uint64(to)
	return p.restore(path, g, from, to)
}

// restore returns a segment's bytes between two positions, and the rest of their last stripe up to g.Bytes. It restores
// the sectors that it can, also from the file FIRST.gap. REQUIRES: mu held.
func (p *parities) restore(path string, g chunks.Segment, from, to int64) (baddisk.Restored, error) {
	first := from / baddisk.StripeBytes
	next := (min(to, int64(g.Bytes)) + baddisk.StripeBytes - 1) / baddisk.StripeBytes
	start := first * baddisk.StripeBytes
	guards, noGuards := p.read(path+paritySuffix, first*baddisk.GuardBytes, next*baddisk.GuardBytes)
	content, noContent := p.read(path+segmentSuffix, start, next*baddisk.StripeBytes)
	borrowed := p.borrowed(path, g, first, next)
	if err := cmp.Or(noGuards, noContent); err != nil && (len(borrowed) == 0 || !errors.Is(err, fs.ErrNotExist)) {
		return baddisk.Restored{}, err
	}
	restored := baddisk.Restore(content, guards, paritySeed(g))
	for i, stripe := range borrowed {
		restored.Fill(i*baddisk.StripeBytes, stripe)
	}
	end := min(int64(len(content)), int64(g.Bytes)-start)
	return restored.Part(int(from-start), int(end)), nil
}

// read returns a file's bytes between two positions, with zeros for those that it can't read.
func (p *parities) read(path string, from, to int64) ([]byte, error) {
	b := make([]byte, to-from)
	f, err := files.Open(p.files, path)
	if err != nil {
		return b, err
	}
	defer f.Close()
	in := baddisk.Reader{File: f}
	if _, err := in.ReadAt(b, from); !errors.Is(err, io.EOF) {
		return b, err
	}
	return b, nil
}
