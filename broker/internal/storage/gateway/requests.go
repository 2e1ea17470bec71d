package gateway

import (
	"context"
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Requests owns the requests to a group's leader that change nothing in the Client. Each method builds
// a call, waits for the answer, and decodes it.
type Requests struct{ leader caller }

// caller sends a call to a group's leader, and waits for the answer. With an error,
// callAndWait returns an empty reply, never nil. So a method may decode the answer without checking the error, and
// gets zero values.
type caller interface {
	callAndWait(context.Context, groupmsg.Body) (*groupmsg.Reply, error)
}

// Count returns the counts of a queue. They reflect all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) Count(ctx context.Context, q entry.QueueID) (groupmsg.QueueCounts, error) {
	return countsIn(r.leader.callAndWait(ctx, groupmsg.Count{Queue: q, Reading: groupmsg.Strict}))
}

// PendingCount is a question that AskCount has sent.
type PendingCount struct{ pending pendingCall }

// AskCount is like Requests.Count, but doesn't block, and the Reading may let the leader skip some waits. The caller
// must call the result's Await.
func AskCount(c *Client, q entry.QueueID, reading groupmsg.Reading) PendingCount {
	pending := newPendingCall(groupmsg.Count{Queue: q, Reading: reading})
	c.call(pending.call, nil)
	return PendingCount{pending}
}

// Await waits for the answer.
func (p PendingCount) Await(ctx context.Context) (groupmsg.QueueCounts, error) {
	return countsIn(p.pending.await(ctx))
}

func countsIn(m *groupmsg.Reply, err error) (groupmsg.QueueCounts, error) {
	var counts [1]groupmsg.QueueCounts
	if err == nil {
		err = m.Counts(counts[:])
	}
	return counts[0], err
}

// MaxCounted is the maximum number of queues in one groupmsg.CountNow.
const MaxCounted = 4096

// CountNow returns the leader's current counts, in the same order as the given queues. It doesn't
// wait for submissions in flight, and is meant for monitoring.
func (r Requests) CountNow(ctx context.Context, queues []entry.QueueID) ([]groupmsg.QueueCounts, error) {
	counts := make([]groupmsg.QueueCounts, len(queues))
	for start := 0; start < len(queues); start += MaxCounted {
		end := min(start+MaxCounted, len(queues))
		m, err := r.leader.callAndWait(ctx, groupmsg.CountNow{Queues: slices.Clone(queues[start:end])})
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
	m, err := r.leader.callAndWait(ctx, groupmsg.HasMember{ID: id})
	return m.Membership().IsMember, err
}

// ReadIndex returns an index of the topology that covers all entries that were committed before the call.
func (r Requests) ReadIndex(ctx context.Context) (uint64, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.ReadIndex{})
	return m.Committed().Index, err
}

// Needed returns the raft ids of the members that must keep running so that the group stays available.
func (r Requests) Needed(ctx context.Context) ([]uint64, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.AskNeeded{})
	return m.Needed().IDs, err
}

// Purge removes the ready messages of a queue and returns their number.
//
// Errors: queue.ErrNoQueue if the group was in memory, and is lost with its broker; RemoteError; ctx.Err().
func (r Requests) Purge(ctx context.Context, q entry.QueueID) (uint64, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.Purge{Queue: q})
	return m.Removed().Messages, err
}

// Delete removes a queue from its group and returns how many of its messages were ready. If
// the group does not have the queue, there is no error.
//
// Errors: ErrInUse if ifUnused is set; ErrNotEmpty if ifEmpty is set; ErrDeadLettering if the queue's dead letters
// outlast the deadline of ctx; RemoteError; ctx.Err().
func (r Requests) Delete(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	request := groupmsg.Delete{Queue: q, IfUnused: ifUnused, IfEmpty: ifEmpty}
	m, err := r.leader.callAndWait(ctx, request)
	if errors.Is(err, groupmsg.ErrDeadLettering) {
		// Dead-lettering may take a long time. Wait for it in a separate call: a delete call that waited
		// at the leader could delete the queue after ctx has ended.
		err = r.AwaitDeadLetters(ctx, q)
		if errors.Is(err, context.DeadlineExceeded) {
			return 0, groupmsg.ErrDeadLettering
		}
		if err == nil {
			request.DeadLettered = true
			m, err = r.leader.callAndWait(ctx, request)
		}
	}
	if errors.Is(err, queue.ErrNoQueue) {
		return 0, nil
	}
	return m.Removed().Messages, err
}

// AwaitDeadLetters waits until a queue's currently pending dead letters are published.
func (r Requests) AwaitDeadLetters(ctx context.Context, q entry.QueueID) error {
	_, err := r.leader.callAndWait(ctx, groupmsg.AwaitDeadLetters{Queue: q})
	return err
}

// Changes asks the leader which queues have changed since the answer that the cursor identifies. If the call fails,
// all queues count as changed.
func (r Requests) Changes(ctx context.Context, since groupmsg.Cursor) groupmsg.Changes {
	m, err := r.leader.callAndWait(ctx, groupmsg.AskChanges{Since: since})
	if err != nil {
		return groupmsg.Changes{All: true}
	}
	return m.Changes()
}

// AwaitDemand waits until a queue's demand differs from the argument "known", and returns the demand. After a long
// wait it may also return an unchanged demand. A queue has demand if it has no ready message, although one of its
// consumers could take one.
//
// Errors: queue.ErrNoQueue, also if the queue has left for another group; ctx.Err().
func (r Requests) AwaitDemand(ctx context.Context, q entry.QueueID, known bool) (bool, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.AwaitDemand{Queue: q, Known: known})
	return m.Demand().Exists, err
}

// Browse returns the references of a queue's last messages, oldest first. The messages stay in the
// queue. A queue that the group does not have counts as empty.
func (r Requests) Browse(ctx context.Context, q entry.QueueID, limit int) ([]entry.Ref, error) {
	m, err := r.leader.callAndWait(ctx, groupmsg.Browse{Queue: q, Limit: limit})
	if err != nil {
		return nil, err
	}
	places, err := m.Places()
	return places.Refs, err
}
