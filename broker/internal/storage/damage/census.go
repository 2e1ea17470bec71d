package damage

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// foundQueue is what a group's log says about one of its queues.
type foundQueue struct {
	id    entry.QueueID
	group entry.GroupID
	// settings has no Vhost if the damage has taken the queue's creation. Its Name is then a guess, or empty.
	settings    queue.Settings
	hasMessages bool
	isStream    bool // it has got messages of the stream protocol
	// arrival is the epoch of the completed move that has brought the queue to the group, or 0.
	arrival uint64
}

// census finds the queues in the logs of all queue groups. It changes no file.
type census struct {
	queues map[entry.QueueID]*foundQueue
	// epoch is the highest index of the topology's log that a queue remembers from a move.
	epoch uint64
}

func takeCensus(l *log.Log) (*census, error) {
	c := &census{queues: make(map[entry.QueueID]*foundQueue)}
	for _, g := range l.Groups() {
		if g == entry.Topology {
			continue
		}
		if err := c.addGroup(l, g); err != nil {
			return nil, fmt.Errorf("group %d: %w", g, err)
		}
	}
	return c, nil
}

// addGroup replays a group up to its first lost entry. The state can't apply later entries, so those are only read.
func (c *census) addGroup(l *log.Log, g entry.GroupID) error {
	_, last, _ := l.Bounds(g)
	state, err := replay(l, g, last.Index, func(*queue.Effects) error { return nil })
	if err != nil {
		return err
	}
	own := groupQueues{g, make(map[entry.QueueID]*foundQueue)}
	for _, info := range state.Infos() {
		stream, _ := state.Streams().Info(info.ID, "")
		q := own.get(info.ID)
		q.settings, q.hasMessages = info.Settings, info.Messages+info.Delayed > 0 || stream.Messages() > 0
		if !info.Arriving {
			q.arrival = info.Number
		}
		c.epoch = max(c.epoch, info.Epoch)
	}
	if err := readAround(l, g, state.Applied()+1, last.Index, own.read, func(uint64) error { return nil }); err != nil {
		return err
	}
	for id, q := range own.byID {
		if other := c.queues[id]; other == nil || q.arrival > other.arrival {
			c.queues[id] = q
		}
	}
	return nil
}

// groupQueues collects the queues of one group.
type groupQueues struct {
	group entry.GroupID
	byID  map[entry.QueueID]*foundQueue
}

func (g groupQueues) get(id entry.QueueID) *foundQueue {
	if g.byID[id] == nil {
		g.byID[id] = &foundQueue{id: id, group: g.group}
	}
	return g.byID[id]
}

// read notes the queues that an entry creates, fills or deletes.
func (g groupQueues) read(e log.Entry) error {
	if e.Kind != 0 || len(e.Payload) == 0 {
		return nil
	}
	var batch queue.Batch
	var op queue.Op
	err := batch.Open(e.Payload)
	for err == nil && batch.NextSubmission() {
		for err == nil && batch.NextOp(&op) {
			switch op.Kind {
			case queue.Create:
				g.get(op.Queue).settings, err = op.Settings()
			case queue.Enqueue, queue.EnqueueExpiring:
				g.noteMessage(&op, e.Payload[op.Offset:][:op.Size])
			case queue.Append, queue.AppendClaimed:
				g.noteStreamMessage(op.Queue)
			case queue.Delete:
				if !op.IfEmpty {
					delete(g.byID, op.Queue)
				}
			}
		}
	}
	if err != nil {
		return err
	}
	return batch.Err()
}

// noteMessage also guesses the name of a queue that has none. The default exchange routes by that name.
func (g groupQueues) noteMessage(op *queue.Op, content []byte) {
	for i := range op.Queues() {
		q := g.get(op.QueueAt(i))
		q.hasMessages = true
		if q.settings.Name != "" || op.Queues() > 1 {
			continue
		}
		if c, err := entry.ParseContent(content); err == nil && len(c.Exchange) == 0 {
			q.settings.Name = string(c.RoutingKey)
		}
	}
}

func (g groupQueues) noteStreamMessage(id entry.QueueID) {
	q := g.get(id)
	q.hasMessages = true
	q.isStream = true
}

// replay returns a group's state as of an index, or of the last entry before a lost one. It passes the effects of each
// entry to the callback.
func replay(l *log.Log, g entry.GroupID, upto uint64, each func(*queue.Effects) error) (*queue.Machine, error) {
	state, _, err := raftgroup.Restore(l, g, queue.NewMachine, queue.Restore)
	if err != nil {
		return nil, err
	}
	var effects queue.Effects
	apply := func(e log.Entry) error {
		if e.Kind != 0 { // A change of members is not for the state.
			e.Payload = nil
		}
		if err := state.Apply(e.Index, e.Payload, &effects); err != nil {
			return err
		}
		return each(&effects)
	}
	err = readAround(l, g, state.Applied()+1, upto, apply, func(uint64) error { return errNoCopy })
	if errors.Is(err, errNoCopy) {
		err = nil
	}
	return state, err
}
