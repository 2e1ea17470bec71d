package backlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/republish"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

// moveJob moves a set of claimed messages, which consumers can't get during the move. The job runs to
// completion even if the caller stops waiting. If the job stopped early, consumers could get messages
// that are still in flight to their target queues.
type moveJob struct {
	*Store
	user     *login.Identity // see Move.By
	group    *queuegroup.Group
	from, to *topology.Queue // the target is nil if each message goes back to the queue that dead-lettered it
	claimed  []entry.Range
	term     uint64                        // the term in which the messages were claimed
	arrivals map[*topology.Queue][]arrival // by target queue
	result
}

// result is the outcome of a moveJob.
type result struct {
	moved, homeless, refused int
	skipped                  int // the number of messages that were not sent, because their target was full before
	full                     []apitypes.FullQueue
	next                     entry.MessageID // the last message handled, if the size limit ended the job early; otherwise 0
	err                      error
}

// arrival is the result of enqueuing one message.
type arrival struct {
	id     entry.MessageID
	result queue.OpResult
	traced *traces.Traced // nil unless a trace follows the message
}

// errStops is returned when the broker stops while messages are in flight. After that, the broker
// delivers none of those messages.
var errStops = errors.New("the broker stops")

func (j *moveJob) run() result {
	removable, err := j.publish()
	if stay := without(j.claimed, removable); len(stay) > 0 {
		j.group.Operator.Unclaim(j.from.ID, stay, j.term)
	}
	if len(removable) > 0 {
		j.moved = int(entry.Count(removable))
		settled := make(chan error, 1)
		j.Gateways.Get(j.from.Group).Submit(&gateway.Submission{
			Ops: queue.AppendSettle(raftgroup.TakeOps(), j.from.ID, removable), NoTimeout: true, Done: func(outcome raftgroup.Outcome) { settled <- outcome.Err },
		})
		select {
		case settleErr := <-settled:
			err = errors.Join(err, settleErr)
		case <-j.Context.Done():
			err = errors.Join(err, errStops)
		}
	}
	j.err = err
	return j.result
}

// publish enqueues the messages in their target queues, and returns the ids that may be removed
// from the source queue.
func (j *moveJob) publish() ([]entry.Range, error) {
	err := j.send(j.claimed)
	for try := 0; errors.Is(err, republish.ErrMoved) && try < maxFollows; try++ {
		err = j.sendRest()
	}
	if j.Context.Err() != nil {
		return nil, errStops
	}
	var removable []entry.MessageID
	for to, arrivals := range j.arrivals {
		arrived, arriveErr := j.arrived(to, arrivals)
		removable, err = append(removable, arrived...), errors.Join(err, arriveErr)
	}
	return idRanges(removable), err
}

// send enqueues some of the claimed messages, and records their arrivals.
func (j *moveJob) send(ids []entry.Range) error {
	quorums := queueargs.NewAckQuorums(j.Layout.PresentReplicas(), j.AckQuorum)
	p := republish.New(republish.Config{Gateways: j.Gateways, Window: maxBatch, Quorums: &quorums})
	if err := j.addLetters(p, ids); err != nil {
		return err
	}
	return p.Flush(j.Context) // Submissions have their own timeout.
}

// sendRest sends the messages without an arrival again, after a target queue has changed its group.
func (j *moveJob) sendRest() error {
	var arrived []entry.MessageID
	for _, arrivals := range j.arrivals {
		for _, a := range arrivals {
			arrived = append(arrived, a.id)
		}
	}
	if j.to != nil {
		j.to = cmp.Or(j.Metadata.QueueByID(j.to.ID), j.to)
	}
	j.homeless, j.skipped, j.next = 0, 0, 0 // addLetters finds them again.
	return j.send(without(j.claimed, idRanges(arrived)))
}

// arrived counts the results of one target queue, and returns the ids that may be removed from the
// source queue.
func (j *moveJob) arrived(to *topology.Queue, arrivals []arrival) (removable []entry.MessageID, err error) {
	exists, err := j.exists(to)
	if err != nil {
		return nil, err
	}
	for _, a := range arrivals {
		switch {
		case !exists || a.result.Code == queue.NoQueue: // Check both: the queue may have been recreated after the op was applied.
			j.homeless++
		case a.result.Code == queue.OK:
			removable = append(removable, a.id)
			j.trace(a, to)
		default:
			j.refused++
			j.noteFull(to)
		}
	}
	return removable, nil
}

// noteFull lists a target that has refused a message.
func (j *moveJob) noteFull(to *topology.Queue) {
	if !j.isFull(to) && len(j.full) < maxFull {
		now := j.Metadata.Contents.Current(to) // A policy may have limited the queue since it was looked up.
		j.full = append(j.full, apitypes.FullQueue{Queue: to.Name, Limit: queueargs.DescribeLimits(queueargs.Settings(now))})
	}
}

func (j *moveJob) isFull(to *topology.Queue) bool {
	return slices.ContainsFunc(j.full, func(full apitypes.FullQueue) bool { return full.Queue == to.Name })
}

// limitRule returns the rule that keeps a target within its limits. Below the rule's format level, it returns an
// error for a target that could discard messages. That error is temporary, so the move waits for the upgrade.
func (j *moveJob) limitRule(to *topology.Queue) (queue.LimitRule, error) {
	if j.Metadata.FormatLevel() >= topology.LimitRuleLevel {
		return queue.RefuseIfFull, nil
	}
	if s := queueargs.Settings(to); s.MayDiscardNew() {
		return 0, fmt.Errorf("queue '%s' has %s, and could discard messages below format level %d: %s",
			to.Name, queueargs.DescribeLimits(s), topology.LimitRuleLevel, topology.LevelAdvice)
	}
	return queue.OverflowAsSet, nil
}

func (j *moveJob) trace(a arrival, to *topology.Queue) {
	if a.traced == nil {
		return
	}
	step := traces.Step{Kind: traces.Discarded, Reason: traces.Moved, Queue: j.from.Name, Number: uint64(a.id), Queues: []string{to.Name}}
	if j.user != nil {
		step.User = j.user.Name
	}
	a.traced.Report(step)
}

// exists reports whether a queue still exists in its group once all earlier submissions are applied.
// If the queue was deleted, the messages that were sent to it were not stored.
func (j *moveJob) exists(q *topology.Queue) (bool, error) {
	ctx, cancel := context.WithTimeout(j.Context, confirmTime)
	defer cancel()
	_, err := j.Gateways.Get(q.Group).Requests.Count(ctx, q.ID)
	if errors.Is(err, queue.ErrNoQueue) {
		return false, nil
	}
	return err == nil, err
}

// addLetters reads claimed messages and adds them to p.
func (j *moveJob) addLetters(p *republish.Publisher, ids []entry.Range) error {
	found, err := j.group.Deaths.Messages(j.Context, j.from.ID, ids)
	if err != nil {
		return err
	}
	var slot slots.Slot
	reader, size := j.Bodies.Reader(j.Context, &slot), 0
	defer reader.Release()
	for i, m := range found {
		if size += int(m.Ref.Size); i > 0 && size > 2*partBytes {
			j.next = found[i-1].ID
			break
		}
		content, err := reader.Content(j.from.Group, m.Ref)
		if errors.Is(err, log.ErrNotFound) {
			continue // The message was purged.
		}
		if err != nil {
			return err
		}
		l := j.letterTo(j.from, j.to, queue.Annotated(content, m.Annotations))
		if l == nil {
			j.homeless++
			continue
		}
		l.id = m.ID
		if err := j.checkRetry(l); err != nil {
			return err
		}
		to := l.to
		if j.isFull(to) {
			j.skipped++
			continue
		}
		if l.rule, err = j.limitRule(to); err != nil {
			return err
		}
		traced := j.Tap.Of(j.from.Vhost).Match(&traces.Message{
			Exchange: content.Exchange, RoutingKey: content.RoutingKey, Properties: content.Properties, Body: content.Body,
		})
		p.Add([]*topology.Queue{to}, func(ops []byte, _ []entry.QueueID) []byte { return l.append(ops, j.from) },
			func(result queue.OpResult) { j.arrivals[to] = append(j.arrivals[to], arrival{m.ID, result, traced}) })
	}
	return nil
}

// checkRetry checks a retried message: one that goes back to the queue that dead-lettered it. It returns
// apitypes.ErrForbidden unless the user may publish with the message's exchange and routing key. The
// check is needed because both values come from the x-death header, which any publisher can write. A
// message that moves to a queue named by the user keeps its exchange and key, and is not checked.
func (j *moveJob) checkRetry(l *letter) error {
	if j.to != nil || j.user == nil {
		return nil
	}
	q := login.Question{Vhost: j.from.Vhost, Action: users.Write, Kind: topology.ExchangeKind, Name: string(l.exchange)}
	err := j.user.Check(context.Background(), q)
	j.Metadata.View(func(state *topology.State) {
		x := state.Exchange(q.Vhost, q.Name)
		q.Topic, q.Key = x != nil && x.EffectiveKind() == "topic", string(l.key)
	})
	if err == nil && q.Topic {
		err = j.user.Check(context.Background(), q)
	}
	if errors.Is(err, apitypes.ErrForbidden) {
		return fmt.Errorf("message %d: %w", l.id, err)
	}
	return err
}
