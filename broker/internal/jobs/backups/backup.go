package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// replyQueues is the name prefix of the internal queues for direct reply-to. Clients don't declare
// these queues, so a backup does not count them among the queues that it leaves out.
const replyQueues = "amq.rabbitmq.reply-to."

// A backup captures the groups again if a queue has switched groups meanwhile, or a capture is incomplete.
const captureAttempts, capturePause = 10, 300 * time.Millisecond

var errSwitched = apitypes.Refused("queues keep moving to other groups: try again when they have arrived")

var errIncomplete = apitypes.Refused("the queues changed too fast while the backup began: try again")

// isPassing reports whether another capture may succeed.
func isPassing(err error) bool { return errors.Is(err, errSwitched) || errors.Is(err, errIncomplete) }

// Backup writes a backup of the selection to w while the cluster keeps running. If an error occurs
// after writing has begun, Backup also writes the error to w, which marks the backup as invalid.
//
// Errors: apitypes.ErrNotFound, apitypes.ErrRefused, errors from w, and errors for unreachable brokers and gaps.
func (s *Store) Backup(ctx context.Context, selected topology.Selection, w io.Writer) error {
	return s.backup(ctx, selected, w, false)
}

// BackupWithGaps is like Backup, but a gap in a stream is no error. The backup names the gap, and has the rest.
func (s *Store) BackupWithGaps(ctx context.Context, selected topology.Selection, w io.Writer) error {
	return s.backup(ctx, selected, w, true)
}

func (s *Store) backup(ctx context.Context, selected topology.Selection, w io.Writer, allowsGaps bool) error {
	backlogs, err := s.captureAll(ctx, selected)
	for attempt := 1; isPassing(err) && attempt < captureAttempts && base.Sleep(ctx, capturePause) == nil; attempt++ {
		backlogs, err = s.captureAll(ctx, selected)
	}
	defer closeAll(backlogs)
	switch {
	case errors.Is(err, capture.ErrCapturing):
		return apitypes.Refused("another backup is under way")
	case errors.Is(err, bodies.ErrNoReplica):
		return apitypes.Refused("this broker lacks replicas of some queues, and can't ask another broker: %w", err)
	case err != nil:
		return err
	}
	head := backupfile.Head{Created: s.Clock.Date().UTC().Truncate(time.Second), Version: s.Version, Broker: s.Name}
	head.Vhost, head.Queue = apitypes.OrNull(selected.Vhost), apitypes.OrNull(selected.Queue)
	head.WholeCluster = selected.Vhost == ""
	head.MQTTLimits = s.Metadata.MQTTLimits()
	var state *topology.State
	var leftOut []*topology.Queue
	var mqtt map[string]backupfile.MQTTState
	s.Metadata.View(func(now *topology.State) {
		state, leftOut = now.Extract(selected)
		mqtt = mqttStateOf(now, selected, s.Clock.Lag())
		head.ClusterName = now.ClusterName()
	})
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
	head.SetAside = s.lossesIn(ctx, state)
	if listener, is := w.(LossListener); is {
		listener.NoteLosses(head.SetAside)
	}
	out, err := backupfile.NewWriter(w, head, state)
	if err == nil {
		err = out.MQTTState(mqtt)
	}
	if err != nil {
		return err
	}
	if err := s.write(ctx, output{out, state, allowsGaps}, backlogs); err != nil {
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
			err = apitypes.WithKind(amqp.KindNoVhost, apitypes.NotFound("there is no vhost %q", selected.Vhost))
		case selected.Queue == "":
			groups = slices.Collect(s.Layout.QueueGroups())
		case q == nil:
			err = apitypes.WithKind(amqp.KindNoQueue, apitypes.NotFound("there is no queue %q in vhost %q", selected.Queue, selected.Vhost))
		case q.Group >= entry.Volatile:
			err = apitypes.Refused("queue %q is in the memory of one broker, and lasts only as long as that broker or its connection: it can't be backed up", q.Name)
		default:
			groups = []entry.GroupID{q.Group}
		}
	})
	return groups, err
}

// captureAll captures the backlogs, that is, the messages now in the selected queues. Afterwards the
// local topology has all captured queues. If a queue has changed its group meanwhile, the captures may
// lack its messages, so the error is errSwitched.
func (s *Store) captureAll(ctx context.Context, selected topology.Selection) ([]bodies.Backlog, error) {
	if err := s.catchUp(ctx); err != nil {
		return nil, err
	}
	var queues []*topology.Queue
	s.Metadata.View(func(state *topology.State) { queues = state.Registry().Unsorted() })
	queues = slices.DeleteFunc(queues, func(q *topology.Queue) bool { return !selected.Has(q.Vhost, q.Name) })
	groups, err := s.groupsOf(selected)
	if err != nil {
		return nil, err
	}
	request := groupmsg.CopyRequest{Selected: selected}
	request.Follow = selected.Queue == "" && len(groups) > 1
	backlogs, err := s.capture(ctx, groups, request)
	if err == nil && request.Follow {
		err = completeAll(ctx, backlogs)
	}
	if err == nil {
		err = s.catchUp(ctx)
	}
	s.Metadata.View(func(state *topology.State) {
		for _, q := range queues {
			if now := state.QueueByID(q.ID); err == nil && now != nil && mayHaveMoved(q, now) {
				err = errSwitched
			}
		}
	})
	if err == nil && selected.Queue == "" && s.Layout.Groups() > len(groups) {
		err = errIncomplete // A message may have passed to a new queue in an added group.
	}
	if err != nil {
		closeAll(backlogs)
		return nil, err
	}
	return backlogs, nil
}

// completeAll adds the messages that have arrived since each group's capture. A dead letter, a moved
// message or a client's copy is stored before its original is acked. So if one capture came too late
// for the original, the other group had the copy before this call.
func completeAll(ctx context.Context, backlogs []bodies.Backlog) error {
	errs := make([]error, len(backlogs))
	var completing sync.WaitGroup
	for i, b := range backlogs {
		completing.Go(func() { errs[i] = b.Complete(ctx) })
	}
	completing.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errIncomplete, err)
	}
	return nil
}

func closeAll(backlogs []bodies.Backlog) {
	for _, b := range backlogs {
		b.Close()
	}
}

// mayHaveMoved reports whether a queue may have been frozen, or in two groups, between two of its records.
func mayHaveMoved(before, after *topology.Queue) bool {
	return !before.Home().IsSettled() || after.Epoch != before.Epoch
}

// capture captures the groups concurrently. On an error it still returns the backlogs that were captured.
func (s *Store) capture(ctx context.Context, groups []entry.GroupID, request groupmsg.CopyRequest) ([]bodies.Backlog, error) {
	backlogs, errs := make([]bodies.Backlog, len(groups)), make([]error, len(groups))
	var capturing sync.WaitGroup
	for i, id := range groups {
		capturing.Go(func() { backlogs[i], errs[i] = s.Bodies.Backlog(ctx, id, request) })
	}
	capturing.Wait()
	return slices.DeleteFunc(backlogs, func(b bodies.Backlog) bool { return b == nil }), errors.Join(errs...)
}

// write writes the streams of all groups, and then their messages. A restore then has filled the streams
// before a restored message can be dead-lettered into one.
func (s *Store) write(ctx context.Context, out output, backlogs []bodies.Backlog) error {
	first := make([][]byte, len(backlogs)) // each backlog's first messages, or nil if it has none
	for i, b := range backlogs {
		piece, err := nextOf(b)
		for err == nil && backupfile.IsStreamPart(piece) {
			piece, err = s.writeAndRead(ctx, out, piece, b)
		}
		if err == nil {
			first[i] = piece
		} else if !errors.Is(err, errEnd) {
			return err
		}
	}
	for i, b := range backlogs {
		var err error
		for piece := first[i]; piece != nil && err == nil; {
			piece, err = s.writeAndRead(ctx, out, piece, b)
		}
		if err != nil && !errors.Is(err, errEnd) {
			return err
		}
		first[i] = nil
		b.Close() // Release this backlog's log entries before writing the next group's backlog.
	}
	return nil
}

// writeAndRead writes one piece of a backlog, and returns the next one.
func (s *Store) writeAndRead(ctx context.Context, out output, piece []byte, b bodies.Backlog) ([]byte, error) {
	if err := cmp.Or(out.piece(piece), context.Cause(ctx)); err != nil {
		return nil, err
	}
	if alarm := s.DiskAlarm(); alarm != "" {
		return nil, apitypes.WithKind(amqp.KindAlarm, fmt.Errorf("%s, and a running backup keeps consumed messages on disk", alarm))
	}
	return nextOf(b)
}

// errEnd marks the end of a backlog. It is not io.EOF, because a failed write may wrap that.
var errEnd = errors.New("the backlog has ended")

func nextOf(b bodies.Backlog) ([]byte, error) {
	piece, err := b.Next()
	if errors.Is(err, io.EOF) {
		err = errEnd
	}
	return piece, err
}
