package backlog

import (
	"context"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// queueLocks lets one job at a time move messages out of a queue. A job skips the messages that another
// job has claimed. Without the lock, a repeated request would skip the batch that its first try still
// has in flight, and would report success even if that batch failed later.
type queueLocks struct {
	busy sync.Map // from entry.QueueID to a channel that is closed when the lock is released
}

// take waits, for up to confirmTime, until the caller may move messages out of q. The
// caller must call the returned function once, to release the lock.
func (t *queueLocks) take(ctx context.Context, q entry.QueueID) (end func(), err error) {
	timeout := time.After(confirmTime)
	for mine := make(chan struct{}); ; {
		other, isBusy := t.busy.LoadOrStore(q, mine)
		if !isBusy {
			return func() {
				t.busy.Delete(q)
				close(mine)
			}, nil
		}
		select {
		case <-other.(chan struct{}):
		case <-timeout:
			return nil, errUnconfirmed
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
