package backlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// confirmTime is how long a caller waits for messages in flight. After that time, the move continues
	// in the background.
	confirmTime = 10 * time.Second
	// maxBatch is how many messages are moved together.
	maxBatch = 1024
	// maxFollows is how often a batch follows target queues that have changed their groups.
	maxFollows = 8
	// maxFull bounds the full targets that a move lists. Further ones are offered each message, and refuse it.
	maxFull = 16
)

var (
	errExclusive   = apitypes.Refused("an exclusive queue can be used only by its connection")
	errOtherQueue  = apitypes.Refused("the ids are from another queue, or the queue has moved: list its messages again")
	errUnconfirmed = errors.New("the target queues have not confirmed the messages yet: they are still in flight")
)

// Move is a request to move messages out of a queue.
type Move struct {
	By          *login.Identity // nil for a local operator, who needs no permissions
	Vhost, From string
	Selection
	Until entry.MessageID   // the last message to move; 0 selects the queue's current last message
	IDs   []entry.MessageID // in ascending order; if not empty, only these messages move
	// QueueTag is "", or Part.QueueTag of the listing that the ids come from: see Store.Delete.
	QueueTag string
	// To is the target queue. If it is "", each message goes back to the queue that its newest x-death
	// entry lists, with the exchange and routing key from that entry.
	To string
	// Full lists the targets that have refused messages of earlier parts. They get no more.
	Full []apitypes.FullQueue
}

// Moved is the result of moving messages.
type Moved struct {
	Part
	Until entry.MessageID // the effective Move.Until
	Moved int
	// WithoutQueue counts messages that have no target queue. Refused counts those whose target queue
	// was full. Both stay in the source queue.
	WithoutQueue, Refused int
	Full                  []apitypes.FullQueue // Move.Full, and the targets that this part has found full
}

// Move moves the next part of the selected messages.
func (s *Store) Move(ctx context.Context, move Move) (done Moved, err error) {
	if alarm := s.Room.Await(ctx, 0); alarm != "" {
		return done, apitypes.WithKind(amqp.KindAlarm, fmt.Errorf("publishers have to wait: %s", alarm))
	}
	j, err := s.newJob(ctx, move)
	if err != nil {
		return done, err
	}
	done.Full = move.Full
	unlock, err := s.moving.take(ctx, j.from.ID)
	if err != nil {
		return done, err
	}
	ended := make(chan result, 1)
	if err = j.claim(ctx, move, &done); err != nil || len(j.claimed) == 0 {
		unlock()
		return done, err
	}
	if !s.Spawn(func() { defer unlock(); ended <- j.run() }) {
		unlock()
		return done, errStops
	}
	select {
	case r := <-ended:
		done.Moved, done.WithoutQueue, done.Refused, done.Full = r.moved, r.homeless, r.refused+r.skipped, r.full
		if r.next > 0 {
			done.Next = r.next
		}
		return done, r.err
	case <-time.After(confirmTime):
		return done, errUnconfirmed
	case <-ctx.Done():
		return done, context.Cause(ctx)
	}
}

// Bounds checks a move's queues. It returns the id of the source queue, and the id of the last
// message that the source queue has received; 0 if there was none.
func (s *Store) Bounds(ctx context.Context, move Move) (entry.QueueID, entry.MessageID, error) {
	j, err := s.newJob(ctx, move)
	if err != nil {
		return 0, 0, err
	}
	last, err := j.group.Operator.Last(ctx, j.from.ID)
	return j.from.ID, last, err
}

// newJob looks up a move's queues, and returns a job without messages.
func (s *Store) newJob(ctx context.Context, move Move) (*moveJob, error) {
	if err := s.Metadata.CatchUp(ctx); err != nil { // The local topology may be stale.
		return nil, err
	}
	j := &moveJob{Store: s, user: move.By, arrivals: make(map[*topology.Queue][]arrival)}
	j.full = slices.Clip(move.Full)
	s.Metadata.View(func(state *topology.State) {
		j.from, j.to = state.Queue(move.Vhost, move.From), state.Queue(move.Vhost, move.To)
	})
	switch {
	case j.from == nil:
		return nil, NoQueue(move.Vhost, move.From)
	case move.To != "" && j.to == nil:
		return nil, NoQueue(move.Vhost, move.To)
	case move.QueueTag != "" && move.QueueTag != s.currentTag(j.from):
		return nil, errOtherQueue
	case j.from.Exclusive || (j.to != nil && j.to.Exclusive):
		return nil, errExclusive
	case j.from.IsStream():
		err := apitypes.Refused("queue '%s' is a stream, which keeps its messages: copy them with a shovel", move.From)
		return nil, apitypes.WithKind(amqp.KindIsStream, err)
	}
	if j.group = s.ledGroup(j.from); j.group == nil {
		return nil, ErrNotHere
	}
	return j, nil
}

// claim claims the next messages to move.
func (j *moveJob) claim(ctx context.Context, move Move, done *Moved) error {
	ids, err := j.selected(ctx, j.group, j.from, move, done)
	if err == nil && len(ids) > 0 {
		j.claimed, j.term, err = j.group.Operator.Claim(ctx, j.from.ID, ids)
	}
	return err
}

// selected returns the ids of the next messages to move.
func (s *Store) selected(ctx context.Context, g *queuegroup.Group, from *topology.Queue, move Move, done *Moved) (ids []entry.Range, err error) {
	if len(move.IDs) > 0 {
		for _, id := range move.IDs {
			if id > move.After {
				ids = entry.AppendID(ids, id)
				done.Looked++
			}
		}
		return ids, nil
	}
	if done.Until = move.Until; done.Until == 0 {
		if done.Until, err = g.Operator.Last(ctx, from.ID); err != nil {
			return nil, err
		}
	}
	size := 0
	done.Part, err = s.each(ctx, from, move.Selection, true, func(m *queue.Browsed, content *entry.Content) bool {
		if m.ID > done.Until {
			return false
		}
		if !m.Unacked {
			ids = entry.AppendID(ids, m.ID)
			size += len(content.Body) + len(content.Properties) + len(content.BCC) + len(content.Sections)
		}
		return entry.Count(ids) < maxBatch && size < partBytes
	})
	if done.Next >= done.Until {
		done.Next = 0
	}
	return ids, err
}

// without returns the ids that are in ranges but not in others.
func without(ranges, others []entry.Range) (left []entry.Range) {
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			if !slices.ContainsFunc(others, func(o entry.Range) bool { return o.First <= id && id <= o.Last }) {
				left = entry.AppendID(left, id)
			}
		}
	}
	return left
}

func idRanges(ids []entry.MessageID) (ranges []entry.Range) {
	slices.Sort(ids)
	for _, id := range ids {
		ranges = entry.AppendID(ranges, id)
	}
	return ranges
}

// NoQueue returns the error for a request about the messages of a missing queue.
func NoQueue(vhost, name string) error {
	return apitypes.WithKind(amqp.KindNoQueue, apitypes.NotFound("there is no queue '%s' in vhost '%s'", name, vhost))
}
