package backlog

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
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
	// alarmTimeout is how long a bind waits for an alarm to end, and alarmPoll is how often it looks.
	alarmTimeout, alarmPoll = 3 * time.Second, 50 * time.Millisecond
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
	s.CheckMemory(ctx) // Copying memory is so fast that the periodic check would come too late.
	alarm := s.Alarm()
	for until := time.Now().Add(alarmTimeout); alarm != "" && time.Now().Before(until) && base.Sleep(ctx, alarmPoll) == nil; {
		alarm = s.Alarm()
	}
	return alarm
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
	if j.history, err = j.Metadata.AwaitHistory(ctx, j.history); err != nil {
		return err
	}
	group := j.history.Group
	refs, err := j.Gateways.Get(group).Browse(ctx, j.history.ID, j.history.HistoryLength())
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
	skip, batch := maps.Clone(j.submitted), replayBatch{}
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
		to, deduplicated := j.route(&c)
		if batch.add(&c, f, to, deduplicated); batch.size >= replayBytes {
			if err := j.submit(ctx, batch); err != nil {
				return err
			}
			batch = replayBatch{}
		}
	}
	return j.submit(ctx, batch)
}

// acquire takes a place in a semaphore. The jobs that wait for a place also wait for an alarm, all at
// the same time. If they did that in turn, the last ones would time out before they are refused.
func (j *replayJob) acquire(ctx context.Context, running chan<- struct{}) error {
	for {
		select {
		case running <- struct{}{}:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(alarmPoll):
			if err := j.checkAlarm(ctx); err != nil {
				return err
			}
		}
	}
}

// checkAlarm returns an error if an alarm doesn't end in time. The binding stays, because another client
// may have made the same binding, and may rely on it.
func (j *replayJob) checkAlarm(ctx context.Context) error {
	if alarm := j.AwaitAlarm(ctx); alarm != "" {
		return amqp.PreconditionFailed("%s: the new binding got only %d messages of the recent history: unbind, and bind again later", alarm, j.arrived)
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
func (j *replayJob) route(c *entry.Content) (to map[entry.GroupID][]entry.QueueID, deduplicated []byte) {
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
	to = make(map[entry.GroupID][]entry.QueueID)
	j.Metadata.View(func(state *topology.State) {
		queues, _, _ := state.RouteMessage(j.binding.Vhost, []byte(exchange), m, nil) // A deleted destination needs no messages.
		for _, q := range queues {
			to[q.Group] = append(to[q.Group], q.ID)
		}
		if len(passed) > 0 {
			deduplicated = queueargs.DeduplicatedOp(passed, len(queues))
		}
	})
	return to, deduplicated
}

// replayBatch holds the copies that are submitted together.
type replayBatch struct {
	parts    map[entry.GroupID]replayPart
	messages []fingerprint // only those that reach a queue
	size     int           // of the ops, in bytes
}

// replayPart holds a batch's ops for one group.
type replayPart struct {
	ops      []byte
	messages []int // for each op, the index of its message in replayBatch.messages
}

func (b *replayBatch) add(c *entry.Content, f fingerprint, to map[entry.GroupID][]entry.QueueID, deduplicated []byte) {
	if len(to) == 0 {
		return
	}
	if b.parts == nil {
		b.parts = make(map[entry.GroupID]replayPart)
	}
	for group, queues := range to {
		p := b.parts[group]
		ops := append(p.ops, deduplicated...)
		ops = queueargs.AppendPublish(ops, queues, c.Exchange, c.RoutingKey, entry.WithBCC(c.Properties, c.BCC), len(c.Body))
		ops = append(ops, c.Body...)
		b.size += len(ops) - len(p.ops)
		b.parts[group] = replayPart{ops, append(p.messages, len(b.messages))}
	}
	b.messages = append(b.messages, f)
}

// submit submits a batch, and counts its results. It returns errMoved instead if the history has left
// its group. The batch may then lack messages, because a group drops each message that it has passed on.
//
// A destination may change its group after the routing. The former group then passes the messages on,
// because it keeps the queue for longer than a bind may take: see relocation.Config.Keep.
func (j *replayJob) submit(ctx context.Context, batch replayBatch) error {
	if moved, err := j.Metadata.HasMoved(ctx, j.history); err != nil {
		return err
	} else if moved {
		return errMoved
	}
	if len(batch.messages) == 0 {
		return nil
	}
	if err := j.checkAlarm(ctx); err != nil {
		return err
	}
	for _, f := range batch.messages {
		j.submitted[f]++
	}
	accepted := make([]bool, len(batch.messages))
	for group, part := range base.InKeyOrder(batch.parts) {
		to := j.Gateways.Get(group)
		if to == nil {
			return fmt.Errorf("no gateway to group %d", group)
		}
		outcome, err := to.SubmitAndWait(ctx, part.ops)
		if err != nil {
			return err
		}
		j.count(part, outcome.Ops, accepted)
	}
	return nil
}

// count counts the results of a batch's part. The last argument marks the messages that are counted
// as arrived. An op without a result has succeeded, and an op whose queues were deleted does not count.
func (j *replayJob) count(part replayPart, results []queue.OpResult, accepted []bool) {
	codes := make([]queue.Code, len(part.messages))
	for _, r := range results {
		codes[r.Op] = r.Code
	}
	for op, m := range part.messages {
		if codes[op] == queue.Full {
			j.refused++
		} else if codes[op] == queue.OK && !accepted[m] {
			accepted[m] = true
			j.arrived++
		}
	}
}

// upcomingRefs implements gateway.UpcomingBodies, so that a broker without a copy of the group fetches
// many messages at a time.
type upcomingRefs struct {
	group entry.GroupID
	refs  []entry.Ref
}

func (u upcomingRefs) Len() int { return len(u.refs) }

func (u upcomingRefs) At(i int) (entry.GroupID, entry.Ref, bool) { return u.group, u.refs[i], true }
