package gateway

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// DeleteInSteps replaces Delete at format level 0, where the leader may run release 0.1.0 and not
// know MsgDelete. Messages published between the steps are deleted with the queue, even with
// ifEmpty.
func (c *Client) DeleteInSteps(ctx context.Context, q entry.QueueID, ifUnused, ifEmpty bool) (uint64, error) {
	counts, err := c.Count(ctx, q)
	switch {
	case errors.Is(err, queue.ErrNoQueue):
		return 0, nil
	case err != nil:
		return 0, err
	case ifUnused && counts.Consumers > 0:
		return 0, ErrInUse
	case ifEmpty && counts.Ready > 0:
		return 0, ErrNotEmpty
	}
	if _, err := c.callAndWait(ctx, NewAwaitDeadLetters(q)); err != nil {
		return 0, err
	}
	_, err = c.SubmitAndWait(ctx, queue.AppendDelete(raftgroup.TakeOps(), q, false))
	return counts.Ready, err
}
