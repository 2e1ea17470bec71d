package backups

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// appendState appends the ops that give the next message its state in a queue of the given group.
func (e *enqueuer) appendState(ops []byte, c *backupfile.Copy, rule queue.LimitRule, group entry.GroupID, properties []byte) ([]byte, error) {
	retry := queue.RetryState{Acquired: c.Acquired}
	if c.Retry {
		retry.Pause = max(time.UnixMilli(c.Due).Sub(e.Clock.Date()), 0)
	}
	if retry != (queue.RetryState{}) {
		ops = queue.AppendRetryState(ops, retry)
	}
	ops = queue.AppendRestored(ops, &queue.Backlogged{Deliveries: c.Deliveries, Redelivered: c.Redelivered, Dropped: c.Dropped})
	ops = queue.AppendLimitRule(ops, rule)
	if c.Due == 0 || c.Retry {
		return ops, nil
	}
	ahead, err := e.clockOf(group)
	return queue.AppendStampedDueTime(ops, c.Due+ahead, queueargs.StoredStamp(properties)), err
}

// clockOf returns how many milliseconds a group's clock is ahead of the calendar. It asks each group
// once, so that due times keep their order.
func (e *enqueuer) clockOf(group entry.GroupID) (int64, error) {
	if ahead, known := e.clocks[group]; known {
		return ahead, nil
	}
	ctx, cancel := e.CallContext(e.context)
	defer cancel()
	ahead, err := e.Gateways.Get(group).Requests.Ahead(ctx, func(context.Context) (time.Time, error) { return e.Clock.Date(), nil })
	if err != nil {
		return 0, fmt.Errorf("group %d: %w", group, err)
	}
	e.clocks[group] = ahead
	return ahead, nil
}
