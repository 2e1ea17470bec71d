package deadletter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// errNoRecord ends a job whose messages are deleted, or whose vhost is.
var errNoRecord = errors.New("the queue has no record")

// deadLetters are dead letters of one job that are submitted together.
type deadLetters struct {
	job         *Job
	strategy    strategy
	formatLevel uint64
	groups      []groupOps
	// These two list the messages that are settled whatever their targets answer. settleAtOnce has those whose dead
	// letters all stay in the source group: a single log entry both enqueues the dead letters and settles the messages.
	// settleAfter has the others, which are settled once all dead letters are committed.
	settleAtOnce, settleAfter []entry.Range
	size                      int // approximate bytes of all ops, and of the references that the queues will keep
	fates                     fates
	traced                    []tracedDeath
	entrants                  []topology.Entrant // the dead letters that go to a history
	passed                    []string           // see topology.Message.Passed; for the current message
}

// groupOps are the ops for one group.
type groupOps struct {
	gateway *gateway.Client
	ops     []byte
	letters []int32         // for each op that enqueues: the index of its dead letter in fates.letters
	copies  int             // the number of messages that the ops add to queues
	queues  []entry.QueueID // the current message's target queues in this group
}

// deadLetters.to returns the ops for a group, or nil if this broker has no gateway to the group.
func (d *deadLetters) to(g *gateway.Client) *groupOps {
	if g == nil {
		return nil
	}
	for i := range d.groups {
		if d.groups[i].gateway == g {
			return &d.groups[i]
		}
	}
	d.groups = append(d.groups, groupOps{gateway: g, ops: raftgroup.TakeOps()})
	return &d.groups[len(d.groups)-1]
}

// add adds the dead letters of one message to d. Instead, it may add nothing, and return the reason why the
// job must wait: see "Blocked jobs" in doc.go.
func (w *Worker) add(ctx context.Context, d *deadLetters, in *batch, m *Message) (*blocker, error) {
	j := d.job
	exchange, key, keyed, ok := queueargs.DeadLetterExchange(j.record)
	if !ok {
		w.addWithoutExchange(d, in, m)
		return nil, nil
	}
	content, err := in.content()
	if err != nil {
		return nil, err
	}
	content = queue.Annotated(content, m.Annotations)
	var p amqp.Properties
	if err := p.Parse(content.Properties); err != nil {
		return nil, err
	}
	keys, bcc := keysOfDeadLetter(key, keyed, &content, p.Headers)
	died := deathOf(j, &content, w.config.Now())
	died.applyTo(&p, keyed)
	fresh := w.isFresh(j) // Check before the lookup, as in findQueue.
	d.passed = nil
	routed := topology.Message{
		Key: []byte(keys[0]), More: keys[1:], Headers: func() amqp.Table { return p.Headers }, Properties: content.Properties,
		Chance: uint64(j.Queue) + uint64(m.ID), // A new leader that repeats the dead letter must choose the same queue.
		Passed: &d.passed,
	}
	queues, ifNone, registered := w.route(j, exchange, bcc, routed)
	if !registered {
		if blocked, err := w.checkRecord(ctx, j, fresh); blocked != nil || err != nil {
			return blocked, err
		}
	}
	if j.Cause != queue.Rejected && len(queues) > 0 {
		queues, ifNone = slices.DeleteFunc(queues, func(q *topology.Queue) bool { return isCycle(q.Name, p.Headers) }), figures.Cycle
	}
	if len(queues) == 0 && !fresh {
		return &w.mu.staleTopology, nil
	}
	// A group records which dead letters a queue has received. When the queue is relocated, its new
	// group takes over that record. A dead letter that is submitted now would be missing from it.
	if slices.ContainsFunc(queues, func(q *topology.Queue) bool { return q.Next != 0 }) {
		return &w.mu.relocatingTarget, nil
	}
	if full := w.fullWindow(in, queues); full != nil {
		return full, nil
	}
	properties := p.Append(nil)
	if !w.admits(ctx, j, m, queues, len(properties)-len(content.Properties)) {
		return &w.mu.noRoom, nil
	}
	if err := w.address(d, queues); err != nil {
		return nil, err
	}
	keeps := d.strategy.keeps(queues) || (len(queues) == 0 && d.strategy.keepsWithoutTarget(j.record, m))
	if w.config.Tap.IsOn() {
		w.trace(d, m.ID, &content, tracedRoute{exchange, keys[0], d.passed, queues, ifNone, keeps})
	}
	if len(queues) > 0 {
		content.Properties, content.BCC = properties, bcc
		if slices.ContainsFunc(queues, (*topology.Queue).IsHistory) {
			d.entrants = append(d.entrants, newEntrant(j, exchange, keys, &content, routed.Chance, queues))
		}
		d.append(m, keeps, d.strategy.ruleFor(queues, d.formatLevel), exchange, keys[0], content.Field(), content.Body)
	} else if !wasServed(j, bcc) {
		d.fates.fail(ifNone, keeps)
	}
	d.planSettle(m.ID, queues, keeps)
	d.size += 16
	return nil, nil
}

// addWithoutExchange is like add, for a queue that has lost its dead-letter exchange since the message died.
func (w *Worker) addWithoutExchange(d *deadLetters, in *batch, m *Message) {
	keeps := d.strategy.keepsWithoutTarget(d.job.record, m)
	d.fates.fail(figures.NoDeadLetterExchange, keeps)
	if !keeps {
		w.traceWithoutExchange(d, in, m.ID)
		d.settleAtOnce = entry.AppendID(d.settleAtOnce, m.ID)
	}
}

// wasServed reports whether a due message has reached other queues at its publish. It is not lost if it reaches no more.
func wasServed(j *Job, bcc entry.Keys) bool {
	return j.record.IsDelayQueue() && len(bcc.Served().Queues) > 0
}

// keysOfDeadLetter returns the source queue's key if it has one, and else the message's own keys.
func keysOfDeadLetter(key string, keyed bool, content *entry.Content, headers amqp.Table) (keys []string, bcc entry.Keys) {
	if keyed {
		return []string{key}, bcc
	}
	return routingKeys(string(content.RoutingKey), headers, content.BCC), content.BCC
}

// checkRecord asks the group whether a queue that has left the topology still has dead letters to send. A route goes by
// the vhost's name, and a new vhost may have taken that name since findQueue. The group learns of a vhost's deletion
// before the topology shows it, so call this after the routing.
func (w *Worker) checkRecord(ctx context.Context, j *Job, fresh bool) (*blocker, error) {
	record, there := j.Source.LastRecord(ctx, j.Queue)
	switch {
	case record != nil:
		return nil, nil
	case there && !fresh:
		return &w.mu.staleTopology, nil
	}
	return nil, errNoRecord
}

// admits reports whether the brokers have room for a dead letter, which is longer than its message by the given bytes.
func (w *Worker) admits(ctx context.Context, j *Job, m *Message, queues []*topology.Queue, longer int) bool {
	size := int(m.Ref.Size)
	return w.config.Room.Admit(ctx, &room.Message{From: j.source(), To: queues, OldSize: size, NewSize: size + longer})
}

// planSettle notes when the source may remove a message whose dead letter goes to the given queues.
func (d *deadLetters) planSettle(id entry.MessageID, queues []*topology.Queue, keeps bool) {
	switch {
	case keeps: // The targets' answers decide.
	case slices.ContainsFunc(queues, func(q *topology.Queue) bool { return q.Group != d.job.Source.ID() }),
		slices.ContainsFunc(queues, (*topology.Queue).IsHistory):
		d.settleAfter = entry.AppendID(d.settleAfter, id)
	default:
		d.settleAtOnce = entry.AppendID(d.settleAtOnce, id)
	}
}

// address records, for each group, which of its queues will receive the next message.
func (w *Worker) address(d *deadLetters, queues []*topology.Queue) error {
	for _, q := range queues {
		to := d.to(w.config.Gateway(q.Group))
		if to == nil {
			for i := range d.groups {
				d.groups[i].queues = d.groups[i].queues[:0]
			}
			return fmt.Errorf("queue %q in vhost %q: no gateway to its group %d", q.Name, q.Vhost, q.Group)
		}
		to.queues = append(to.queues, q.ID)
	}
	return nil
}

// append appends a message to the ops of the groups that have queues for it.
func (d *deadLetters) append(m *Message, keeps bool, rule queue.LimitRule, exchange, key string, properties, body []byte) {
	var groups int32
	for i := range d.groups {
		to := &d.groups[i]
		if len(to.queues) == 0 {
			continue
		}
		switch {
		case m.Death.Sequence == 0:
		case keeps:
			to.ops = queue.AppendKeptLetter(to.ops, m.Death, m.Settled)
		default:
			to.ops = queue.AppendDeadLetter(to.ops, m.Death, m.Settled)
		}
		to.ops = queue.AppendLimitRule(to.ops, rule)
		to.ops = queueargs.AppendPublish(to.ops, to.queues, []byte(exchange), []byte(key), properties, len(body))
		to.ops = append(to.ops, body...)
		to.letters, groups = append(to.letters, int32(len(d.fates.letters))), groups+1
		to.copies += len(to.queues)
		d.size += len(body) + len(properties) + 24 + len(to.queues)*room.ReferenceBytes
		to.queues = to.queues[:0]
	}
	failsAfter := groups
	if keeps {
		failsAfter = 1
	}
	d.fates.letters = append(d.fates.letters, letter{message: m.ID, keeps: keeps, failsAfter: failsAfter})
}

// fullWindow returns the first full window that a message needs, or nil if all have room. A message
// needs the windows of its target queues' groups. It also needs the window of its source group,
// where it will be settled.
func (w *Worker) fullWindow(in *batch, queues []*topology.Queue) *blocker {
	w.mu.Lock()
	defer w.mu.Unlock()
	if g := w.window(in.group); !in.enters(g) {
		return &g.full
	}
	for _, q := range queues {
		if g := w.window(q.Group); !in.enters(g) {
			return &g.full
		}
	}
	return nil
}

// route returns a dead letter's distinct target queues, and the cause to count if there are none. It checks
// no permissions, because they were checked when the source queue was declared. It also reports whether
// the topology still has the source queue.
func (w *Worker) route(j *Job, exchange string, bcc entry.Keys, m topology.Message) (queues []*topology.Queue, ifNone figures.Discard, registered bool) {
	var err error
	w.config.View(func(s *topology.State) {
		queues, err = routeFrom(s, j.record, exchange, bcc, m)
		registered = s.QueueByID(j.Queue) != nil
	})
	if err != nil {
		return nil, figures.NoSuchExchange, registered
	}
	return queues, figures.NoRoute, registered
}

// routeFrom returns the target queues of a message that has died in the given queue.
func routeFrom(s *topology.State, source *topology.Queue, exchange string, bcc entry.Keys, m topology.Message) ([]*topology.Queue, error) {
	if source.IsDelayQueue() {
		return topology.RouteDue(s, source.Vhost, exchange, m, bcc.Served())
	}
	queues, _, err := s.RouteMessage(source.Vhost, []byte(exchange), m, nil)
	return queues, err
}

// submit sends dead letters to their groups; d must not change afterwards. The submissions have no
// timeout, because after a timeout the messages would be stuck undelivered in their queue, or be
// dead-lettered twice.
func (w *Worker) submit(d *deadLetters) {
	j, record := d.job, d.job.record
	if len(d.settleAtOnce) > 0 {
		to := d.to(w.config.Gateway(j.Source.ID()))
		to.ops = queue.AppendSettle(to.ops, j.Queue, d.settleAtOnce)
	}
	if len(d.groups) == 0 {
		d.count(record)
		return
	}
	w.mu.Lock()
	j.open++
	w.mu.Unlock()
	var refused atomic.Bool
	committed := base.NewCountdown(len(d.groups), func() {
		if !refused.Load() {
			d.count(record)
		}
		d.settleAfter = d.fates.appendReleased(d.settleAfter)
		if len(d.settleAfter) == 0 || refused.Load() {
			w.closeOne(j)
			return
		}
		if len(d.entrants) > 0 {
			w.settleAfterCopies(d)
		} else {
			w.settle(d)
		}
	})
	for _, to := range d.groups {
		w.send(to.gateway, to.ops, to.copies, func(o raftgroup.Outcome) {
			if o.Err != nil {
				// The broker is stopping. The messages will still be in their queue after a restart.
				refused.Store(true)
			}
			d.fates.answered(to.letters, o)
			committed.Done()
		})
	}
}

// settle removes the messages in d.settleAfter from their queue.
func (w *Worker) settle(d *deadLetters) {
	j := d.job
	ops := queue.AppendSettle(raftgroup.TakeOps(), j.Queue, d.settleAfter)
	w.send(w.config.Gateway(j.Source.ID()), ops, 0, func(raftgroup.Outcome) { w.closeOne(j) })
}

// count tells the source what has become of the messages. REQUIRES: all groups have answered.
func (d *deadLetters) count(record *topology.Queue) {
	d.reportTraced()
	j, total := d.job, d.fates.total()
	if d.fates.kept.Sum() > 0 {
		j.Source.CountKept(record, j.Cause, d.fates.kept)
	}
	if total != (figures.Fates{}) {
		j.Source.CountFates(record, j.Cause, total)
	}
}

// send submits ops to a group, which add so many messages to its queues. Both count in the group's window until they
// are committed, because no alarm sees their memory before that.
func (w *Worker) send(to *gateway.Client, ops []byte, copies int, done func(raftgroup.Outcome)) {
	size := len(ops) + copies*room.ReferenceBytes
	w.submitted(to.Group, size)
	// The ops must stay in one entry, because a settle may depend on the dead letters before it. A move waits for the
	// routed dead letters of its queue (AwaitRouted), and the new group repeats those that its queue has not settled.
	to.Submit(&gateway.Submission{Ops: ops, NoTimeout: true, Here: true, Done: func(o raftgroup.Outcome) {
		w.completed(to.Group, size)
		done(o)
	}})
}
