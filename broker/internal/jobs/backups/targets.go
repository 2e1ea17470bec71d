package backups

import (
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A leader of release 0.4.0 gives no result for a restored message, even if it lacks the queue. So a restore
// checks afterwards that each queue was still in the group that got the queue's messages.

// lateTime is how long after a queue's relocation its former group may get messages. That group
// passes messages on for at least a minute: see relocation.Config.Keep.
const lateTime = 45 * time.Second

// targets maps a queue's id in the backup to the queue that receives its messages.
type targets map[entry.QueueID]*target

type target struct {
	*topology.Queue                 // the record that names the group for the next messages
	messages, bytes uint64          // submitted so far
	stored          uint64          // messages that are known to be stored; for a stream, the offset after them
	checked         uint64          // the value of target.messages at the last call of updateTargets
	next            uint64          // a stream's offset after the submitted parts
	removed         figures.Removed // the queue's counts at the last call of countRemoved
}

func (t *target) count(m *backupfile.Message) {
	t.messages++
	t.bytes += uint64(len(m.Content))
}

// isStored reports whether the queue is sure to have the messages that were submitted since the last
// check. The arguments are the queue's record now, and the longest time that can have passed since
// the queue changed its group.
func (t *target) isStored(now *topology.Queue, passed time.Duration) bool {
	stayed := now.Group == t.Group && now.Arrival == t.Arrival
	return t.messages == t.checked || stayed || (now.Former == t.Group && passed < lateTime)
}

// follow updates the targets if queues may have changed groups.
func (e *enqueuer) follow() (err error) {
	now := time.Now()
	if relocations := e.Metadata.Relocations(); relocations != e.relocations {
		e.relocations, err = relocations, e.updateTargets()
	}
	e.followed = now
	return err
}

// updateTargets waits until all messages so far are stored, and looks up the targets' groups again.
func (e *enqueuer) updateTargets() (err error) {
	if err := e.flush(); err != nil {
		return err
	}
	if err := e.catchUp(e.context); err != nil {
		return err
	}
	var moved, late []*topology.Queue
	e.Metadata.View(func(state *topology.State) {
		passed := time.Since(e.followed)
		for _, to := range e.targets {
			now := state.QueueByID(to.ID)
			if now == nil {
				continue // See checkDeleted.
			}
			if !to.isStored(now, passed) {
				err = missedMessages(now)
			} else if to.messages > 0 && now.Group != to.Group {
				moved = append(moved, now)
			}
			if to.messages != to.checked && now.Group != to.Group {
				late = append(late, now)
			}
			to.Queue, to.checked = now, to.messages
		}
	})
	if err != nil {
		return err
	}
	// The next messages must not pass those that are on their way from the former group. The wait is
	// bounded, because a consumer may keep an unacked message there.
	ctx, cancel := e.CallContext(e.context)
	defer cancel()
	for _, q := range late {
		if !e.Metadata.Contents.FormerGroupHas(ctx, q) {
			return missedMessages(q)
		}
	}
	for _, q := range moved {
		_, _ = e.Metadata.Contents.AwaitCarried(ctx, q)
	}
	return nil
}

func missedMessages(q *topology.Queue) error {
	return fmt.Errorf("queue %q in vhost %q moved to another group, and may have missed messages", q.Name, q.Vhost)
}

// checkDeleted returns an error if a queue that got messages no longer exists. A queue with x-expires
// may end during every attempt to restore a large backup, so its messages only don't count.
func (e *enqueuer) checkDeleted() (err error) {
	e.Metadata.View(func(state *topology.State) {
		for _, to := range e.targets {
			if to.messages == 0 || state.QueueByID(to.ID) != nil {
				continue
			}
			e.done.Messages -= to.messages
			e.done.Bytes -= to.bytes
			if to.Argument("x-expires") == nil {
				err = Conflict{fmt.Errorf("queue %q in vhost %q was deleted during the restore", to.Name, to.Vhost)}
			}
		}
	})
	return err
}
