package backups

import (
	"cmp"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// targets maps a queue's id in the backup to the queue that receives its messages.
type targets map[entry.QueueID]*target

type target struct {
	*topology.Queue                 // the record that names the group for the next messages
	messages, bytes uint64          // read from the backup so far
	stored          uint64          // messages that are known to be stored; for a stream, the offset after them
	isFull          bool            // the queue has refused a message
	next            uint64          // a stream's offset after the submitted parts
	removed         figures.Removed // the queue's counts at the last call of countRemoved
}

func (t *target) count(m *backupfile.Message) {
	t.messages++
	t.bytes += uint64(len(m.Content))
}

// follow updates the targets if queues may have changed groups. The gateways would pass the messages on anyway, but
// due times are given on the clock of the target's group.
func (e *enqueuer) follow() error {
	relocations := e.Metadata.Relocations()
	if relocations == e.relocations {
		return nil
	}
	e.relocations = relocations
	return e.updateTargets()
}

// updateTargets waits until all messages so far are stored, and looks up the targets' groups again.
func (e *enqueuer) updateTargets() error {
	if err := e.flush(); err != nil {
		return err
	}
	if err := e.catchUp(e.context); err != nil {
		return err
	}
	e.Metadata.View(func(state *topology.State) {
		for _, to := range e.targets {
			to.Queue = cmp.Or(state.QueueByID(to.ID), to.Queue) // For a deleted queue, see checkDeleted.
		}
	})
	return nil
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
