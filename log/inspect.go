package log

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// RecordInfo describes one record of a stopped log, for Inspect.
type RecordInfo struct {
	File        string // path of the segment
	Offset      int64  // offset of the record in File
	Sequence    uint64 // the record's number in the log, from 1
	Kind        string // one of "entry", "moved", "hardstate", "synced", "front", "check", "refill" and "void"
	Group       entry.GroupID
	Term, Index uint64
	EntryKind   uint8     // Entry.Kind, if the record holds an entry
	HardState   HardState // set for a hardstate record
	Size        int       // payload size in bytes
}

// Report is the result of Verify.
type Report struct {
	Incarnation uint64 // the id of the data directory; 0 if it has none
	Segments    int
	Records     int
	Checkpoints int
	Bytes       int64   // total size of the segments
	LiveBytes   int64   // upper bound of the bytes that are still needed
	TornBytes   int64   // size of the torn tail (a partly written end), which Open would cut off
	Damaged     []error // each error is a *DamagedError
	States      []State // by ascending group
}

// State is a group's newest intact checkpoint in a stopped log.
type State struct {
	Group entry.GroupID
	// Outdated is set if the log has entries after the checkpoint.
	Outdated bool
	path     string
}

// Open returns the bytes that the callback of Log.Checkpoint wrote.
func (s State) Open() (io.ReadCloser, error) {
	c, f, err := openCheckpointFile(files.OS, s.path)
	if err != nil {
		return nil, err
	}
	return &checkpointReader{io.LimitReader(f, c.size), f}, nil
}

// stoppedLog is a data directory that is opened for reading only.
type stoppedLog struct {
	dir    string
	firsts []uint64
	lock   files.File
}

func openStoppedLog(dir string) (*stoppedLog, error) {
	if _, err := files.OS.Stat(filepath.Join(dir, segmentsName)); err != nil {
		return nil, fmt.Errorf("log: %s holds no log: %w", dir, err)
	}
	lock, err := lockDirectory(files.OS, dir, true)
	if err != nil {
		return nil, err
	}
	s := &stoppedLog{dir: dir, lock: lock}
	if s.firsts, err = listSegments(files.OS, filepath.Join(dir, segmentsName)); err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *stoppedLog) close() error {
	if s.lock == nil {
		return nil
	}
	return s.lock.Close()
}

// scan reads segment k. For the newest segment it returns the size of the torn tail.
func (s *stoppedLog) scan(k int, fn func(path string, r record) error) (torn int64, err error) {
	first := s.firsts[k]
	path := filepath.Join(s.dir, segmentsName, segmentName(first))
	count := uint64(0)
	bad, err := scanSegment(files.OS, path, first, func(r record) error {
		count++
		return fn(path, r)
	})
	switch last := k == len(s.firsts)-1; {
	case err != nil:
		return 0, err
	case bad != nil && last:
		if err := checkTorn(files.OS, path, first, bad); err != nil {
			return 0, err
		}
		info, err := files.OS.Stat(path)
		if err != nil {
			return 0, err
		}
		return info.Size() - bad.offset, nil
	case bad != nil:
		return 0, &DamagedError{File: path, Offset: bad.offset, Reason: "in a sealed segment: " + bad.Error()}
	case !last && first+count != s.firsts[k+1]:
		return 0, &gapError{end: s.firsts[k+1], DamagedError: DamagedError{
			File:   filepath.Join(s.dir, segmentsName, segmentName(first+count)),
			Reason: fmt.Sprintf("missing between segments %d and %d", first, s.firsts[k+1]),
		}}
	}
	return 0, nil
}

// gapError reports a gap between segments. A gap is not damage if compaction has already dropped all
// segments before the gap's end. In that case a power failure undid some of the segments' removals.
type gapError struct {
	DamagedError
	end uint64
}

// Inspect calls fn for every record of the stopped log in dir, oldest first, and
// changes nothing. It stops at fn's first error, or returns a *DamagedError at a damaged
// record. It skips missing segments. It also skips a torn tail, which Open would cut off.
func Inspect(dir string, fn func(RecordInfo) error) (err error) {
	s, err := openStoppedLog(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	for k, first := range s.firsts {
		sequence := first
		_, err := s.scan(k, func(path string, r record) error {
			info := RecordInfo{
				File: path, Offset: r.offset, Sequence: sequence, Kind: r.kind.String(),
				Group: r.group, Term: r.term, Index: r.index, EntryKind: r.entryKind, Size: int(r.size - headerSize),
			}
			if r.kind == kindHardState {
				info.HardState = HardState{Term: r.term, Vote: r.vote, Commit: r.index}
			}
			if r.isCheck() {
				info.Kind, info.Term = "check", 0
			}
			sequence++
			return fn(info)
		})
		var gap *gapError
		if err != nil && !errors.As(err, &gap) {
			return err
		}
	}
	return nil
}

// Verify reads every byte of the stopped log in dir, checks all checksums, and changes nothing. It
// lists damage in the report, and returns an error only if it can't read the log.
func Verify(dir string) (report Report, err error) {
	s, err := openStoppedLog(dir)
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	v := verifier{stoppedLog: s, catalog: newCatalog(filepath.Join(dir, segmentsName))}
	if v.report.Incarnation, err = loadIncarnation(files.OS, dir); err != nil && !v.note(err) {
		return v.report, err
	}
	if err := checkNotCondemned(files.OS, dir); err != nil && !v.note(err) {
		return v.report, err
	}
	if err := v.checkpoints(); err != nil {
		return v.report, err
	}
	if err := v.segments(); err != nil {
		return v.report, err
	}
	for id, g := range base.InKeyOrder(v.catalog.groups) {
		if g.floor != (entry.Position{}) {
			path := filepath.Join(dir, checkpointsName, checkpointName(id, g.floor))
			v.report.States = append(v.report.States, State{Group: id, Outdated: g.last > g.floor.Index, path: path})
		}
	}
	return v.report, nil
}

type verifier struct {
	*stoppedLog
	catalog *catalog
	report  Report
}

// note adds damage to the report, and returns false for any other error.
func (v *verifier) note(err error) bool {
	if !errors.Is(err, ErrDamaged) {
		return false
	}
	v.report.Damaged = append(v.report.Damaged, err)
	return true
}

func (v *verifier) checkpoints() error {
	paths, err := listCheckpoints(files.OS, v.dir)
	if err != nil {
		return err
	}
	for _, path := range paths {
		c, f, err := openCheckpointFile(files.OS, path)
		if err != nil {
			if !v.note(err) {
				return err
			}
			continue
		}
		if err := f.Close(); err != nil {
			return err
		}
		v.report.Checkpoints++
		v.catalog.restore(c)
	}
	return nil
}

func (v *verifier) segments() error {
	var gaps []*gapError
	for k, first := range v.firsts {
		v.catalog.addSegment(first)
		v.report.Segments++
		torn, err := v.scan(k, func(_ string, r record) error {
			v.report.Records++
			v.catalog.apply(r)
			return nil
		})
		v.report.TornBytes += torn
		var gap *gapError
		if errors.As(err, &gap) {
			gaps = append(gaps, gap)
		} else if damage, isDamage := errors.AsType[*DamagedError](err); isDamage {
			v.note(damage)
			if err := v.behind(damage, first, k == len(v.firsts)-1); err != nil {
				return err
			}
		} else if err != nil {
			return err
		}
	}
	for _, gap := range gaps {
		if gap.end > v.catalog.front {
			v.note(&gap.DamagedError)
		}
	}
	v.report.Bytes, v.report.LiveBytes = v.catalog.disk, v.catalog.live
	if len(v.firsts) > 0 && v.firsts[0] > v.catalog.front {
		v.note(&DamagedError{File: filepath.Join(v.catalog.dir, segmentName(v.catalog.front)), Reason: "missing, although compaction never dropped it"})
	}
	if len(v.report.Damaged) > 0 {
		return nil
	}
	err := v.end()
	if err == nil {
		err = checkComplete(v.catalog)
	}
	if err != nil && !v.note(err) {
		return err
	}
	return nil
}

// behind checks the rest of a segment, behind its first damage. It reports each further run of invalid records.
func (v *verifier) behind(damage *DamagedError, first uint64, isNewest bool) error {
	image, err := readImage(files.OS, &segment{path: damage.File, first: first})
	if err != nil {
		return err
	}
	m := mending{segmentImage: image, isNewest: isNewest}
	var listedEnd int64 // All records before it were synced.
	if listed := readRunningIndex(files.OS, filepath.Join(v.dir, indexesName), v.report.Incarnation, first); len(listed) > 0 {
		listedEnd = listed[len(listed)-1].offset + listed[len(listed)-1].size
	}
	for at := m.nextRecord(int(damage.Offset)); at > 0 && at < len(m.content); {
		r, next := m.recordAt(at)
		if next > 0 {
			v.report.Records++
			if r.kind == kindFront { // Without it, the dropped segments would seem to be missing.
				v.catalog.apply(r)
			}
			at = next
			continue
		}
		next = m.nextRecord(at)
		if int64(at) >= listedEnd && m.isTorn(next) {
			v.report.TornBytes += int64(len(m.content) - at)
			break
		}
		reason := fmt.Sprintf("no valid record in %d bytes", cmp.Or(next, len(m.content))-at)
		v.note(&DamagedError{File: damage.File, Offset: int64(at), Reason: reason})
		at = next
	}
	return nil
}

// end checks that the log reaches its synced end.
func (v *verifier) end() error {
	syncedEnd, err := loadSyncedEnd(files.OS, v.dir, v.report.Incarnation)
	if err != nil || syncedEnd == 0 {
		return err
	}
	if len(v.firsts) == 0 {
		return &DamagedError{File: v.catalog.dir, Reason: "all segments are missing"}
	}
	tail := v.catalog.tail()
	if err := checkEnd(tail.path, tail.size, tail.first+tail.count, syncedEnd); err != nil {
		v.report.TornBytes = 0
		return err
	}
	return nil
}
