package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// submissionBytes is the approximate size of one submission. maxSubmissions bounds the
	// submissions in flight.
	submissionBytes = 256 << 10
	maxSubmissions  = 16
	// alarmTimeout is how long a restore waits for a resource alarm to end.
	alarmTimeout = 30 * time.Second
)

// enqueuer submits messages to their groups, in the order of the backup.
type enqueuer struct {
	*restoration
	context     context.Context
	clocks      map[entry.GroupID]int64 // see clockOf
	relocations uint64                  // value of Metadata.Relocations when the targets were last updated
	overfull    bool                    // a queue has refused a message, so the remaining messages are only counted
}

// enqueue fills the streams, creates the bindings, and enqueues all messages of a backup.
func (j *restoration) enqueue(ctx context.Context, r *backupfile.Reader) error {
	e := &enqueuer{restoration: j, context: ctx}
	e.clocks = make(map[entry.GroupID]int64)
	if err := e.fillStreams(r); err != nil {
		return err
	}
	if err := j.bind(ctx); err != nil {
		return err
	}
	var m backupfile.Message
	for {
		err := r.Next(&m)
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = e.follow()
		}
		if err == nil && m.Keys() != nil {
			err = e.addKeys(m.Keys(), r.Head.Created)
		} else if err == nil {
			err = e.add(&m)
		}
		if err != nil {
			return err
		}
	}
	if err := e.updateTargets(); err != nil {
		return err
	}
	if e.overfull {
		return e.lackOfRoom()
	}
	return e.checkDeleted()
}

// flush submits the pending submissions, and waits for all submissions in flight.
func (e *enqueuer) flush() error {
	if e.publisher.Pending() > 0 {
		if err := e.awaitAlarm(); err != nil {
			return err
		}
	}
	return e.publisher.Flush(e.context)
}

// add appends a message to the pending submissions of its queues' groups. The message has one copy
// per queue. Copies share one op if they go to the same group and have the same state, such as the
// delivery count. Their content is then stored only once.
func (e *enqueuer) add(m *backupfile.Message) error {
	content, err := entry.ParseContent(m.Content)
	if err != nil {
		return err
	}
	if int64(len(content.Body)) > e.MaxMessageSize {
		return fmt.Errorf("a message of %d bytes exceeds --max-message-size %d (the broker lowers that limit when it has too little memory: see serve --check)", len(content.Body), e.MaxMessageSize)
	}
	priority := queueargs.AppendPriority(nil, content.Properties)
	for i := range m.Copies {
		first := m.Copies[i]
		to, wanted := e.targets[first.Queue]
		if !wanted {
			continue // The queue is not selected, or it was deleted during the backup, or this copy was already added.
		}
		queues, takers := []*topology.Queue{to.Queue}, []*target{to}
		to.count(m)
		if e.overfull {
			continue
		}
		rule := e.ruleFor(first.Queue)
		for k := i + 1; k < len(m.Copies); k++ {
			other := m.Copies[k]
			also, wanted := e.targets[other.Queue]
			// The result of a shared op wouldn't say which queue has refused it.
			mayShare := rule != queue.RefuseIfFull && e.ruleFor(other.Queue) == rule
			other.Queue = first.Queue
			if wanted && mayShare && also.Group == to.Group && other == first {
				queues = append(queues, also.Queue)
				takers = append(takers, also)
				also.count(m)
				m.Copies[k].Queue = 0 // Mark the copy as added: no queue has id 0.
			}
		}
		e.done.Messages += uint64(len(queues))
		e.done.Bytes += uint64(len(queues) * len(m.Content))
		state, err := e.appendState(nil, &first, rule, to.Group, content.Properties)
		if err != nil {
			return err
		}
		appendOp := func(ops []byte, to []entry.QueueID) []byte {
			return appendMessage(append(ops, state...), &first, to, priority, m.Content)
		}
		if err := e.publishWith(queues, appendOp, e.countsStored(takers)); err != nil {
			return err
		}
	}
	return nil
}

// countsStored returns the callback for the result of a message's op.
func (e *enqueuer) countsStored(takers []*target) func(queue.OpResult) {
	return func(result queue.OpResult) {
		for _, to := range takers {
			if result.Code == queue.OK {
				to.stored++
			} else if result.Code == queue.Full {
				to.isFull, e.overfull = true, true
			}
		}
	}
}

// publish adds an op for queues of one group, and submits the group's batch if that is full. It
// ignores the op's result, because checkDeleted finds missing queues.
func (e *enqueuer) publish(to []*topology.Queue, appendOp func([]byte, []entry.QueueID) []byte) error {
	return e.publishWith(to, appendOp, nil)
}

// publishWith is like publish, and passes the op's result to the callback.
func (e *enqueuer) publishWith(to []*topology.Queue, appendOp func([]byte, []entry.QueueID) []byte, onResult func(queue.OpResult)) error {
	if e.publisher.Add(to, appendOp, onResult) < submissionBytes {
		return nil
	}
	if err := e.awaitAlarm(); err != nil {
		return err
	}
	return e.publisher.Submit(e.context, to[0].Group)
}

func appendMessage(ops []byte, c *backupfile.Copy, queues []entry.QueueID, priority, content []byte) []byte {
	ops = append(ops, priority...) // This is the op for the priority, or nothing.
	if c.Expires {
		ops = queue.AppendEnqueueExpiring(ops, c.Left, queues, len(content))
	} else {
		ops = queue.AppendEnqueue(ops, queues, len(content))
	}
	return append(ops, content...)
}

// awaitAlarm waits while a resource alarm blocks publishers.
func (e *enqueuer) awaitAlarm() error {
	if alarm := e.AwaitRoom(e.context, alarmTimeout); alarm != "" {
		return cmp.Or(e.context.Err(), fmt.Errorf("publishers have to wait: %s", alarm))
	}
	return nil
}
