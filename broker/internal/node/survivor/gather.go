package survivor

import (
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// gather copies the messages of some of a group's queues to the ends of their targets, and removes those queues.
func gather(from *inheritedGroup, strays map[entry.QueueID]target) error {
	if len(strays) == 0 {
		return nil
	}
	snapshot := from.state.Snapshot()
	snapshot.KeepQueues(func(id entry.QueueID) bool { return strays[id] != target{} })
	c := copier{from: from, now: from.state.Now()}
	backlog := snapshot.Backlog(c.now, nil)
	for m := new(queue.Backlogged); backlog.Next(m); {
		if err := c.copy(m, strays[m.Queue]); err != nil {
			return err
		}
	}
	if err := errors.Join(c.flush(), from.apply(nil)); err != nil {
		return err
	}
	for id := range strays {
		from.tail.Remove(id)
	}
	return nil
}

// copier collects copies of one group's messages in entries for other groups.
type copier struct {
	from   *inheritedGroup
	now    int64 // from which the remaining TTLs and delays are measured
	buffer []byte

	to  *inheritedGroup // gets the next entry
	ops []byte
}

func (c *copier) copy(m *queue.Backlogged, to target) (err error) {
	if to.group != c.to || len(c.ops) >= raftgroup.MaxBatchBytes {
		if err := c.flush(); err != nil {
			return err
		}
		c.to = to.group
	}
	var encoded []byte
	if encoded, c.buffer, err = c.from.log.ReadPart(c.from.id, m.Ref, c.buffer); err != nil {
		return err
	}
	content, err := entry.ParseContent(encoded)
	if err != nil {
		return err
	}
	content = queue.Annotated(content, m.Annotations)
	encoded = content.Append(nil)

	c.ops = queue.AppendRestored(queue.AppendRetryState(c.ops, m.Retry), m)
	if m.Delayed {
		c.ops = queue.AppendDueTime(c.ops, time.Unix(0, c.now).Add(m.DueIn).UnixMilli())
	}
	c.ops = queueargs.AppendPriority(c.ops, content.Properties)
	if m.Expires {
		c.ops = queue.AppendEnqueueExpiring(c.ops, m.Left, []entry.QueueID{to.queue}, len(encoded))
	} else {
		c.ops = queue.AppendEnqueue(c.ops, []entry.QueueID{to.queue}, len(encoded))
	}
	c.ops = append(c.ops, encoded...)
	return nil
}

func (c *copier) flush() error {
	if len(c.ops) == 0 {
		return nil
	}
	payload := batchOf(c.now, c.ops)
	c.ops = c.ops[:0]
	return c.to.store(payload)
}
