package streamfiles

import (
	"bytes"
	"cmp"
	"errors"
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
	Damaged []error // the first *Damage of each file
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

// verify reads a segment up to its first damaged chunk, and the index up to its first wrong record.
func (s *segmentReader) verify(key segmentKey, g chunks.Segment) (damaged []error) {
	path := s.dir.path(key) + indexSuffix
	index, err := files.Open(s.dir.files, path)
	if err == nil {
		defer index.Close()
	} else {
		damaged = append(damaged, &Damage{File: path, Err: err, segment: key})
	}
	var run chunks.Run
	// Each round reads one run. q.Hint is the place that the loop has reached, and Tail returns the offset and the
	// place after the run.
	for q := (chunks.Query{Offset: g.First, MaxBytes: repairBytes}); q.Hint.Position < g.Bytes; q.Offset, q.Hint = run.Tail() {
		if run, err = s.readAt(key, g, q.Hint, q, readInto{buffer: run.Data}); err != nil {
			return append(damaged, err)
		}
		if len(damaged) > 0 { // The index is missing, or its first wrong record is known.
			continue
		}
		want, start := appendRecords(nil, run), run.Slot*recordSize
		got := make([]byte, len(want))
		n, err := index.ReadAt(got, int64(start)) // A failed read is reported below, at the first record that it lacks.
		for at := 0; at < len(want) && len(damaged) == 0; at += recordSize {
			if end := at + recordSize; end > n || !bytes.Equal(got[at:end], want[at:end]) {
				damaged = append(damaged, &Damage{File: path, Position: start + uint64(at), Err: cmp.Or(err, errIndex), segment: key})
			}
		}
	}
	return damaged
}
