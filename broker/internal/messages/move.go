package messages

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// confirmTime is how long somebody waits for messages that are on their way. They go on without him.
	confirmTime = 10 * time.Second
	// mostMoved is how many messages are moved together.
	mostMoved = 1024
)

var (
	// ErrNotFound is that of a queue which is not there.
	ErrNotFound = errors.New("messages: not found")
	// ErrRefused is that of what can't be done as things are.
	ErrRefused = errors.New("messages: refused")
	// ErrForbidden is returned when the user may not publish a message with the exchange and the key of its x-death.
	ErrForbidden = errors.New("messages: forbidden")
	errLate      = errors.New("the queues that messages go to don't confirm them: they are on their way still")
)

// Move is which messages are to go where.
type Move struct {
	User        string // "" for an operator of the machine, who needs no permissions
	Vhost, From string
	Selection
	Until entry.MessageID   // the last one that is meant; 0 for the last that there is
	IDs   []entry.MessageID // only these, ascending, if there are any
	// To is the queue where they go; "" has each go where it came from: to the queue of its newest x-death entry, with the
	// exchange and the routing key that it had there.
	To string
}

// Moved is what has become of messages.
type Moved struct {
	Part
	Until entry.MessageID // that of the move
	Moved int
	// Homeless have no queue to go to, and stay. Refused have met a full queue: they stay, unless it has made dead letters
	// of them again.
	Homeless, Refused int
}

// Move moves a part of the messages.
func (s *Store) Move(ctx context.Context, move Move) (done Moved, err error) {
	if alarm := s.Alarm(); alarm != "" {
		return done, fmt.Errorf("publishers have to wait: %s", alarm)
	}
	if err := s.Metadata.Learn(ctx); err != nil { // The queues here may be gone, and there be others.
		return done, err
	}
	o := &order{Store: s, user: move.User}
	s.Metadata.View(func(state *topology.State) {
		o.from, o.to = state.Queue(move.Vhost, move.From), state.Queue(move.Vhost, move.To)
	})
	switch {
	case o.from == nil:
		return done, fmt.Errorf("%w: there is no queue '%s' in vhost '%s'", ErrNotFound, move.From, move.Vhost)
	case move.To != "" && o.to == nil:
		return done, fmt.Errorf("%w: there is no queue '%s' in vhost '%s'", ErrNotFound, move.To, move.Vhost)
	case o.from.Exclusive || o.to != nil && o.to.Exclusive:
		return done, fmt.Errorf("%w: an exclusive queue is its connection's alone", ErrRefused)
	}
	if o.group = s.Groups.Get(o.from.Group); o.group == nil {
		return done, ErrNotHere
	}
	ids, err := s.selected(ctx, o.group, o.from, move, &done)
	if err != nil || len(ids) == 0 {
		return done, err
	}
	if o.claimed, o.term, err = o.group.Claim(ctx, o.from.ID, ids); err != nil || len(o.claimed) == 0 {
		return done, err
	}
	ended := make(chan result, 1)
	if !s.Spawn(func() { ended <- o.carryOut() }) {
		return done, errors.New("the broker stops")
	}
	patience := time.NewTimer(confirmTime)
	defer patience.Stop()
	select {
	case r := <-ended:
		done.Moved, done.Homeless, done.Refused = r.moved, r.homeless, r.refused
		if r.next > 0 {
			done.Next = r.next
		}
		return done, r.err
	case <-patience.C:
		return done, errLate
	case <-ctx.Done():
		return done, context.Cause(ctx)
	}
}

// selected finds the messages for a part of a move.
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
		if done.Until, err = g.Last(ctx, from.ID); err != nil {
			return nil, err
		}
	}
	size := 0
	done.Part, err = s.each(ctx, from, move.Selection, func(m *queue.Browsed, content *entry.Content) bool {
		if m.ID > done.Until {
			return false
		}
		if !m.Unacked {
			ids = entry.AppendID(ids, m.ID)
			size += len(content.Body) + len(content.Properties) + len(content.BCC)
		}
		return entry.Count(ids) < mostMoved && size < partBytes
	})
	if done.Next >= done.Until {
		done.Next = 0
	}
	return ids, err
}

// without is ranges less those of others, which are parts of them.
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
