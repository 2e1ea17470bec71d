package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/internal/backup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/httpapi"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// replyQueues is the name prefix of the internal queues for direct reply-to. Clients don't declare
// these queues, so a backup does not count them among the queues that it leaves out.
const replyQueues = "amq.rabbitmq.reply-to."

// Backup writes a backup of the selection to w while the cluster keeps running. If an error occurs
// after writing has begun, Backup also writes the error to w, which marks the backup as invalid.
//
// Errors: httpapi.ErrNotFound, httpapi.ErrRefused, errors from w, and errors for unreachable brokers.
func (s *Store) Backup(ctx context.Context, selected topology.Selection, w io.Writer) error {
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	groups, err := s.groupsOf(selected)
	if err != nil {
		return err
	}
	backlogs, err := s.captureInOrder(ctx, groups, selected)
	defer func() {
		for _, b := range backlogs {
			b.Close()
		}
	}()
	switch {
	case errors.Is(err, queuegroup.ErrCapturing):
		return fmt.Errorf("%w: another backup is under way", httpapi.ErrRefused)
	case errors.Is(err, bodies.ErrNoCopy):
		return fmt.Errorf("%w: this broker lacks copies of some queues, and can't ask another broker: %w", httpapi.ErrRefused, err)
	case err != nil:
		return err
	}
	if err := s.catchUp(ctx); err != nil {
		return err
	}
	head := backup.Head{Created: s.Clock().UTC().Truncate(time.Second), Version: s.Version, Broker: s.Name}
	if selected.Vhost != "" {
		head.Vhost = &selected.Vhost
	}
	if selected.Queue != "" {
		head.Queue = &selected.Queue
	}
	var state *topology.State
	var leftOut []*topology.Queue
	s.Metadata.View(func(now *topology.State) { state, leftOut = now.Extract(selected) })
	for _, q := range leftOut {
		if !strings.HasPrefix(q.Name, replyQueues) {
			head.LeftOut++
		}
	}
	for _, b := range backlogs {
		size := b.Size()
		head.Messages, head.Bytes = head.Messages+size.Messages, head.Bytes+size.Bytes
		head.Delayed, head.Returned = head.Delayed+size.Delayed, head.Returned+size.Returned
	}
	out, err := backup.NewWriter(w, head, state)
	if err != nil {
		return err
	}
	if err := s.write(ctx, out, backlogs); err != nil {
		out.Break(err)
		return err
	}
	return out.End()
}

// groupsOf returns the groups that may hold selected queues.
func (s *Store) groupsOf(selected topology.Selection) (groups []entry.GroupID, err error) {
	s.Metadata.View(func(state *topology.State) {
		_, there := state.Vhost(selected.Vhost)
		q := state.Queue(selected.Vhost, selected.Queue)
		switch {
		case selected.Vhost != "" && !there:
			err = fmt.Errorf("%w: there is no vhost %q", httpapi.ErrNotFound, selected.Vhost)
		case selected.Queue == "":
			groups = slices.Collect(s.Layout.QueueGroups())
		case q == nil:
			err = fmt.Errorf("%w: there is no queue %q in vhost %q", httpapi.ErrNotFound, selected.Queue, selected.Vhost)
		case q.Group >= entry.Volatile:
			err = fmt.Errorf("%w: queue %q is in the memory of one broker, and lasts only as long as that broker or its connection: it can't be backed up", httpapi.ErrRefused, q.Name)
		default:
			if groups = []entry.GroupID{q.Group}; q.Former != 0 {
				groups = []entry.GroupID{q.Former, q.Group}
			}
		}
	})
	return groups, err
}

// captureInOrder captures the groups' backlogs, that is, the messages now in their selected queues.
// If a queue is being relocated, its former group is captured before its new group, so that a
// message in transit between the two groups is in at least one capture.
func (s *Store) captureInOrder(ctx context.Context, groups []entry.GroupID, selected topology.Selection) (backlogs []bodies.Backlog, err error) {
	left := make(map[entry.GroupID][]entry.GroupID) // for each group, the groups from which queues are moving into it
	s.Metadata.View(func(state *topology.State) {
		for _, q := range state.Relocating() {
			if q.Former != 0 {
				left[q.Group] = append(left[q.Group], q.Former)
			}
		}
	})
	for len(groups) > 0 {
		waits := func(g entry.GroupID) bool {
			return slices.ContainsFunc(left[g], func(from entry.GroupID) bool { return slices.Contains(groups, from) })
		}
		now, later := slices.DeleteFunc(slices.Clone(groups), waits), slices.DeleteFunc(slices.Clone(groups), func(g entry.GroupID) bool { return !waits(g) })
		if len(now) == 0 {
			return backlogs, fmt.Errorf("%w: queues are being relocated between groups %v in both directions: try again in a minute", httpapi.ErrRefused, groups)
		}
		some, err := s.capture(ctx, now, selected)
		if backlogs = append(backlogs, some...); err != nil {
			return backlogs, err
		}
		groups = later
	}
	return backlogs, nil
}

// capture captures the groups' backlogs concurrently. On an error it still returns the backlogs
// that were captured.
func (s *Store) capture(ctx context.Context, groups []entry.GroupID, selected topology.Selection) ([]bodies.Backlog, error) {
	backlogs, errs := make([]bodies.Backlog, len(groups)), make([]error, len(groups))
	var capturing sync.WaitGroup
	for i, id := range groups {
		capturing.Go(func() { backlogs[i], errs[i] = s.Bodies.Backlog(ctx, id, selected) })
	}
	capturing.Wait()
	return slices.DeleteFunc(backlogs, func(b bodies.Backlog) bool { return b == nil }), errors.Join(errs...)
}

func (s *Store) write(ctx context.Context, out *backup.Writer, backlogs []bodies.Backlog) error {
	for _, b := range backlogs {
		for {
			messages, err := b.Next()
			if errors.Is(err, io.EOF) {
				break
			} else if err == nil {
				err = out.Messages(messages)
			}
			switch {
			case err != nil:
				return err
			case ctx.Err() != nil:
				return context.Cause(ctx)
			}
			if alarm := s.Alarm(); strings.Contains(alarm, "disk") {
				return fmt.Errorf("%s, and a running backup keeps consumed messages on disk", alarm)
			}
		}
		b.Close() // Release this backlog's log entries before writing the next group's backlog.
	}
	return nil
}
