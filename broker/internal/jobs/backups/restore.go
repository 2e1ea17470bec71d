package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/republish"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// Options say how a backup is restored.
type Options struct {
	// Selected is the part of the backup to restore.
	Selected topology.Selection
	// Append allows restoring into non-empty queues. The restored messages follow the existing ones.
	// It doesn't apply to streams: see findUsedStreams.
	Append bool
	// By is the name of the user that runs the restore.
	By string
	// DryRun tells what some ops of the topology would discard.
	DryRun func(ops []byte) (apitypes.DryRun, error)
}

// cleanTime bounds the time for deleting the queues that a failed restore has created.
const cleanTime = time.Minute

// Restore recreates a backup's objects and messages in this cluster. The cluster may have any number
// of brokers. Existing objects that match the backup are kept.
//
// Restore returns apitypes.ErrInvalid if the input is damaged or not a backup. Before it changes anything, it
// may also return apitypes.ErrNotFound or apitypes.ErrRefused. If an error occurs after the changes have
// begun, Restore deletes the queues that it created: see the function stopped.
func (s *Store) Restore(ctx context.Context, from io.Reader, o Options) (done apitypes.Restored, err error) {
	r, err := backupfile.NewReader(from)
	if err != nil {
		return done, unreadable(err)
	}
	wanted, err := choose(r.Topology, o.Selected)
	if err != nil {
		return done, err
	}
	if err := s.catchUp(ctx); err != nil {
		return done, err
	}
	var p *plan
	s.Metadata.View(func(now *topology.State) {
		p = compare(wanted, now, o.By)
		p.jumps = now.FormatLevel() >= topology.RevisedLevel
		p.planClusterName(r.Head.ClusterName, wanted, now)
		if coversUsers(r, o.Selected) {
			p.planGuest(wanted, now)
		}
		err = s.compareMQTTState(p, r, o.Selected, wanted, now)
	})
	if err != nil {
		return done, err
	}
	if len(p.conflicts) == 0 {
		if err := cmp.Or(s.findMessages(ctx, p, o.Append), p.findLosses(o.DryRun)); err != nil {
			return done, err
		}
	}
	if err := cmp.Or(s.findUsedStreams(ctx, p), p.err()); err != nil {
		return done, err
	}
	s.Metadata.View(func(now *topology.State) { err = p.findRooms(r, wanted, now) })
	if err != nil {
		return done, err
	}
	job := &restoration{Store: s, plan: p, by: o.By, targets: make(targets), done: apitypes.Restored{Kept: p.kept}}
	quorums := queueargs.NewAckQuorums(s.Layout.PresentReplicas(), s.AckQuorum)
	job.publisher = republish.New(republish.Config{Gateways: s.Gateways, Window: maxSubmissions, NoTimeout: true, Drains: true, Quorums: &quorums})
	if err := job.run(ctx, r); err != nil {
		return job.done, stopped(err, job.undo(ctx))
	}
	return job.done, nil
}

// choose returns the part of a backup that is selected.
func choose(state *topology.State, selected topology.Selection) (*topology.State, error) {
	if selected == (topology.Selection{}) {
		return state, nil
	}
	if _, there := state.Vhost(selected.Vhost); !there {
		return nil, apitypes.NotFound("the backup has no vhost %q", selected.Vhost)
	}
	if selected.Queue != "" && state.Queue(selected.Vhost, selected.Queue) == nil {
		return nil, apitypes.NotFound("the backup has no queue %q in vhost %q", selected.Queue, selected.Vhost)
	}
	chosen, _ := state.Extract(selected)
	return chosen, nil
}

// restoration carries out a plan.
type restoration struct {
	*Store
	plan      *plan
	by        string
	targets   targets
	done      apitypes.Restored
	publisher *republish.Publisher

	mu   sync.Mutex
	made []*topology.Queue
}

func (j *restoration) run(ctx context.Context, r *backupfile.Reader) error {
	for of, q := range j.plan.existing {
		j.targets[of.ID] = &target{Queue: q}
	}
	if err := j.countRemoved(ctx); err != nil { // This comes first, because a restored policy may drop messages too.
		return err
	}
	if err := j.declare(ctx); err != nil {
		return err
	}
	if err := j.enqueue(ctx, r); errors.Is(err, context.Canceled) {
		return cmp.Or(context.Cause(ctx), err)
	} else if err != nil {
		return err
	}
	if err := j.findDropped(ctx); err != nil {
		return err
	}
	if err := j.addMQTTState(ctx); err != nil {
		return err
	}
	return j.grantAccess(ctx)
}

// declare creates vhosts, exchanges and queues.
func (j *restoration) declare(ctx context.Context) error {
	c := changes{restoration: j, context: ctx}
	for _, v := range j.plan.vhosts {
		c.add(topology.AppendPutVhost(c.ops, v), nil)
	}
	for i := range j.plan.policies { // Policies come first, so that they apply to new queues from the start.
		c.add(topology.AppendPutPolicy(c.ops, &j.plan.policies[i]))
	}
	for _, q := range j.plan.overridden() {
		c.add(topology.AppendChangeOverrides(c.ops, j.plan.existing[q].ID, q.Overrides()))
	}
	for _, x := range j.plan.exchanges {
		c.add(topology.AppendDeclareExchange(c.ops, x))
	}
	if err := c.flush(); err != nil {
		return err
	}
	j.done.Vhosts, j.done.Exchanges = len(j.plan.vhosts), len(j.plan.exchanges)
	return eachConcurrently(ctx, j.plan.queues, func(ctx context.Context, q *topology.Queue) error {
		ctx, cancel := j.CallContext(ctx)
		defer cancel()
		made, created, err := j.Metadata.Declarer.DeclareQueueWithin(ctx, j.plan.limits, topology.Queue{
			Vhost: q.Vhost, Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Mirroring: topology.Mirrored,
			Arguments: q.Arguments, Type: q.Type, AckQuorum: q.AckQuorum,
		}.WithOverrides(q.Overrides()))
		if err == nil && !created {
			err = errors.New("another client declared it during the restore")
		}
		if err != nil {
			return fmt.Errorf("queue %q in vhost %q: %w", q.Name, q.Vhost, err)
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		j.made = append(j.made, made)
		j.targets[q.ID] = &target{Queue: made}
		j.done.Queues++
		return nil
	})
}

// bind creates the bindings. It must run before the messages are enqueued, because they may expire
// immediately and their dead letters need routes. It must run after the streams are filled, because a
// message that is routed to a stream takes an offset.
func (j *restoration) bind(ctx context.Context) error {
	c := changes{restoration: j, context: ctx}
	for i := range j.plan.bindings {
		c.add(topology.AppendBind(c.ops, &j.plan.bindings[i]))
	}
	err := c.flush()
	if err == nil {
		j.done.Bindings = len(j.plan.bindings)
	}
	return err
}

// grantAccess creates users, permissions and rules (limits, parameters and topic permissions), so
// that clients can connect. If there are no permissions to restore, the user that runs the restore
// gets full access to the restored vhosts, as if that user had created them.
func (j *restoration) grantAccess(ctx context.Context) error {
	c := changes{restoration: j, context: ctx}
	for _, u := range j.plan.users {
		if u.Name == users.Guest && j.plan.guest == guestRecreated {
			c.deleteGuest()
		}
		c.add(topology.AppendPutUser(c.ops, u), nil)
	}
	j.plan.rules.ofUsers(&c) // Restrict users before granting them access.
	for _, p := range j.plan.permissions {
		c.add(topology.AppendPutPermission(c.ops, p), nil)
	}
	if len(j.plan.permissions) == 0 {
		for _, v := range j.plan.vhosts {
			c.add(topology.AppendPutPermission(c.ops, users.Permission{User: j.by, Vhost: v.Name, Configure: ".*", Write: ".*", Read: ".*"}), nil)
		}
	}
	j.plan.rules.ofVhosts(&c)
	if j.plan.guest == guestDeleted {
		c.deleteGuest()
	}
	err := c.flush()
	if err == nil {
		j.done.Users, j.done.Permissions = len(j.plan.users), len(j.plan.permissions)
	}
	return err
}

// undo deletes the created queues so that the restore can be retried. It returns a description of
// the outcome, to append to the error. A queue stays if a client or another restore has filled it too.
func (j *restoration) undo(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanTime)
	defer cancel()
	stored := j.countStored(ctx)
	var left atomic.Int64
	_ = eachConcurrently(ctx, j.made, func(ctx context.Context, q *topology.Queue) error {
		if err := j.Metadata.Deleter.DeleteOwnQueue(ctx, q, stored[q.ID]); err != nil {
			left.Add(1)
		}
		return nil
	})
	switch {
	case ctx.Err() != nil || left.Load() > 0:
		return fmt.Sprintf("; some of the %d queues that the restore created still exist and hold only part of their messages, and maybe messages of clients: check and delete those queues", len(j.made))
	case j.done.Messages > 0 && len(j.plan.existing) > 0:
		var added uint64
		for _, q := range j.plan.existing {
			added += stored[q.ID]
		}
		return fmt.Sprintf("; the queues that the restore created were deleted, and existing queues may have received some messages (%d for certain), "+
			"which another restore adds again", added)
	}
	return "; the queues that the restore created were deleted"
}

// countStored returns how many of the restore's messages each queue is known to have. A message without an
// answer doesn't count, because a client's message could then pass for it.
func (j *restoration) countStored(ctx context.Context) map[entry.QueueID]uint64 {
	ctx, cancel := j.CallContext(ctx)
	defer cancel()
	j.publisher.Drain(ctx)
	stored := make(map[entry.QueueID]uint64)
	for _, to := range j.targets {
		stored[to.ID] = to.stored
	}
	return stored
}

// changes batches ops for the topology.
type changes struct {
	*restoration
	context context.Context
	allowed topology.Code // one more result that is no error
	ops     []byte
	count   int
	err     error // the first error
}

const (
	maxChanges     = 1000
	maxChangeBytes = 256 << 10
)

// add records one more op in the batch, and flushes the batch when it is full. The arguments are the
// results of calling one of package topology's Append functions on c.ops.
func (c *changes) add(ops []byte, err error) {
	if c.err != nil {
		return
	}
	c.err = err
	if err != nil {
		return
	}
	if c.ops, c.count = ops, c.count+1; c.count == maxChanges || len(c.ops) >= maxChangeBytes {
		c.err = c.flush()
	}
}

func (c *changes) flush() error {
	if c.err != nil || c.count == 0 {
		return c.err
	}
	ctx, cancel := c.CallContext(c.context)
	defer cancel()
	results, err := c.Metadata.AddWithin(ctx, c.plan.limits, append(raftgroup.TakeOps(), c.ops...))
	c.ops, c.count = c.ops[:0], 0
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	for _, r := range results {
		if r.Code != topology.OK && r.Code != topology.Exists && r.Code != topology.Missing && r.Code != c.allowed {
			return fmt.Errorf("%s: %s", r.Name, r.Code)
		}
	}
	return err
}
