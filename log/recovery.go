package log

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// recovery opens a data directory. It loads the checkpoints, then the segments. If a segment has a
// valid side index (a file that lists the segment's records), recovery reads that file instead of
// the segment. Recovery repairs a partly written tail, and refuses to open a damaged log.
type recovery struct {
	dir             string
	files           files.System
	logger          *slog.Logger
	limit           int64  // segment size in bytes
	mustExist       bool   // Options.MustExist
	syncedEnd       uint64 // the log must reach this sequence number: see synced_end.go
	end             uint64 // the initial value of writer.end
	catalog         *catalog
	side            sideIndex // side index of the newest segment
	syncedRecordDue bool      // true if the writer must add a kindSynced record, because the newest record has another kind
	repaired        int64
	tailRewritten   bool // rewriteTail was called

	// gap describes the last gap between two segments. gapEnd is the first sequence number after it.
	gap    error
	gapEnd uint64

	// These fields belong to holes.go.
	mends, alone bool
	incarnation  uint64
	mended       []uint64 // the segments that mend has tried
	holes        []Hole
}

func (r *recovery) run() error {
	if err := r.loadHoles(); err != nil {
		return err
	}
	for {
		r.catalog = newCatalog(filepath.Join(r.dir, segmentsName))
		r.gap = nil
		if err := r.loadCheckpoints(); err != nil {
			return err
		}
		if err := r.loadSegments(); err != nil {
			if err := r.mend(err); err != nil {
				return err
			}
			continue
		}
		again, err := r.removeDroppedSegments()
		if err != nil {
			return err
		}
		if !again {
			break
		}
	}
	if err := checkComplete(r.catalog); err != nil && !r.holesExplainGaps() {
		return err
	}
	for _, g := range r.catalog.groups {
		g.trimTerms()
	}
	return nil
}

// loadSegments adds every record to the catalog, oldest segment first.
func (r *recovery) loadSegments() error {
	// The previous process may have died before the newest segment's directory entry was durable.
	// The code below may write the side index of the preceding segment, and that index must not exist
	// before the directory entry is durable. So sync the directory now. See beginSegment.
	if err := r.files.SyncDirectory(r.catalog.dir); err != nil {
		return err
	}
	firsts, err := listSegments(r.files, r.catalog.dir)
	if err != nil {
		return err
	}
	indexes, err := listSegments(r.files, r.indexDir())
	if err != nil {
		return err
	}
	if len(firsts) == 0 {
		if len(indexes) > 0 || len(r.catalog.groups) > 0 {
			return &DamagedError{File: r.catalog.dir, Reason: "no segment, although side indexes or checkpoints exist"}
		}
		if r.mustExist || r.syncedEnd > 0 {
			return &DamagedError{File: r.catalog.dir, Reason: "all segments are missing"}
		}
		r.end = 1
		return r.begin(1)
	}
	newest := firsts[len(firsts)-1]
	if n := len(indexes); n > 0 && indexes[n-1] >= newest {
		// A segment's side index is written only once the next segment is durable. So if the newest
		// segment has a side index, later segments must have existed.
		return &DamagedError{File: filepath.Join(r.catalog.dir, segmentName(newest)), Reason: "the segments after it are missing"}
	}
	for k, first := range firsts {
		s := r.catalog.addSegment(first)
		if k == len(firsts)-1 {
			break
		}
		if err := r.loadSealed(s); err != nil {
			return err
		}
		if next := s.first + s.count; next != firsts[k+1] {
			// Don't fail yet: a later kindFront record may say that compaction dropped the missing segments.
			r.gapEnd = firsts[k+1]
			r.gap = &DamagedError{File: filepath.Join(r.catalog.dir, segmentName(next)), Reason: fmt.Sprintf("missing between segments %d and %d", first, firsts[k+1])}
		}
	}
	if err := r.loadTail(r.catalog.tail()); err != nil {
		return err
	}
	return r.removeOrphans(firsts, indexes)
}

func (r *recovery) indexDir() string { return filepath.Join(r.dir, indexesName) }

// loadSealed loads a segment that is not the newest. Such a segment was synced before the next one
// began, so any invalid record in it is damage.
func (r *recovery) loadSealed(s *segment) error {
	info, err := r.files.Stat(s.path)
	if err != nil {
		return err
	}
	side, err := loadSideIndex(r.files, r.indexDir(), s.first, info.Size())
	if err != nil {
		return err
	}
	if side == nil {
		if side, err = r.rebuild(s); err != nil {
			return err
		}
	}
	return side.each(func(rec record) bool {
		r.catalog.apply(rec)
		return true
	})
}

func (r *recovery) rebuild(s *segment) (*sideIndex, error) {
	side := &sideIndex{}
	side.reset(s.first)
	bad, err := scanSegment(r.files, s.path, s.first, func(rec record) error {
		side.add(rec)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if bad != nil {
		return nil, &DamagedError{File: s.path, Offset: bad.offset, Reason: "in a sealed segment: " + bad.Error()}
	}
	r.save(side)
	return side, nil
}

// save writes a side index. It logs a failure and does not return it, because a missing side index
// only makes the next Open slower, and a full disk must not prevent opening the log.
func (r *recovery) save(side *sideIndex) {
	if err := side.save(r.files, r.indexDir()); err != nil {
		r.logger.Warn("side index not written", "segment", segmentName(side.first), "error", err)
	}
}

// begin creates an empty newest segment. The library tidwall/wal accepts an empty segment if its
// option AllowEmpty is set, and takes the next sequence number from the segment's file name.
// REQUIRES: the preceding segment is durable.
func (r *recovery) begin(first uint64) error {
	if err := removeSpares(r.files, r.catalog.dir); err != nil { // The disk may have no other inode.
		return err
	}
	s := r.catalog.addSegment(first)
	f, err := r.files.OpenFile(s.path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, filePerms)
	if err != nil {
		return err
	}
	r.side.reset(first)
	r.syncedRecordDue = false
	return errors.Join(f.Close(), r.files.SyncDirectory(r.catalog.dir))
}

// removeDroppedSegments removes segments that compaction dropped but that a crash left on disk. A
// kindFront record says which segments were dropped. The result is true if any segment was removed.
// Loading then has to start again, since the catalog already holds obsolete entries from those
// segments.
func (r *recovery) removeDroppedSegments() (bool, error) {
	c := r.catalog
	if oldest := c.segments[0]; oldest.first > c.front && len(r.holes) == 0 {
		return false, &DamagedError{File: filepath.Join(c.dir, segmentName(c.front)), Reason: "missing, although compaction never dropped it"}
	}
	n := 0
	for n < len(c.segments) && c.segments[n].first < c.front {
		n++
	}
	if r.gap != nil && r.gapEnd > c.front {
		return false, r.gap
	}
	if n == 0 {
		return false, nil
	}
	return true, unlinkSegments(r.files, c.dir, r.indexDir(), c.segments[:n])
}

// unlinkSegments removes dropped segments, oldest first, and then their side indexes. A power
// failure may undo some of the removals and not others. That is harmless, because a kindFront
// record says where the log begins, and Open removes all earlier segments again.
func unlinkSegments(system files.System, dir, indexDir string, segments []*segment) error {
	for _, s := range segments {
		if err := system.Remove(s.path); err != nil {
			return err
		}
	}
	if err := system.SyncDirectory(dir); err != nil {
		return err
	}
	return unlinkIndexes(system, indexDir, segments)
}

func unlinkIndexes(system files.System, indexDir string, segments []*segment) error {
	for _, s := range segments {
		if err := unlinkIndexesOf(system, indexDir, s.first); err != nil {
			return err
		}
	}
	return nil
}

// unlinkIndexesOf removes the side index and the parity of a segment.
func unlinkIndexesOf(system files.System, indexDir string, first uint64) error {
	return errors.Join(ignoreMissing(system.Remove(sideIndexPath(indexDir, first))), ignoreMissing(system.Remove(parityPath(indexDir, first))))
}

// removeOrphans removes the side indexes and the parity of segments that no longer exist.
func (r *recovery) removeOrphans(segments, indexes []uint64) error {
	parities, err := listPrefixed(r.files, r.indexDir(), parityPrefix)
	if err != nil {
		return err
	}
	for _, first := range slices.Concat(indexes, parities) {
		if _, found := slices.BinarySearch(segments, first); !found {
			if err := unlinkIndexesOf(r.files, r.indexDir(), first); err != nil {
				return err
			}
		}
	}
	return nil
}
