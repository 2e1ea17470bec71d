package streamfiles

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"log/slog"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

var errIndex = errors.New("the record doesn't describe its chunk")

// Report is the result of Verify.
type Report struct {
	Segments int
	Bytes    int64
	// Absent counts the missing segments that are no damage: a catch-up has removed them, or entries after the
	// checkpoint may have removed them.
	Absent  int
	Damaged []error // a *Damage for each run of damaged chunks, and the first of each index
}

// Verify checks the stream files of a stopped broker's group, and adds to the report. The group's checkpoint at the
// given index lists the segments that each stream should have, and "streams" holds those lists. Verify changes
// nothing. It ignores the data that the lists don't have, because Open removes that data.
//
// The flag "outdated" says that the log has entries after the checkpoint. Those entries may have removed a stream's
// oldest segments.
func (r *Report) Verify(data string, group entry.GroupID, streams Streams, index uint64, outdated bool) {
	dir := newDirectory(Config{Files: files.OS, Data: data, Group: group, Logger: slog.New(slog.DiscardHandler)})
	reader := newSegmentReader(dir)
	t := dir.readTarget() // the checkpoint whose segments the last catch-up began to fetch; zero if there is none
	for q, s := range base.InKeyOrder(streams) {
		// absent counts the stream's oldest segments that are missing for a good reason. They are not checked.
		absent := 0
		if outdated {
			absent = dir.absent(q, s)
		}
		if t.index > index { // A catch-up to a later checkpoint was interrupted.
			absent = max(absent, dir.dropped(t, q, s))
		}
		r.Absent += absent
		for _, g := range s.Segments[absent:] {
			key := segmentKey{q, g.First}
			r.Segments, r.Bytes = r.Segments+1, r.Bytes+int64(g.Bytes)
			r.Damaged = append(r.Damaged, reader.verify(key, g)...)
		}
	}
}

// verify reads a segment, and the index up to its first wrong record.
func (s *segmentReader) verify(key segmentKey, g chunks.Segment) (damaged []error) {
	path := s.dir.path(key) + indexSuffix
	index, err := files.Open(s.dir.files, path)
	checksIndex := err == nil
	if checksIndex {
		defer index.Close()
	} else {
		damaged = append(damaged, &Damage{File: path, Err: err, segment: key})
	}
	var run chunks.Run
	followsDamage := false
	for q := (chunks.Query{Offset: g.First, MaxBytes: repairBytes}); q.Hint.Position < g.Bytes; {
		run, err = s.readAt(key, g, q.Hint, q, readInto{buffer: run.Data})
		if err != nil && !followsDamage {
			damaged = append(damaged, err)
		}
		followsDamage = err != nil
		if followsDamage {
			found, err := s.look(key, g, chunks.Edge{Place: q.Hint, Offset: q.Offset})
			if err != nil || len(found.Data) > 0 { // Nothing tells where the next chunk begins.
				return damaged
			}
			q.Offset, q.Hint = found.Gap.To.Offset, found.Gap.To.Place
			continue
		}
		q.Offset, q.Hint = run.Tail()
		if !checksIndex {
			continue
		}
		if position, err := checkRecords(index, run); err != nil {
			damaged, checksIndex = append(damaged, &Damage{File: path, Position: position, Err: err, segment: key}), false
		}
	}
	return damaged
}

// checkRecords returns the position of the first record of a run that the index lacks, and why.
func checkRecords(index io.ReaderAt, run chunks.Run) (position uint64, _ error) {
	want, start := appendRecords(nil, run), run.Slot*recordSize
	got := make([]byte, len(want))
	n, err := index.ReadAt(got, int64(start))
	for at := 0; at < len(want); at += recordSize {
		if end := at + recordSize; end > n || !bytes.Equal(got[at:end], want[at:end]) {
			return start + uint64(at), cmp.Or(err, errIndex)
		}
	}
	return 0, nil
}
