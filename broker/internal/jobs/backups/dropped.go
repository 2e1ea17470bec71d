package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// A restore pushes no message over a length limit: see room.go. But messages expire meanwhile, and a client's publish
// or a new policy may make a queue drop some. To report those, a restore compares the queues' counts of removed messages.

// dropReasons are the reasons for which a queue removes messages on its own.
var dropReasons = []figures.Removal{figures.Expired, figures.OverLengthLimit, figures.OverDeliveryLimit}

// deadLetterTime bounds the wait for the dead letters of all queues, because their targets may be down.
const deadLetterTime = 10 * time.Second

// countRemoved updates each target's counts of removed messages.
func (j *restoration) countRemoved(ctx context.Context) error {
	patient, cancel := context.WithTimeout(ctx, deadLetterTime)
	defer cancel()
	return eachConcurrently(ctx, slices.Collect(maps.Values(j.targets)), func(ctx context.Context, to *target) error {
		ctx, cancel := j.CallContext(ctx)
		defer cancel()
		group := j.Gateways.Get(to.Group)
		if group == nil {
			return nil
		}
		counts, err := group.Requests.Count(ctx, to.ID)
		if err == nil && counts.Unacked > 0 { // A dead message counts as unacked until its removal is committed.
			_ = group.Requests.AwaitDeadLetters(patient, to.ID)
			counts, err = group.Requests.Count(ctx, to.ID)
		}
		if err == nil {
			to.removed = counts.Removed
		} else if !errors.Is(err, queue.ErrNoQueue) { // See checkDeleted.
			return fmt.Errorf("queue %q in vhost %q: %w", to.Name, to.Vhost, err)
		}
		return nil
	})
}

// findDropped lists the messages that the targets have dropped since the last call of countRemoved.
func (j *restoration) findDropped(ctx context.Context) error {
	before := make(map[*target]figures.Removed)
	for _, to := range j.targets {
		before[to] = to.removed
	}
	if err := j.countRemoved(ctx); err != nil {
		return err
	}
	for to, was := range before {
		for _, why := range dropReasons {
			if now := to.removed[why]; now > was[why] {
				dropped := apitypes.Dropped{Vhost: to.Vhost, Queue: to.Name, Reason: why.String(), Messages: now - was[why]}
				j.done.Dropped = append(j.done.Dropped, dropped)
			}
		}
	}
	base.SortStable(j.done.Dropped, func(a, b apitypes.Dropped) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Queue, b.Queue))
	})
	return nil
}
