package gateway

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Requests owns the requests to a group's leader that change nothing in the Client. Each method builds
// a call, waits for the answer, and decodes it. Most methods are in the files of their messages.
// Client.Stream and Client.SearchStream are not here, because connections call them through messaging.Group.
type Requests struct{ leader caller }

// caller sends a call to a group's leader, and waits for the answer. With an error,
// callAndWait returns an empty message, never nil. So a method may decode the answer without checking the error, and
// gets zero values.
type caller interface {
	callAndWait(context.Context, *Message) (*Message, error)
}

// Count returns the counts of a queue. They reflect all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) Count(ctx context.Context, q entry.QueueID) (QueueCounts, error) {
	return r.CountAs(ctx, q, Strict)
}

// CountAs is like Count, but the Reading may let the leader skip some waits.
func (r Requests) CountAs(ctx context.Context, q entry.QueueID, reading Reading) (QueueCounts, error) {
	var counts [1]QueueCounts
	m, err := r.leader.callAndWait(ctx, NewCountAs(q, reading))
	if err == nil {
		err = m.Counts(counts[:])
	}
	return counts[0], err
}

// MaxCounted is the maximum number of queues in one MsgCount.
const MaxCounted = 4096

// CountNow returns the leader's current counts, in the same order as the given queues. It doesn't
// wait for submissions in flight, and is meant for monitoring.
func (r Requests) CountNow(ctx context.Context, queues []entry.QueueID) ([]QueueCounts, error) {
	counts := make([]QueueCounts, len(queues))
	for start := 0; start < len(queues); start += MaxCounted {
		end := min(start+MaxCounted, len(queues))
		m, err := r.leader.callAndWait(ctx, NewCountNow(queues[start:end]...))
		if err == nil {
			err = m.Counts(counts[start:end])
		}
		// ErrNoQueue comes from an in-memory group that is lost with its broker. Its queues count as empty.
		if err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return nil, err
		}
	}
	return counts, nil
}

// HasMember reports whether a raft id is a member of the group. The leader answers after a majority has confirmed
// its leadership, so the answer is current.
func (r Requests) HasMember(ctx context.Context, id uint64) (bool, error) {
	m, err := r.leader.callAndWait(ctx, NewHasMember(id))
	return m.hasMember(), err
}

// ReadIndex returns an index of the topology that covers all entries that were committed before the call.
func (r Requests) ReadIndex(ctx context.Context) (uint64, error) {
	m, err := r.leader.callAndWait(ctx, NewReadIndex())
	return m.readIndex(), err
}

// Needed returns the raft ids of the members that must keep running so that the group stays available.
func (r Requests) Needed(ctx context.Context) ([]uint64, error) {
	m, err := r.leader.callAndWait(ctx, NewNeeded())
	return m.needed(), err
}

// Purge removes the ready messages of a queue and returns their number.
//
// Errors: queue.ErrNoQueue if the group was in memory, and is lost with its broker; RemoteError; ctx.Err().
func (r Requests) Purge(ctx context.Context, q entry.QueueID) (uint64, error) {
	m, err := r.leader.callAndWait(ctx, NewPurge(q))
	return m.removed(), err
}

// Delete removes a queue from its group and returns how many of its messages were ready. If
// the group does not have the queue, there is no error.
//
// Errors: ErrInUse if ifUnused is set; ErrNotEmpty if ifEmpty is set; ErrDeadLettering if the queue's dead letters
// outlast the deadline of ctx; RemoteError; ctx.Err().
func (r Requests) Delete(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	m, err := r.leader.callAndWait(ctx, NewDelete(q, ifUnused, ifEmpty, false))
	if errors.Is(err, ErrDeadLettering) {
		// Dead-lettering may take a long time. Wait for it in a separate call: a delete call that waited
		// at the leader could delete the queue after ctx has ended.
		err = r.AwaitDeadLetters(ctx, q)
		if errors.Is(err, context.DeadlineExceeded) {
			return 0, ErrDeadLettering
		}
		if err == nil {
			// The last argument says that the wait is over, so the leader doesn't answer ErrDeadLettering again.
			m, err = r.leader.callAndWait(ctx, NewDelete(q, ifUnused, ifEmpty, true))
		}
	}
	if errors.Is(err, queue.ErrNoQueue) {
		return 0, nil
	}
	return m.removed(), err
}

// AwaitDeadLetters waits until a queue's currently pending dead letters are published.
func (r Requests) AwaitDeadLetters(ctx context.Context, q entry.QueueID) error {
	_, err := r.leader.callAndWait(ctx, NewAwaitDeadLetters(q))
	return err
}
