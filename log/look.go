package log

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Glance is the result of Look.
type Glance struct {
	// Incarnation is 0 if there is no log yet.
	Incarnation uint64
	// InUse says that a broker uses the log.
	InUse bool
	// Group is the highest group id that Look found, or -1. Look finds groups by their checkpoints; a
	// clean stop leaves one for each group.
	Group int
	Bytes int64 // on disk
}

// errStop ends an Inspect that has found what it looked for.
var errStop = errors.New("stop")

// Look describes the log in dir, if there is one, and changes nothing. It reads very little of the
// log; use Verify to check for damage.
func Look(dir string) (Glance, error) {
	g := Glance{Group: -1}
	var err error
	if g.Incarnation, err = incarnationOfLog(dir); g.Incarnation == 0 {
		return g, err
	}
	if g.Bytes, err = sizeOf(dir); err != nil {
		return g, err
	}
	paths, err := listCheckpoints(dir)
	if err != nil {
		return g, err
	}
	forgotten := map[int]bool{}
	for _, path := range paths {
		id, _, _ := strings.Cut(filepath.Base(path), "-")
		if n, err := strconv.Atoi(id); err == nil && isTombstone(path) {
			forgotten[n] = true
		} else if err == nil {
			g.Group = max(g.Group, n)
		}
	}
	err = Inspect(dir, func(r RecordInfo) error {
		if !forgotten[int(r.Group)] && (r.Index > 0 || r.HardState != (HardState{})) {
			g.Group = max(g.Group, int(r.Group))
		}
		if g.Group >= 0 {
			return errStop
		}
		return nil
	})
	switch {
	case errors.Is(err, ErrLocked):
		g.InUse, g.Group = true, max(g.Group, 0)
	case !errors.Is(err, errStop):
		return g, err
	}
	return g, nil
}

// sizeOf returns the total size of the files below dir. It ignores files that vanish meanwhile.
func sizeOf(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, f fs.DirEntry, err error) error {
		if err != nil || f.IsDir() {
			return ignoreMissing(err)
		}
		info, err := f.Info()
		if err == nil {
			size += info.Size()
		}
		return ignoreMissing(err)
	})
	return size, err
}

func ignoreMissing(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
