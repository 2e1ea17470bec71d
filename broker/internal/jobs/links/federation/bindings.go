package federation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

const (
	// boundFromArgument holds one table for each link that a binding has crossed, newest first.
	// Bindings travel upstream, in the opposite direction to messages. Without this record, two
	// clusters that federate each other would keep each other's bindings for ever.
	boundFromArgument = "x-bound-from"
	// followPause is the wait after each comparison of the bindings. Changes of the topology
	// accumulate meanwhile, so a burst of changes needs only a few comparisons.
	followPause = 20 * time.Millisecond
	// Deleting an exchange at the upstream also deletes its bindings, and the link is not told. So the
	// link declares its bindings again at intervals of repairInterval plus repairPerBinding per binding.
	repairInterval   = 30 * time.Second
	repairPerBinding = 10 * time.Millisecond
)

// binder keeps the bindings at the upstream equal to those of the federated exchange.
type binder struct {
	link    *federationLink
	attempt *link.Attempt
	end     *pumps.End
	kind    string // of the internal exchanges
	queue   string
	channel *pumps.WatchedChannel // for bindings; nil until the first

	madeWay bool                       // the link has stopped consuming because of a rival: see rivals.go
	hasMark bool                       // see namesakes.go
	isStale bool                       // the internal exchange in use may have bindings that b.bound lacks
	suffix  string                     // of the internal exchange in use: "A" or "B"
	bound   map[string]upstreamBinding // the bindings to that exchange, by key and encoded arguments
}

type upstreamBinding struct {
	key       string
	arguments codec.Table
}

// internalExchange returns the name of one of a link's two internal exchanges.
func internalExchange(queue, suffix string) string { return queue + " " + suffix }

// prepare gives one internal exchange all bindings. It deletes nothing, because another link may use the
// same queue. At every moment, at least one of the two exchanges has a complete set of bindings.
func (b *binder) prepare() error {
	if err := b.ensureSource(); err != nil {
		return err
	}
	hasA, err := b.end.HasExchange(internalExchange(b.queue, "A"))
	if err != nil {
		return err
	}
	hasB, err := b.end.HasExchange(internalExchange(b.queue, "B"))
	if err != nil {
		return err
	}
	b.isStale = hasA && hasB // An earlier attempt was interrupted. Either may be incomplete, or have stale bindings.
	if !hasA && !hasB {
		if err := b.fill("A"); err != nil {
			return err
		}
		return b.checkRace()
	}
	if err := b.checkRace(); err != nil {
		return err
	}
	if hasA && !hasB {
		return b.fill("B")
	}
	return b.fill("A")
}

// finish deletes the other internal exchange, and with it the stale bindings.
// REQUIRES: prepare has succeeded, and no other link uses the queue.
func (b *binder) finish() error {
	other := "A"
	if b.suffix == other {
		other = "B"
	}
	err := b.end.Channel.ExchangeDelete(internalExchange(b.queue, other), false, false)
	if err != nil || !b.isStale {
		return err
	}
	b.isStale = false
	if err := b.fill(other); err != nil {
		return err
	}
	return b.finish()
}

// fill declares an internal exchange if it is missing, and gives it all bindings.
func (b *binder) fill(suffix string) error {
	b.suffix, b.bound = suffix, nil
	name := internalExchange(b.queue, suffix)
	there, err := b.end.HasExchange(name)
	if err == nil && !there {
		err = b.link.declareInternalExchange(b.end, name, b.kind, b.link.here.ClusterID)
		var refusal *amqp091.Error
		if errors.As(err, &refusal) && (refusal.Code == amqp091.CommandInvalid || pumps.TextUnknownExchange.IsIn(refusal.Reason)) {
			return errUnknownKind
		}
	}
	if err == nil {
		err = b.end.Channel.QueueBind(b.queue, "", name, false, nil)
	}
	if err == nil {
		_, err = b.update()
	}
	return err
}

// send binds or unbinds, for each binding in the set that the set except lacks. It waits only for the last
// answer, so the time does not grow with the distance to the upstream.
func (b *binder) send(bind bool, set, except map[string]upstreamBinding) (err error) {
	var list []upstreamBinding
	for id, u := range set {
		if _, skip := except[id]; !skip {
			list = append(list, u)
		}
	}
	if len(list) > 0 && b.channel == nil {
		if b.channel, err = b.end.OpenChannel(); err != nil {
			return pumps.ErrConnectionLost
		}
	}
	name, change := internalExchange(b.queue, b.suffix), (*amqp091.Channel).ExchangeUnbind
	if bind {
		change = (*amqp091.Channel).ExchangeBind
	}
	for i, u := range list {
		err := change(b.channel.Channel, name, u.key, b.link.source, i < len(list)-1, tables.ForClient(u.arguments))
		if err != nil && b.channel.Failure() != nil && b.channel.Reason != nil {
			return b.channel.Reason // It may concern an earlier binding.
		} else if err != nil {
			return err
		}
	}
	return nil
}

// ensureSource declares the source exchange if it is missing, with the federated exchange's settings.
func (b *binder) ensureSource() error {
	if there, err := b.end.HasExchange(b.link.source); there || err != nil {
		return err
	}
	var x *topology.Exchange
	b.attempt.Config.Metadata.View(func(s *topology.State) { x = s.Exchange(b.link.id.Vhost, b.link.id.Name) })
	if x == nil {
		return fmt.Errorf("the federated exchange '%s' was deleted", b.link.id.Name)
	}
	return b.end.Channel.ExchangeDeclare(b.link.source, x.Kind, x.Durable, x.AutoDelete, false, false, tables.ForClient(x.Arguments))
}

// follow passes changes of bindings to the upstream, until ctx ends or the upstream fails.
func (b *binder) follow(ctx context.Context) error {
	for {
		interval, cancel := context.WithTimeout(ctx, repairInterval+time.Duration(len(b.bound))*repairPerBinding)
		err := b.followUntil(interval)
		cancel()
		if err == nil && ctx.Err() == nil {
			err = b.repair()
		}
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// followUntil returns nil when ctx ends.
func (b *binder) followUntil(ctx context.Context) error {
	for {
		applied, err := b.update()
		if err != nil {
			return err
		}
		_ = base.Sleep(ctx, followPause) // The next call notices the end of ctx.
		if err := b.attempt.Config.Watcher.AwaitNext(ctx, applied); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// repair declares all bindings again. If an exchange is missing, repair fails, and the link's next
// attempt declares the exchange.
func (b *binder) repair() error {
	if b.hasMark { // Somebody may have deleted the mark, or a successor may have taken it.
		if err := b.mark(); err != nil {
			return err
		}
	}
	if err := b.send(true, b.bound, nil); err != nil {
		return err
	}
	return b.end.Channel.QueueBind(b.queue, "", internalExchange(b.queue, b.suffix), false, nil)
}

// update adds the missing bindings, and only then removes the stale ones. It returns the version of
// the topology that the upstream now reflects.
func (b *binder) update() (applied uint64, err error) {
	var local []topology.Binding
	b.attempt.Config.Metadata.View(func(s *topology.State) {
		local, applied = s.BindingsFrom(b.link.id.Vhost, b.link.id.Name), s.Applied()
	})
	wanted, there := make(map[string]upstreamBinding, len(local)), siteOf(b.end)
	for _, l := range local {
		if arguments, travels := b.link.upstreamArguments(l.Arguments, there, b.suffix); travels {
			encoded, err := codec.AppendTable(nil, arguments)
			if err != nil {
				return 0, fmt.Errorf("the binding with the key '%s': %w", l.RoutingKey, err)
			}
			wanted[string(encoded)+l.RoutingKey] = upstreamBinding{l.RoutingKey, arguments}
		}
	}
	if err := b.send(true, wanted, b.bound); err != nil {
		return 0, err
	}
	if err := b.send(false, b.bound, wanted); err != nil {
		return 0, err
	}
	b.bound = wanted
	return applied, nil
}

// upstreamArguments returns the arguments that a binding gets at the upstream. A binding travels
// upstream only as many hops as messages may travel downstream. It never returns to a site that it
// has passed through.
func (l *federationLink) upstreamArguments(local codec.Table, there topology.Site, suffix string) (arguments codec.Table, travels bool) {
	hops := l.maxHops
	list, _ := local[boundFromArgument].([]any)
	var passed []any
	for _, item := range list {
		hop, isTable := item.(codec.Table)
		if !isTable {
			continue
		}
		if left, ok := codec.Integer(hop["hops"]); ok && len(passed) == 0 {
			hops = min(hops, max(left, 1)-1)
		}
		if hops == 0 || topology.SiteOf(hop).Is(there) {
			return nil, false
		}
		passed = append(passed, hop)
	}
	newest := codec.Table(l.here.Fields())
	// The suffix keeps the bindings of the two internal exchanges apart. A RabbitMQ upstream may pass
	// the bindings on to its own upstream. Without the suffix, it would remove the new exchange's
	// bindings together with the old exchange's.
	newest["exchange"], newest["hops"] = l.id.Vhost+":"+l.id.Name+" "+suffix, int16(hops)
	arguments = codec.Table{}
	maps.Copy(arguments, local)
	arguments[boundFromArgument] = append([]any{newest}, passed...)
	if local["x-match"] == "all-with-x" {
		// With all-with-x, messages would have to match boundFromArgument too, and none would. The
		// federated exchange still applies the full condition.
		arguments["x-match"] = "all"
	}
	return arguments, true
}
