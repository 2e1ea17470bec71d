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

// This file adds streams to the backup that Salvage writes, which holds the messages that a promoted standby never
// got. A stream stores its messages in batches, called chunks. A chunk has a time but no log index, so the cut's
// time selects the chunks.

const (
	// salvagedSuffix gives a salvaged stream a new name, because the promoted site's stream has passed its offsets.
	salvagedSuffix = ".salvaged"
	// overlap is how long before the cut's time the selection begins. It covers any difference between two brokers'
	// clocks that is too small for the cluster to warn of.
	overlap = 10 * time.Second
)

// selectStreams finds the streams with messages after the given time, except for the streams of traces. It adds the
// number of those messages to the backup's head, and lists the streams in r.streams.Left for writeStreams. It
// returns the streams' records under their new names.
func (r remnant) selectStreams(known *topology.State, since time.Time, head *backupfile.Head) (renamed []*topology.Queue, err error) {
	// With these arguments, Backlog covers all queues of the group, and Streams lists the streams among them.
	for _, s := range r.state.Snapshot().Backlog(0, nil).Streams() {
		// s.First is the stream's oldest offset. s.Last holds the stream's id and its next offset.
		q := known.QueueByID(s.Last.Queue)
		if q == nil || traces.IsStream(q.Name) {
			continue
		}
		// Find the first chunk from that time on. With MaxBytes 1, Read returns a single chunk.
		run, err := r.streams.Files.Read(chunks.Query{Queue: q.ID, Offset: s.First, Time: since.Add(-overlap).UnixMilli(), MaxBytes: 1}, nil)
		if err != nil {
			return nil, fmt.Errorf("stream %q in vhost %q: %w", q.Name, q.Vhost, err)
		}
		if len(run.Data) == 0 {
			continue
		}
		// Begin at that chunk. Leave out the consumers' stored offsets and the producers' ids (Names).
		s.First, s.Last.Names = max(s.First, chunks.Chunk(run.Data).First()), nil
		r.streams.Left = append(r.streams.Left, s)
		info, _ := r.state.Streams().Info(q.ID, "")
		head.Messages += info.Jumps.Messages(s.First, s.Last.Next)
		saved := *q
		saved.Name = salvagedName(q)
		renamed = append(renamed, &saved)
	}
	return renamed, nil
}

// salvagedName returns a stream's name in the backup. It uses the stream's id if the name would exceed 255 bytes.
func salvagedName(q *topology.Queue) string {
	if len(q.Name)+len(salvagedSuffix) > math.MaxUint8 {
		return fmt.Sprintf("%x%s", uint64(q.ID), salvagedSuffix)
	}
	return q.Name + salvagedSuffix
}

// writeStreams writes the streams that selectStreams has listed. Next removes each finished stream from the list.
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
