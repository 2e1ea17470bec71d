package alarms

import (
	"cmp"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/internal/text/bytesize"
)

const (
	// The search for volumes is repeated after searchInterval, or after searchPerFolder for each folder if that is longer.
	searchInterval  = 5 * time.Second
	searchPerFolder = 10 * time.Millisecond
	// The alarm keeps a tenth of a file system's inodes free, but at most mostFreeInodes.
	freeInodeFraction = 10
	mostFreeInodes    = 10_000
)

// volumes owns the list of the file systems that the broker writes to. Any goroutine may call measure. Only one at a
// time may call the other methods.
type volumes struct {
	data    datadir.Directory
	folders atomic.Pointer[[]string] // the topmost folder in each file system

	nextSearch time.Time
	anchors    [2]*files.Anchor // of the data directory and of the streams; nil while the folder doesn't exist
}

// search looks for volumes, if that is due.
func (v *volumes) search() {
	if time.Now().Before(v.nextSearch) {
		return
	}
	all := v.data.Folders()
	var topmost []string
	seen := make(map[uint64]bool)
	for _, folder := range all {
		if volume, err := v.data.Files.Volume(folder); err == nil && !seen[volume.Device] {
			seen[volume.Device] = true
			topmost = append(topmost, folder)
		}
	}
	v.folders.Store(&topmost)
	v.nextSearch = time.Now().Add(max(searchInterval, time.Duration(len(all))*searchPerFolder))
}

// checkInPlace returns an error if the data directory, or the folder of the streams, was deleted or replaced.
func (v *volumes) checkInPlace() error {
	for i, folder := range [...]string{v.data.Path, streamfiles.Root(v.data.Path)} {
		if v.anchors[i] == nil {
			v.anchors[i], _ = files.NewAnchor(v.data.Files, folder) // The first stream will create its folder.
		} else if err := v.anchors[i].Check(v.data.Files); err != nil {
			return err
		}
	}
	return nil
}

func (v *volumes) close() {
	for _, anchor := range v.anchors {
		if anchor != nil {
			anchor.Close()
		}
	}
}

// diskState describes the volumes that have the least room.
type diskState struct {
	// free is the least number of free bytes, and bytesAt is the folder with that number. It is "" if no volume has
	// answered.
	free    int64
	bytesAt string
	// inodesAt is the folder with the fewest free inodes in relation to its limit. It is "" if none has a limit.
	freeInodes, inodeLimit int64
	inodesAt               string
}

// measure costs three system calls for each volume.
func (v *volumes) measure() diskState {
	s := diskState{free: math.MaxInt64}
	for _, folder := range *v.folders.Load() {
		if free, err := v.data.Files.FreeSpace(folder); err == nil && free < s.free {
			s.free, s.bytesAt = free, folder
		}
		volume, _ := v.data.Files.Volume(folder) // After a failure, no limit of inodes is known.
		limit := min(volume.Inodes/freeInodeFraction, mostFreeInodes)
		if limit > 0 && (s.inodesAt == "" || volume.FreeInodes/limit < s.freeInodes/s.inodeLimit) {
			s.freeInodes, s.inodeLimit, s.inodesAt = volume.FreeInodes, limit, folder
		}
	}
	return s
}

func (s *diskState) lacksInodes() bool { return s.freeInodes < s.inodeLimit }

// room returns the bytes that are left until the alarm. It is negative exactly if the alarm is due.
func (s *diskState) room(limit int64) int64 {
	switch {
	case s.lacksInodes():
		return min(s.free-limit, -1)
	case s.bytesAt == "":
		return math.MaxInt32 // Report plenty of space, because a failed measurement raises no alarm.
	}
	return s.free - limit
}

// shortage says which folder is short of what, or returns "".
func (s *diskState) shortage(limit int64) string {
	var bytes, inodes string
	if s.free < limit {
		bytes = fmt.Sprintf("%s has %s free, and needs %s", s.bytesAt, bytesize.Format(s.free), bytesize.Format(limit))
	}
	if s.lacksInodes() {
		inodes = fmt.Sprintf("%s has %d free inodes, and needs %d", s.inodesAt, s.freeInodes, s.inodeLimit)
	}
	if bytes != "" && inodes != "" {
		return bytes + "; " + inodes
	}
	return cmp.Or(bytes, inodes)
}
