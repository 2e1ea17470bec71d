package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// DryRuns tells what a change would discard. A dry run takes three steps:
//
//  1. It applies the change's ops to a copy of the topology. The effects list the deleted and the changed queues.
//  2. It asks for the counts of those queues. They decide the losses by a deletion or by max-length.
//  3. For the other limits, each queue's leader examines the messages: see backlog.Store.Examine.
type DryRuns struct{ source *Source }

// DryRun implements httpserver.DryRuns.
func (r *DryRuns) DryRun(ops []byte, examine func(leader string, list []backlog.Limits) []backlog.Excess) (apitypes.DryRun, []topology.OpResult, error) {
	d := &dryRun{DryRun: apitypes.NewDryRun(), source: r.source}
	if err := r.source.Serving(); err != nil {
		return d.DryRun, nil, err
	}
	var before rights
	var routed []*topology.Queue
	after, fx, err := read(r.source, topology.NewRehearsal).Play(ops, func(state *topology.State) {
		before, routed = rightsOf(state), routedDelayQueues(state)
	})
	if err != nil {
		return d.DryRun, nil, err
	}
	d.Rights = append(d.Rights, before.widenedIn(after)...)
	for _, x := range fx.ExchangesDeleted {
		d.Exchanges = append(d.Exchanges, apitypes.QueueName{Vhost: x.Vhost, Name: x.Name})
	}
	d.addDeleted(fx.QueuesDeleted)
	changed := d.tightened(fx.QueuesConfigured)
	d.examineAll(changed, examine)
	for _, c := range changed {
		d.addChanged(c, after)
	}
	d.addPushedOut(after)
	d.addUnrouted(routed, after)
	base.SortStable(d.Losses, func(a, b apitypes.Loss) int {
		return cmp.Or(cmp.Compare(a.Vhost, b.Vhost), cmp.Compare(a.Queue, b.Queue))
	})
	return d.DryRun, fx.Results[0].Ops, nil
}

// Examine implements httpserver.DryRuns.
func (r *DryRuns) Examine(ctx context.Context, list []backlog.Limits) []backlog.Excess {
	if r.source.Serving() != nil {
		return nil
	}
	return r.source.Messages.Examine(ctx, list)
}

// PlanImport implements httpserver.DryRuns.
func (r *DryRuns) PlanImport(ctx context.Context, d *definitions.File, by string) (apitypes.Imported, []byte, error) {
	if err := r.source.Serving(); err != nil {
		return apitypes.Imported{}, nil, err
	}
	return r.source.Definitions.Plan(ctx, d, by)
}

// dryRun collects the losses of one change.
type dryRun struct {
	apitypes.DryRun
	source   *Source
	arrivals []arrival // the dead letters of the losses, by target
}

func (d *dryRun) addDeleted(deleted []*topology.Queue) {
	deleted = slices.DeleteFunc(deleted, func(q *topology.Queue) bool { return q.IsInternal() && !q.IsDelayQueue() })
	for i, q := range d.source.describe(deleted) {
		all := q.Ready + q.Unacked + q.Delayed
		loss := apitypes.Loss{Vhost: q.Vhost, Queue: q.Name, Cause: apitypes.LossDeleted, Messages: all, Discarded: all, Unknown: q.CountsUnknown}
		if deleted[i].IsDelayQueue() {
			loss.Queue = ""
			loss.Exchange, _, _, _ = queueargs.DeadLetterExchange(deleted[i])
		}
		if loss.Queue != "" || all > 0 || loss.Unknown {
			d.Losses = append(d.Losses, loss)
		}
	}
}

// changedQueue is a queue whose new settings may discard messages.
type changedQueue struct {
	after      *topology.Queue
	limits     backlog.Limits
	expires    int64 // the new and shorter x-expires in ms, or 0
	atMostOnce bool  // the queue gets that strategy for dead letters

	now    apitypes.Queue
	excess backlog.Excess
}

// tightened returns those of the queues whose settings get stricter, with their counts.
func (d *dryRun) tightened(configured []*topology.Queue) (changed []*changedQueue) {
	defaults := queueargs.Defaults{DeliveryLimit: uint32(d.source.DefaultDeliveryLimit)}
	givesUp := func(q *topology.Queue) bool { return q.Argument("x-dead-letter-strategy") == "at-most-once" }
	var records []*topology.Queue
	seen := make(map[*topology.Queue]bool)
	for _, after := range configured {
		before := d.source.Metadata.QueueByID(after.ID)
		if before == nil || seen[after] { // The change creates the queue, or has several effects on it.
			continue
		}
		seen[after] = true
		was, next := defaults.Settings(before), defaults.Settings(after)
		c := &changedQueue{after: after, limits: backlog.TighterLimits(after.ID, &was, &next), atMostOnce: givesUp(after) && !givesUp(before)}
		if !next.Paused && (was.UnusedFor == 0 || next.UnusedFor < was.UnusedFor) {
			c.expires = next.UnusedFor.Milliseconds()
		}
		if c.limits.IsAny() || c.expires > 0 || c.atMostOnce {
			changed, records = append(changed, c), append(records, before)
		}
	}
	for i, q := range d.source.describe(records) {
		changed[i].now = q
	}
	return changed
}

// examineAll sets the excess of the queues whose counts don't tell it.
func (d *dryRun) examineAll(changed []*changedQueue, examine func(string, []backlog.Limits) []backlog.Excess) {
	countsBodies := d.source.Metadata.FormatLevel() >= topology.RevisedLevel
	byLeader := make(map[string][]*changedQueue)
	for _, c := range changed {
		if c.now.Bytes <= c.limits.Bytes && !c.now.CountsUnknown { // Even with their properties, the messages fit.
			c.limits.Bytes = backlog.NoLimit
		}
		l := c.limits
		if c.now.Ready+c.now.Delayed > 0 && min(l.Bytes, l.Deliveries, l.Age) != backlog.NoLimit && (countsBodies || c.after.IsStream()) {
			byLeader[c.now.Node] = append(byLeader[c.now.Node], c)
		}
	}
	for leader, led := range base.InKeyOrder(byLeader) {
		var list []backlog.Limits
		for _, c := range led {
			list = append(list, c.limits)
		}
		if found := examine(leader, list); len(found) == len(led) {
			for i, c := range led {
				c.excess = found[i]
			}
		}
	}
}

func (d *dryRun) addChanged(c *changedQueue, after *topology.State) {
	q := &c.now
	route := deadLetterRouteOf(after, c.after)
	add := func(loss apitypes.Loss) {
		loss.Vhost, loss.Queue, loss.Unknown = q.Vhost, q.Name, loss.Unknown || q.CountsUnknown
		loss.Estimated = loss.Estimated || q.Stale
		if loss.Discarded+loss.Later > 0 || loss.Unknown || loss.Expires > 0 {
			d.Losses = append(d.Losses, loss)
			d.noteArrivals(loss, route)
		}
	}
	switch l := c.limits; {
	case min(l.Length, l.Bytes, l.Age) == backlog.NoLimit:
	case c.after.IsStream():
		add(apitypes.Loss{Cause: apitypes.LossRetention, Messages: q.Ready, Discarded: c.excess.Surplus, Unknown: q.Ready > 0 && !c.excess.Known})
	default:
		loss := c.lossByLength()
		loss.DeadLetters = route.leadsAway
		add(loss)
	}
	if c.excess.Deliveries > 0 { // Such a message goes when it is returned again, or when its queue gets a new leader.
		add(apitypes.Loss{Cause: apitypes.LossDeliveryLimit, Messages: q.Ready, Later: c.excess.Deliveries, DeadLetters: route.leadsAway})
	}
	if c.atMostOnce && (q.WaitsFor == figures.LacksTargetRoom || q.WaitsFor == figures.LacksTarget) { // They count as unacked.
		add(apitypes.Loss{Cause: apitypes.LossAtMostOnce, Messages: q.Unacked, Discarded: q.Unacked, Estimated: q.Consumers > 0})
	}
	if c.expires > 0 && q.Consumers == 0 {
		waiting := q.Ready + q.Delayed
		add(apitypes.Loss{Cause: apitypes.LossExpires, Messages: waiting, Later: waiting, Expires: c.expires})
	}
}

// lossByLength returns the loss by the limits of length and size. They hit a delayed message when it is due.
func (c *changedQueue) lossByLength() apitypes.Loss {
	q := &c.now
	loss := apitypes.Loss{Cause: apitypes.LossLengthLimit, Messages: q.Ready + q.Delayed, Discarded: c.excess.Surplus}
	if !c.excess.Known {
		loss.Discarded, loss.Estimated = c.surplusOf(q.Ready, q.BytesReady)
	}
	if c.excess.Known && c.limits.Bytes != backlog.NoLimit {
		loss.Later = c.excess.Later
	} else if q.Delayed > 0 {
		all, isEstimate := c.surplusOf(loss.Messages, q.Bytes-min(q.BytesUnacked, q.Bytes))
		loss.Later = all - min(loss.Discarded, all)
		loss.Estimated = loss.Estimated || isEstimate
	}
	return loss
}

// surplusOf returns how many of some messages exceed the limits, if all have the same size.
func (c *changedQueue) surplusOf(messages, bytes uint64) (surplus uint64, isEstimate bool) {
	byLength, byBytes := min(messages, c.limits.Length), messages
	if bytes > c.limits.Bytes {
		byBytes = uint64(float64(messages) * float64(c.limits.Bytes) / float64(bytes))
	}
	return messages - min(byLength, byBytes), byBytes < byLength
}
