package survivor

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

const (
	salvagedSuffix = ".salvaged"
	// A chunk has a time, but no index in the log. overlap covers a difference between two brokers' clocks that the
	// cluster doesn't warn of.
	overlap = 10 * time.Second
)

// selectStreams finds the streams with messages after a time, adds those to a backup's head, and returns the streams
// under their new names.
func (r remnant) selectStreams(known *topology.State, since time.Time, head *backupfile.Head) (renamed []*topology.Queue, err error) {
	for _, s := range r.state.Snapshot().Backlog(0, nil).Streams() {
		q := known.QueueByID(s.Last.Queue)
		if q == nil || traces.IsStream(q.Name) {
			continue
		}
		run, err := r.streams.Files.Read(chunks.Query{Queue: q.ID, Offset: s.First, Time: since.Add(-overlap).UnixMilli(), MaxBytes: 1}, nil)
		if err != nil {
			return nil, fmt.Errorf("stream %q in vhost %q: %w", q.Name, q.Vhost, err)
		}
		if len(run.Data) == 0 {
			continue
		}
		s.First, s.Last.Names = max(s.First, chunks.Chunk(run.Data).First()), nil
		r.streams.Left = append(r.streams.Left, s)
		head.Messages += s.Last.Next - s.First
		saved := *q
		saved.Name = salvagedName(q)
		renamed = append(renamed, &saved)
	}
	return renamed, nil
}

func salvagedName(q *topology.Queue) string {
	if len(q.Name)+len(salvagedSuffix) > math.MaxUint8 {
		return fmt.Sprintf("%x%s", uint64(q.ID), salvagedSuffix)
	}
	return q.Name + salvagedSuffix
}

func (r remnant) writeStreams(out *backupfile.Writer) error {
	for len(r.streams.Left) > 0 {
		part, err := r.streams.Next(context.Background())
		if err != nil {
			return err
		}
		if err := out.Messages(backupfile.AppendStreamPart(nil, part)); err != nil {
			return err
		}
	}
	return nil
}
