package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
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
	pending     map[entry.GroupID]*gateway.Submission
	slots       chan struct{}           // semaphore: one element per submission in flight
	clocks      map[entry.GroupID]int64 // see clockOf
	relocations uint64                  // value of Metadata.Relocations when the targets were last updated
	followed    time.Time               // when the targets were last known to be up to date

	rooms    map[entry.QueueID]*room // plan.tighter, by the id in the backup
	overfull bool                    // a room is exceeded, so the remaining messages are only counted

	mu  sync.Mutex
	err error // the error of the first failed submission
}

// enqueue enqueues all remaining messages of a backup.
func (j *restoration) enqueue(ctx context.Context, r *backupfile.Reader) error {
	e := &enqueuer{restoration: j, context: ctx, pending: make(map[entry.GroupID]*gateway.Submission), slots: make(chan struct{}, maxSubmissions)}
	e.clocks, e.rooms = make(map[entry.GroupID]int64), make(map[entry.QueueID]*room)
	for _, one := range j.plan.tighter {
		e.rooms[one.of.ID] = one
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
	if e.overfull {
		for _, one := range j.plan.tighter {
			if one.exceeded() {
				j.plan.conflict("%s", one)
			}
		}
		return errors.New(j.plan.listConflicts())
	}
	if err := e.updateTargets(); err != nil {
		return err
	}
	return e.checkDeleted()
}

// flush submits the pending submissions, and waits for all submissions in flight.
func (e *enqueuer) flush() error {
	for group := range e.pending {
		if err := e.submit(group); err != nil {
			return err
		}
	}
	for range cap(e.slots) {
		if err := e.take(); err != nil {
			return err
		}
	}
	for range cap(e.slots) {
		<-e.slots
	}
	return nil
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
	for _, c := range m.Copies {
		if r := e.rooms[c.Queue]; r != nil {
			r.used = [2]uint64{r.used[0] + 1, r.used[1] + uint64(len(content.Body))}
			e.overfull = e.overfull || r.exceeded()
		}
	}
	if e.overfull {
		return nil
	}
	if len(content.BCC) > 0 && e.Metadata.FormatLevel() < 2 {
		m.CutBCC() // A broker that runs version 0.2.0 would send the BCC routing keys to consumers.
	}
	priority := queueargs.AppendPriority(nil, content.Properties)
	for i := range m.Copies {
		first := m.Copies[i]
		to, wanted := e.targets[first.Queue]
		if !wanted {
			continue // The queue is not selected, or it was deleted during the backup, or this copy was already added.
		}
		queues := []entry.QueueID{to.ID}
		to.count(m)
		quorum := to.quorum
		for k := i + 1; k < len(m.Copies); k++ {
			other := m.Copies[k]
			also, wanted := e.targets[other.Queue]
			if other.Queue = first.Queue; wanted && also.Group == to.Group && other == first {
				queues = append(queues, also.ID)
				also.count(m)
				quorum = e.stronger(quorum, also.quorum)
				m.Copies[k].Queue = 0 // Mark the copy as added: no queue has id 0.
			}
		}
		e.done.Messages += uint64(len(queues))
		e.done.Bytes += uint64(len(queues) * len(m.Content))
		s := e.pendingFor(to.Group, quorum)
		if s.Ops, err = e.appendState(s.Ops, &first, to.Group, content.Properties); err != nil {
			return err
		}
		s.Ops = appendMessage(s.Ops, &first, queues, priority, m.Content)
		if len(s.Ops) >= submissionBytes {
			if err := e.submit(to.Group); err != nil {
				return err
			}
		}
	}
	return nil
}

// pendingFor returns a group's pending submission, whose quorum is at least the given one.
func (e *enqueuer) pendingFor(group entry.GroupID, quorum replicate.Quorum) *gateway.Submission {
	s := e.pending[group]
	if s == nil {
		s = &gateway.Submission{Ops: raftgroup.TakeOps(), Quorum: quorum, NoTimeout: true}
		e.pending[group] = s
	}
	s.Quorum = e.stronger(s.Quorum, quorum)
	return s
}

func (e *enqueuer) stronger(a, b replicate.Quorum) replicate.Quorum {
	return queueargs.NewAckQuorums(e.Layout.PresentCopies(), e.AckQuorum).Stronger(a, b)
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

// submit sends a group's pending submission as soon as a slot is free.
func (e *enqueuer) submit(group entry.GroupID) error {
	s := e.pending[group]
	delete(e.pending, group)
	if err := e.awaitAlarm(); err != nil {
		return err
	}
	if err := e.take(); err != nil {
		return err
	}
	s.Done = func(o raftgroup.Outcome) {
		if o.Err != nil {
			e.mu.Lock()
			e.err = errors.Join(e.err, fmt.Errorf("group %d: %w", group, o.Err))
			e.mu.Unlock()
		}
		<-e.slots
	}
	e.Gateways.Get(group).Submit(s)
	return nil
}

// take acquires a slot for one submission.
func (e *enqueuer) take() error {
	select {
	case e.slots <- struct{}{}:
		return e.failed()
	case <-e.context.Done():
		return context.Cause(e.context)
	}
}

func (e *enqueuer) failed() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}

// awaitAlarm waits while a resource alarm blocks publishers.
func (e *enqueuer) awaitAlarm() error {
	alarm := e.Alarm()
	for since := time.Now(); alarm != ""; alarm = e.Alarm() {
		if time.Since(since) > alarmTimeout {
			return fmt.Errorf("publishers have to wait: %s", alarm)
		}
		if err := base.Sleep(e.context, time.Second); err != nil {
			return err
		}
	}
	return nil
}
