package log

import (
	"errors"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

const (
	// maxSpares is how many spare files a busy log keeps. One checkpoint frees about that many segments at once.
	maxSpares = 8
	// calmSpares is how many of them stay once compaction has dropped no segment for calmTime.
	calmSpares = 2
	calmTime   = 3 * time.Second
	// reuseRatio is how many bytes of zeros each copied byte must save.
	reuseRatio  = 8
	sparePrefix = "spare-" // tidwall/wal ignores file names that are not a sequence number
	witnessName = sparePrefix + "witness"
)

// WitnessPath returns a path in a log's directory whose file release 0.7.0 removes when it opens the log. This release
// leaves the file alone. So the log's owner can tell by such a file whether that release has run.
func WitnessPath(dir string) string { return filepath.Join(dir, segmentsName, witnessName) }

// spares holds the files of dropped segments, so that new segments can reuse and overwrite them.
type spares struct {
	dir   string
	limit int64 // maximum file size; a file enlarged by a huge message is not kept

	mu struct {
		sync.Mutex
		free []spare
	}
}

type spare struct {
	path string
	size int64
}

func newSpares(system files.System, dir string, segmentBytes int) (*spares, error) {
	return &spares{dir: dir, limit: int64(segmentBytes) * 2}, removeSpares(system, dir)
}

// removeSpares removes the spare files of an earlier process. Such a file may hold unconfirmed
// records of the very segment that this process will begin next. If the file were reused for that
// segment, those records would have valid checksums. After a crash, any of them that were not yet
// overwritten could reappear in the log.
func removeSpares(system files.System, dir string) error {
	found, err := system.ReadDir(dir)
	for _, f := range found {
		if strings.HasPrefix(f.Name(), sparePrefix) && f.Name() != witnessName {
			err = errors.Join(err, system.Remove(filepath.Join(dir, f.Name())))
		}
	}
	return err
}

// take returns the path of a file to overwrite, "" if there is none.
func (s *spares) take() string { return s.takeBeyond(0) }

// takeBeyond is like take, but leaves the given number of files.
func (s *spares) takeBeyond(leave int) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.mu.free) - 1
	if n < leave {
		return ""
	}
	path := s.mu.free[n].path
	s.mu.free = s.mu.free[:n]
	return path
}

// isDueForReuse reports whether the oldest segment should make way because spares are running out. It may still have
// a few live entries, usually of a quiet group. Their copy costs less than the zeros for a new file.
func (m *compactor) isDueForReuse() bool {
	isNearlyDead := func(c *catalog, _ int64) bool {
		return len(c.segments) > 1 && c.segments[0].live <= c.segments[0].size/reuseRatio
	}
	return m.log.spares.count() < calmSpares && m.isDueBy(isNearlyDead, freeSegments)
}

// trim removes all but the given number of files.
func (s *spares) trim(system files.System, leave int) (err error) {
	for path := s.takeBeyond(leave); path != ""; path = s.takeBeyond(leave) {
		err = errors.Join(err, ignoreMissing(system.Remove(path)))
	}
	return err
}

func (s *spares) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.free)
}

func (s *spares) bytes() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.mu.free {
		sum += f.size
	}
	return sum
}

// drop removes the files of segments, oldest first, or keeps them as spares. A spare can be reused
// only once its rename is durable. If it were reused earlier, a power failure could restore the old
// segment's name for a file that already holds another segment's bytes.
func (s *spares) drop(system files.System, segments []*segment) error {
	s.mu.Lock()
	free := maxSpares - len(s.mu.free) // The number of free slots can't shrink, because only the compactor adds spares.
	s.mu.Unlock()
	var kept []spare
	for _, old := range segments {
		var err error
		if len(kept) < free && old.size <= s.limit {
			kept = append(kept, spare{filepath.Join(s.dir, sparePrefix+strconv.FormatUint(old.first, 10)), old.size})
			err = system.Rename(old.path, kept[len(kept)-1].path)
		} else {
			err = system.Remove(old.path)
		}
		if err != nil {
			return err
		}
	}
	if err := system.SyncDirectory(s.dir); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.free = append(s.mu.free, kept...)
	return nil
}
