package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A stream is restored with its offsets, because its readers remember them. So only a stream that has never
// had a message can take a backup. Those readers may also have seen later offsets, so the stream then jumps past them.

// maxJumpAge bounds the age that counts for a jump. Offsets must stay below 2^53 for JavaScript, even with a wrong date.
const maxJumpAge = 5 * 365 * 24 * time.Hour

// jumpAfter returns how many offsets a stream leaves out after a backup of the given age.
//
// The backup may have been restored before, in a cluster of which this one knows nothing. Only the date orders the two
// restores, so the jump grows by a million offsets each second. A random size would not do: the later jump must be the
// longer one, or a reader would wait for offsets far beyond the stream's end.
func jumpAfter(age time.Duration) uint64 {
	return chunks.JumpSize + uint64(min(max(age, 0), maxJumpAge).Microseconds())
}

// findUsedStreams records a conflict for each existing stream that has had a message.
func (s *Store) findUsedStreams(ctx context.Context, p *plan) error {
	for _, q := range base.Sorted(maps.Values(p.existing), compareNames) {
		if !q.IsStream() {
			continue
		}
		info, err := s.describeStream(ctx, q)
		if err != nil {
			return err
		}
		if had := info.Jumps.Messages(0, info.Next); had > 0 {
			p.conflict("stream %q in vhost %q has had %s, so the backup's offsets are taken (delete the stream first)", q.Name, q.Vhost, base.Plural(had, "message"))
		}
	}
	return nil
}

func (s *Store) describeStream(ctx context.Context, q *topology.Queue) (info queue.StreamInfo, err error) {
	ctx, cancel := s.CallContext(ctx)
	defer cancel()
	group := s.Gateways.Get(q.Group)
	if group == nil {
		return info, fmt.Errorf("no gateway to group %d", q.Group)
	}
	info, err = group.Stream(ctx, q.ID, "")
	if err != nil {
		return info, fmt.Errorf("stream %q in vhost %q: %w", q.Name, q.Vhost, err)
	}
	return info, nil
}

func disturbed(q *topology.Queue) error {
	return Conflict{fmt.Errorf("stream %q in vhost %q got other messages or was deleted during the restore: stop its clients first", q.Name, q.Vhost)}
}

// fillStreams restores the parts of all streams, and waits until they are stored.
func (e *enqueuer) fillStreams(r *backupfile.Reader) error {
	var refused error
	for refused == nil {
		p, err := r.NextStreamPart()
		if err != nil {
			return err
		} else if p == nil {
			break
		}
		to, wanted := e.targets[p.Queue]
		if !wanted {
			continue
		}
		if p.First > to.next { // The stream drops the earlier parts.
			e.done.Messages, e.done.Bytes, to.messages, to.bytes = e.done.Messages-to.messages, e.done.Bytes-to.bytes, 0, 0
			e.done.Gaps = e.done.Gaps.Without(to.Vhost, to.Name)
		}
		n, size := p.Messages(), uint64(len(p.Chunks))
		if p.IsGap() {
			e.done.Gaps = e.done.Gaps.With(backupfile.GapOf(to.Queue, p))
			n, size = 0, 0
		}
		e.done.Messages, e.done.Bytes, to.messages, to.bytes = e.done.Messages+n, e.done.Bytes+size, to.messages+n, to.bytes+size
		if err := e.addPart(to, p, &refused); err != nil {
			return err
		}
	}
	if err := e.flush(); err != nil || refused != nil {
		return cmp.Or(err, refused)
	}
	return e.finishStreams(jumpAfter(e.Clock.Date().Sub(r.Head.Created)))
}

// finishStreams checks that each stream has the backup's messages, and makes its offsets jump by the given number.
func (e *enqueuer) finishStreams(jump uint64) error {
	var refused error
	for _, id := range slices.Sorted(maps.Keys(e.targets)) {
		to := e.targets[id]
		if !to.IsStream() {
			continue
		}
		info, err := e.describeStream(e.context, to.Queue)
		if err != nil {
			return err
		}
		if to.next > 0 && info.Next != to.next { // The stream must end where the restore has left it.
			return disturbed(to.Queue)
		}
		if err := e.checkRetention(id, info.Messages()); err != nil {
			return err
		}
		if !e.plan.jumps {
			continue
		}
		for end := to.next + jump; to.next < end; {
			c := chunks.Jump(to.next, uint32(min(end-to.next, chunks.JumpSize)), info.Newest)
			if err := e.addPart(to, &chunks.Part{First: c.First(), Next: c.Next(), Chunks: c}, &refused); err != nil {
				return err
			}
		}
	}
	if err := e.flush(); err != nil {
		return err
	}
	return refused
}

// addPart submits the next part of a stream. If the stream refuses it, *refused is set by the time of the next flush.
func (e *enqueuer) addPart(to *target, p *chunks.Part, refused *error) error {
	expected, next := to.next, p.Next
	to.next = next
	appendOp := func(ops []byte, _ []entry.QueueID) []byte { return queue.AppendRestoreStream(ops, to.ID, expected, p) }
	return e.publishWith([]*topology.Queue{to.Queue}, appendOp, func(result queue.OpResult) {
		if result.Code != queue.OK {
			*refused = disturbed(to.Queue)
		} else if *refused == nil {
			to.stored = next
		}
	})
}
