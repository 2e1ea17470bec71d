package backlog

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/republish"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// replayBytes is about how many bytes of a history are submitted together.
	replayBytes = 256 << 10
	// A broker copies at most maxLargeReplays histories of more than replayBytes at a time, and
	// maxSmallReplays others. The limits are separate, so that a small history never waits for a large one.
	maxLargeReplays, maxSmallReplays = 2, 32
	// alarmTimeout is how long a bind waits for an alarm to end.
	alarmTimeout = 3 * time.Second
)

// errMoved ends an attempt to copy a history that has changed its group meanwhile.
var errMoved = errors.New("the history has moved to another group")

// replayJob copies a history to the destination of one binding.
type replayJob struct {
	*Store
	binding *topology.Binding
	history *topology.Queue
	// submitted counts the messages that all attempts have submitted. A later attempt skips them.
	submitted map[fingerprint]int
	// arrived counts the messages that a queue has accepted, and refused those that met a full queue.
	arrived, refused uint64
}

// Replay copies the messages in the history of a new binding's source to the binding's destination,
// oldest first. It does nothing if the source has no history. Unlike the other methods, Replay works on
// any broker. It returns the number of messages that a queue has accepted, also with an error. If an
// alarm stops the copy, the error wraps an *amqp.Error.
func (s *Store) Replay(ctx context.Context, b *topology.Binding) (arrived uint64, err error) {
	j := &replayJob{Store: s, binding: b, submitted: make(map[fingerprint]int)}
	s.Metadata.View(func(state *topology.State) {
		if wanted := state.Exchange(b.Vhost, b.Source).HistoryQueue(); wanted != nil {
			j.history = state.RegisteredQueue(b.Vhost, wanted.Name)
		}
	})
	if j.history == nil {
		return 0, nil
	}
	for err = errMoved; errors.Is(err, errMoved); {
		err = j.attempt(ctx)
	}
	if j.refused > 0 {
		s.Logger.Warn("a full queue refused messages of a recent history",
			"vhost", b.Vhost, "exchange", b.Source, "destination", b.Destination, "messages", j.refused)
	}
	if err != nil {
		err = fmt.Errorf("copying the history of exchange '%s' in vhost '%s': %w", b.Source, b.Vhost, err)
	}
	return j.arrived, err
}

// AwaitAlarm waits briefly for an alarm to end. It returns the alarm's description if it doesn't end,
// and otherwise "".
func (s *Store) AwaitAlarm(ctx context.Context) string {
	return s.Room.Await(ctx, alarmTimeout)
}

// fingerprint identifies a message by its content. A message's reference differs from group to group.
type fingerprint [4]uint64

var fingerprintSeed = maphash.MakeSeed()

func fingerprintOf(c *entry.Content) (f fingerprint) {
	for i, part := range [...][]byte{c.Exchange, c.RoutingKey, c.Properties, c.Body} {
		f[i] = maphash.Bytes(fingerprintSeed, part)
	}
	return f
}

// attempt makes one attempt to copy the history.
func (j *replayJob) attempt(ctx context.Context) (err error) {
	if j.history, err = j.Metadata.Histories.AwaitHistory(ctx, j.history); err != nil {
		return err
	}
	group := j.history.Group
	refs, err := j.Gateways.Get(group).Here.Browse(ctx, j.history.ID, j.history.HistoryLength())
	if err != nil {
		return err
	}
	running := j.replaysLike(refs)
	if err := j.acquire(ctx, running); err != nil {
		return err
	}
	defer func() { <-running }()
	reader := j.Bodies.Reader(ctx, new(slots.Slot))
	defer reader.Release()
	reader.Expect(upcomingRefs{group, refs})
	p, skip := republish.New(republish.Config{Gateways: j.Gateways, Window: 1}), maps.Clone(j.submitted)
	var batch []fingerprint // the messages that are pending in p
	for _, ref := range refs {
		c, err := reader.Content(group, ref)
		if errors.Is(err, log.ErrNotFound) {
			continue // Newer messages have pushed this one out, or submit will find that the history has moved.
		} else if err != nil {
			return err
		}
		f := fingerprintOf(&c)
		if skip[f] > 0 {
			skip[f]--
			continue
		}
		if j.add(p, &c) {
			batch = append(batch, f)
		}
		if p.Pending() >= replayBytes {
			if err := j.submit(ctx, p, batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return j.submit(ctx, p, batch)
}

// acquire takes a place in a semaphore. The jobs that wait for a place also wait for an alarm, all at
// the same time. If they did that in turn, the last ones would time out before they are refused.
func (j *replayJob) acquire(ctx context.Context, running chan<- struct{}) error {
	for {
		changed := j.Room.NextChange()
		if len(running) == cap(running) && j.Room.Alarm() != "" {
			if err := j.checkAlarm(ctx); err != nil {
				return err
			}
		}
		select {
		case running <- struct{}{}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// checkAlarm returns an error if an alarm doesn't end in time. The binding stays, because another client
// may have made the same binding, and may rely on it.
func (j *replayJob) checkAlarm(ctx context.Context) error {
	if alarm := j.AwaitAlarm(ctx); alarm != "" {
		return amqp.PreconditionFailed("%s: the new binding got only %s of the recent history: unbind, and bind again later", alarm, base.Plural(j.arrived, "message")).
			OfKind(amqp.KindAlarm)
	}
	return nil
}

// replaysLike returns the semaphore for a history with the given messages.
func (s *Store) replaysLike(refs []entry.Ref) chan struct{} {
	size := 0
	for _, ref := range refs {
		if size += int(ref.Size); size > replayBytes {
			return s.largeReplays
		}
	}
	return s.smallReplays
}

// route returns the queues that a message reaches through the binding, by group. It also returns the
// op that must precede each enqueue if the message passes deduplicating exchanges.
func (j *replayJob) route(c *entry.Content) (to map[entry.GroupID][]*topology.Queue, deduplicated []byte) {
	var passed []topology.Deduplicated
	exchange, m := "", topology.Message{Key: []byte(j.binding.Destination)}
	if j.binding.ToExchange {
		raw, _ := amqp.RawProperties(c.Properties).Headers()
		headers, _ := raw.Parse() // A table that can't be parsed counts as empty, as in a publish.
		more, _, _ := queueargs.TakeKeys(maps.Clone(headers))
		exchange = j.binding.Destination
		m = topology.Message{
			Key: c.RoutingKey, More: more, Headers: func() amqp.Table { return headers }, Properties: c.Properties,
			Chance: base.RandomID(), Deduplicated: &passed,
		}
	}
	to = make(map[entry.GroupID][]*topology.Queue)
	j.Metadata.View(func(state *topology.State) {
		queues, _, _ := state.RouteMessage(j.binding.Vhost, []byte(exchange), m, nil) // A deleted destination needs no messages.
		for _, q := range queues {
			to[q.Group] = append(to[q.Group], q)
		}
		if len(passed) > 0 {
			deduplicated = queueargs.DeduplicatedOp(passed, len(queues))
		}
	})
	return to, deduplicated
}

// add adds the copies of a message to p. It reports whether the binding routes the message to any queue.
func (j *replayJob) add(p *republish.Publisher, c *entry.Content) bool {
	to, deduplicated := j.route(c)
	appendOp := func(ops []byte, to []entry.QueueID) []byte {
		properties := c.Field()
		ops = queueargs.AppendPublish(append(ops, deduplicated...), to, c.Exchange, c.RoutingKey, properties, len(c.Body))
		return append(ops, c.Body...)
	}
	accepted := false // A message counts once, however many groups take it.
	for _, queues := range to {
		p.Add(queues, appendOp, func(result queue.OpResult) {
			if result.Code == queue.Full {
				j.refused++
			} else if result.Code == queue.OK && !accepted {
				accepted = true
				j.arrived++
			}
		})
	}
	return len(to) > 0
}

// submit submits a batch, and counts its results. It returns errMoved instead if the history has left
// its group. The batch may then lack messages, because that group has dropped them.
func (j *replayJob) submit(ctx context.Context, p *republish.Publisher, batch []fingerprint) error {
	if moved, err := j.Metadata.Contents.HasRelocated(ctx, j.history); err != nil {
		return err
	} else if moved {
		return errMoved
	}
	if len(batch) == 0 {
		return nil
	}
	if err := j.checkAlarm(ctx); err != nil {
		return err
	}
	for _, f := range batch {
		j.submitted[f]++
	}
	return p.Flush(ctx)
}

// upcomingRefs implements gateway.UpcomingBodies, so that a broker without a copy of the group fetches
// many messages at a time.
type upcomingRefs struct {
	group entry.GroupID
	refs  []entry.Ref
}

func (u upcomingRefs) Len() int { return len(u.refs) }

func (u upcomingRefs) At(i int) (entry.GroupID, entry.Ref, bool) { return u.group, u.refs[i], true }
