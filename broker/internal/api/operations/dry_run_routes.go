package operations

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/backlog"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// deadLetterRoute says where a queue's dead letters go.
type deadLetterRoute struct {
	leadsAway bool // they may reach another queue
	targets   []*topology.Queue
	isGuess   bool // the targets may depend on the message
}

// deadLetterRouteOf returns the route of a queue's dead letters. Without a dead-letter routing key, it assumes that
// the messages have the queue's name as their key.
func deadLetterRouteOf(state *topology.State, q *topology.Queue) deadLetterRoute {
	exchange, key, keyed, ok := queueargs.DeadLetterExchange(q)
	if !ok || brokenExchangeIn(state, q) != nil {
		return deadLetterRoute{}
	}
	if !keyed {
		key = q.Name
	}
	found, varies, _ := state.RouteMessage(q.Vhost, []byte(exchange), topology.Message{Key: []byte(key)}, nil)
	if len(found) == 1 && found[0].ID == q.ID { // A cycle drops them.
		return deadLetterRoute{}
	}
	targets := slices.DeleteFunc(found, func(to *topology.Queue) bool { return to.ID == q.ID || to.IsInternal() })
	return deadLetterRoute{leadsAway: true, targets: targets, isGuess: varies || !keyed}
}

// arrival counts the dead letters that a change sends to one queue.
type arrival struct {
	target   *topology.Queue
	messages uint64
	isGuess  bool
}

func (d *dryRun) noteArrivals(loss apitypes.Loss, route deadLetterRoute) {
	if !loss.DeadLetters {
		return
	}
	for _, target := range route.targets {
		settings := queueargs.Settings(target)
		if !settings.DropsHead() {
			continue
		}
		i := slices.IndexFunc(d.arrivals, func(a arrival) bool { return a.target.ID == target.ID })
		if i < 0 {
			i = len(d.arrivals)
			d.arrivals = append(d.arrivals, arrival{target: target})
		}
		a := &d.arrivals[i]
		a.messages += loss.Discarded + loss.Later
		a.isGuess = a.isGuess || route.isGuess || loss.Estimated || loss.Later > 0
	}
}

// addPushedOut adds the messages that the change's dead letters push out of their targets. It follows them no further.
func (d *dryRun) addPushedOut(after *topology.State) {
	var records []*topology.Queue
	for _, a := range d.arrivals {
		if record := d.source.Metadata.QueueByID(a.target.ID); record != nil {
			records = append(records, record)
		}
	}
	counts := make(map[entry.QueueID]apitypes.Queue)
	for i, q := range d.source.describe(records) {
		counts[records[i].ID] = q
	}
	for _, a := range d.arrivals {
		now := counts[a.target.ID] // A queue that the change creates is empty.
		settings := queueargs.Settings(a.target)
		limits := backlog.TighterLimits(a.target.ID, &queue.Settings{}, &settings)
		all := now.Ready + a.messages
		loss := apitypes.Loss{
			Vhost: a.target.Vhost, Queue: a.target.Name, Cause: apitypes.LossLengthLimit,
			Messages: all, Discarded: all - min(all, limits.Length), DeadLetters: deadLetterRouteOf(after, a.target).leadsAway,
			Estimated: a.isGuess || now.Consumers > 0, Unknown: now.CountsUnknown || limits.Bytes != backlog.NoLimit,
		}
		if loss.Discarded == 0 && !loss.Unknown {
			continue
		}
		// The change may also tighten the target's own limit. The new count includes that loss.
		i := slices.IndexFunc(d.Losses, func(l apitypes.Loss) bool {
			return l.Vhost == loss.Vhost && l.Queue == loss.Queue && l.Cause == loss.Cause
		})
		if i < 0 {
			d.Losses = append(d.Losses, loss)
			continue
		}
		own := d.Losses[i]
		loss.Messages = own.Messages + a.messages
		loss.Discarded, loss.Later = max(loss.Discarded, own.Discarded), own.Later
		d.Losses[i] = loss
	}
}

// routedDelayQueues returns the queues in which exchanges hold delayed messages, unless the exchange leads nowhere.
func routedDelayQueues(state *topology.State) (routed []*topology.Queue) {
	for _, v := range state.Vhosts() {
		for _, x := range state.Exchanges(v.Name) {
			if q := topology.DelayQueue(state, v.Name, x.Name); q != nil && !state.IsDeadEnd(v.Name, x.Name) {
				routed = append(routed, q)
			}
		}
	}
	return routed
}

// addUnrouted adds the delayed messages of the exchanges that lose their last binding. They are routed when they are due.
func (d *dryRun) addUnrouted(routed []*topology.Queue, after *topology.State) {
	for _, q := range routed {
		exchange, _, _, _ := queueargs.DeadLetterExchange(q)
		record := d.source.Metadata.QueueByID(q.ID)
		if record == nil || !after.IsDeadEnd(q.Vhost, exchange) {
			continue
		}
		now := d.source.describe([]*topology.Queue{record})[0]
		if held := now.Ready + now.Delayed; held > 0 || now.CountsUnknown {
			d.Losses = append(d.Losses, apitypes.Loss{
				Vhost: q.Vhost, Exchange: exchange, Cause: lossNoRoute, Messages: held, Later: held, Unknown: now.CountsUnknown,
			})
		}
	}
}

// lossNoRoute is the cause of a loss by addUnrouted.
const lossNoRoute = "no_route"
