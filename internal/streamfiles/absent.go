package streamfiles

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// AbsentStream is a stream that has segments, but not a single file, as if its volume were not mounted.
type AbsentStream struct {
	Queue     entry.QueueID
	Directory string
	Newest    uint64 // the first offset of its newest segment
}

// FindAbsent returns the absent streams among a checkpoint's lists. It changes nothing.
func FindAbsent(config Config, streams Streams) (absent []AbsentStream, err error) {
	d := newDirectory(config)
	isOwn := func(f fs.DirEntry) bool { return f.Name() != files.LostAndFound }
	for q, s := range base.InKeyOrder(streams) {
		if len(s.Segments) == 0 {
			continue
		}
		found, err := d.files.ReadDir(d.streamDirectory(q))
		if ignoreMissing(err) != nil {
			return nil, err
		}
		if !slices.ContainsFunc(found, isOwn) {
			absent = append(absent, AbsentStream{q, d.streamDirectory(q), s.Segments[len(s.Segments)-1].First})
		}
	}
	return absent, nil
}

// MarkLost gives an absent stream a gap file, so that it is no longer absent.
func MarkLost(config Config, s AbsentStream) error {
	d := newDirectory(config)
	if err := d.files.MkdirAll(s.Directory, 0o700); err != nil {
		return err
	}
	f, err := files.Create(d.files, d.path(segmentKey{s.Queue, s.Newest})+gapSuffix, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), d.files.SyncDirectory(s.Directory))
}
