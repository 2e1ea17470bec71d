package messages

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/slots"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// order moves a set of claimed messages. It runs to completion even if the caller leaves; otherwise
// consumers could get messages that are in flight.
type order struct {
	*Store
	user     string // see Move.User
	group    *queuegroup.Group
	from, to *topology.Queue // to is nil if each message goes back to where it died
	claimed  []entry.Range
	term     uint64 // the term in which the messages were claimed
	died     int    // messages that a full target queue dead-lettered
	result
}

// result is the outcome of an order.
type result struct {
	moved, homeless, refused int
	next                     entry.MessageID // the last message handled if the size limit cut the order short; else 0
	err                      error
}

// batch holds the messages for one group.
type batch struct {
	submission raftgroup.Submission
	letters    []*letter // one for each op, without contents
}

// errStops is returned when the broker stops while messages are in flight. The broker delivers none
// of them after that.
var errStops = errors.New("the broker stops")

func (o *order) carryOut() result {
	there, err := o.publish()
	if stay := without(o.claimed, there); len(stay) > 0 {
		o.group.Unclaim(o.from.ID, stay, o.term)
	}
	if len(there) > 0 {
		o.moved = int(entry.Count(there)) - o.died
		settled := make(chan error, 1)
		o.Gateways.Get(o.from.Group).Submit(&raftgroup.Submission{
			Ops: queue.AppendSettle(raftgroup.TakeOps(), o.from.ID, there), NoTimeout: true, Done: func(outcome raftgroup.Outcome) { settled <- outcome.Err },
		})
		select {
		case settleErr := <-settled:
			err = errors.Join(err, settleErr)
		case <-o.Context.Done():
			err = errors.Join(err, errStops)
		}
	}
	o.err = err
	return o.result
}

// publish enqueues the messages in their target queues, and returns the ids that may be removed
// from the source queue.
func (o *order) publish() ([]entry.Range, error) {
	batches, err := o.address()
	if err != nil {
		return nil, err
	}
	type answer struct {
		*batch
		raftgroup.Outcome
	}
	answers := make(chan answer, len(batches))
	for group, b := range batches {
		b.submission.Done = func(outcome raftgroup.Outcome) { answers <- answer{b, outcome.Clone()} }
		o.Gateways.Get(group).Submit(&b.submission)
	}
	var there []entry.MessageID
	for range batches {
		select {
		case a := <-answers: // Submissions have their own timeout.
			arrived, arriveErr := o.arrived(a.letters, &a.Outcome)
			there, err = append(there, arrived...), errors.Join(err, arriveErr)
		case <-o.Context.Done():
			return nil, errStops
		}
	}
	return idRanges(there), err
}

// arrived counts the outcomes of a batch, and returns the ids that may be removed from the source
// queue.
func (o *order) arrived(letters []*letter, outcome *raftgroup.Outcome) (there []entry.MessageID, err error) {
	if outcome.Err != nil {
		return nil, outcome.Err
	}
	exists := make(map[entry.QueueID]bool)
	for _, l := range letters {
		if _, known := exists[l.to.ID]; !known {
			if exists[l.to.ID], err = o.exists(l.to); err != nil {
				return nil, err
			}
		}
	}
	for i, l := range letters {
		switch isFull := slices.ContainsFunc(outcome.Ops, func(r queue.OpResult) bool { return r.Op == i && r.Code != queue.OK }); {
		case !exists[l.to.ID]:
			o.homeless++
		case isFull && !diesAgain(l.to):
			o.refused++
		case isFull:
			o.refused++
			o.died++
			there = append(there, l.id)
		default:
			there = append(there, l.id)
		}
	}
	return there, nil
}

// exists reports whether a queue still exists in its group after all earlier submissions. A message
// sent to a deleted queue was not stored.
func (o *order) exists(q *topology.Queue) (bool, error) {
	ctx, cancel := context.WithTimeout(o.Context, confirmTime)
	defer cancel()
	_, err := o.Gateways.Get(q.Group).Count(ctx, q.ID)
	if errors.Is(err, queue.ErrNoQueue) {
		return false, nil
	}
	return err == nil, err
}

// diesAgain reports whether a full queue dead-letters the messages that it refuses, which creates
// another copy of them.
func diesAgain(q *topology.Queue) bool {
	_, _, _, deadLetters := queueargs.DeadLetterExchange(q)
	return deadLetters && queueargs.Settings(q).Overflow == queue.RejectPublishDLX
}

// address reads the claimed messages and builds one batch of ops for each target group.
func (o *order) address() (map[entry.GroupID]*batch, error) {
	found, err := o.group.Messages(o.Context, o.from.ID, o.claimed)
	if err != nil {
		return nil, err
	}
	var slot slots.Slot
	reader := o.Bodies.Reader(o.Context, &slot)
	defer reader.Rest()
	batches, quorums, size := make(map[entry.GroupID]*batch), queueargs.NewAckQuorums(o.Layout.PresentCopies(), o.AckQuorum), 0
	for i, m := range found {
		if size += int(m.Ref.Size); i > 0 && size > 2*partBytes {
			o.next = found[i-1].ID
			break
		}
		content, err := reader.Content(o.from.Group, m.Ref)
		if errors.Is(err, log.ErrNotFound) {
			continue // It was purged.
		}
		if err != nil {
			return nil, err
		}
		l := o.letterTo(o.from, o.to, content)
		if l == nil {
			o.homeless++
			continue
		}
		l.id = m.ID
		if err := o.checkRetry(l); err != nil {
			return nil, err
		}
		b := batches[l.to.Group]
		if b == nil {
			b = &batch{submission: raftgroup.Submission{Ops: raftgroup.TakeOps(), Quorum: replicate.QuorumMajority}}
			batches[l.to.Group] = b
		}
		b.submission.Quorum = quorums.Stronger(b.submission.Quorum, quorums.OfQueue(l.to))
		b.submission.Ops = l.append(b.submission.Ops, o.from)
		b.letters = append(b.letters, &letter{id: l.id, to: l.to})
	}
	return batches, nil
}

// checkRetry returns ErrForbidden unless the user may publish with a retried message's exchange and
// routing key. Both come from x-death, which any publisher can write. A message that moves to a
// named queue keeps its exchange and key, and is not checked.
func (o *order) checkRetry(l *letter) error {
	if o.to != nil || o.user == "" {
		return nil
	}
	vhost, exchange := o.from.Vhost, string(l.exchange)
	var refusal *amqp.Error
	o.Metadata.View(func(state *topology.State) {
		refusal = cmp.Or(
			state.CheckAccess(o.user, vhost, topology.Write, topology.ExchangeKind, exchange),
			state.CheckTopics(o.user, topology.Write, state.Exchange(vhost, exchange), string(l.key)),
		)
	})
	if refusal != nil {
		return fmt.Errorf("%w: message %d: %s", ErrForbidden, l.id, refusal.Text)
	}
	return nil
}
