package log

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// Summary is the result of Describe.
type Summary struct {
	// Incarnation is 0 if there is no log yet.
	Incarnation uint64
	// InUse is set if a broker has the log open.
	InUse bool
	// Group is the highest group id that Describe found, or -1. Describe finds groups by their
	// checkpoints; a clean shutdown leaves a checkpoint for each group.
	Group int
	Bytes int64 // on disk
}

// errStop makes Inspect return early.
var errStop = errors.New("stop")

// Describe summarizes the log in dir, if there is one, and changes nothing. It reads very little of
// the log; use Verify to check for damage.
func Describe(dir string) (Summary, error) {
	s := Summary{Group: -1}
	var err error
	if s.Incarnation, err = incarnationOfLog(files.OS, dir); s.Incarnation == 0 {
		return s, err
	}
	if err := checkNotCondemned(files.OS, dir); err != nil {
		return s, err
	}
	if s.Bytes, err = sizeOf(dir); err != nil {
		return s, err
	}
	paths, err := listCheckpoints(files.OS, dir)
	if err != nil {
		return s, err
	}
	forgotten := map[int]bool{}
	for _, path := range paths {
		id, _, _ := strings.Cut(filepath.Base(path), "-")
		if n, err := strconv.Atoi(id); err == nil && isTombstone(path) {
			forgotten[n] = true
		} else if err == nil {
			s.Group = max(s.Group, n)
		}
	}
	err = Inspect(dir, func(r RecordInfo) error {
		if !forgotten[int(r.Group)] && (r.Index > 0 || r.HardState != (HardState{})) {
			s.Group = max(s.Group, int(r.Group))
		}
		if s.Group >= 0 {
			return errStop
		}
		return nil
	})
	switch {
	case errors.Is(err, ErrLocked):
		s.InUse, s.Group = true, max(s.Group, 0)
	case !errors.Is(err, errStop):
		return s, err
	}
	return s, nil
}

// sizeOf returns the total size of the files in a log's directories, which may be links. It ignores files that vanish
// meanwhile.
func sizeOf(dir string) (size int64, err error) {
	for _, name := range []string{"", segmentsName, indexesName, checkpointsName} {
		entries, err := files.OS.ReadDir(filepath.Join(dir, name))
		if ignoreMissing(err) != nil {
			return 0, err
		}
		for _, e := range entries {
			info, err := e.Info()
			if ignoreMissing(err) != nil {
				return 0, err
			}
			if err == nil && info.Mode().IsRegular() {
				size += info.Size()
			}
		}
	}
	return size, nil
}

func ignoreMissing(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
