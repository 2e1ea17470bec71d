package federation

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// An exchange link declares these objects at its upstream:
//
//	source exchange --(the keys that are bound here)--> internal exchange --> upstream queue
//
// The queue collects messages while the link is down. AMQP can't list bindings, so after a reconnect
// the link can't tell which bindings at the upstream are stale. The link therefore builds a second
// internal exchange with the current bindings, and then deletes the first exchange. A message that
// passes through both exchanges reaches the queue only once.

// errUnknownKind is returned when the upstream does not know topology.UpstreamExchangeKind.
var errUnknownKind = errors.New("unknown exchange type")

// suffixes end the names of a link's two internal exchanges.
var suffixes = []string{"A", "B"}

// runExchange makes one attempt of an exchange link.
func (l *federationLink) runExchange(ctx context.Context, a *link.Attempt) error {
	err := l.runExchangeWith(ctx, a, topology.UpstreamExchangeKind)
	if errors.Is(err, errUnknownKind) { // The upstream has closed the connection, so start over.
		return l.runExchangeWith(ctx, a, amqp091.ExchangeFanout)
	}
	return err
}

func (l *federationLink) runExchangeWith(ctx context.Context, a *link.Attempt, internalKind string) error {
	from, to, err := l.dialBoth(ctx, a)
	if err != nil {
		return err
	}
	defer from.Close()
	from.Socket.SortBindings()
	b := &binder{link: l, attempt: a, end: from, kind: internalKind, queue: l.upstreamQueue(from.Vhost)}
	pump := l.exchangePump(a, from, to, b.queue)
	defer func() { pump.To.Close() }()
	if err := pumps.AwaitCleanUp(ctx, from, b.queue); err != nil {
		return pumps.AtSource(from.Explain(err))
	}
	if err := b.occupyQueue(ctx); err != nil {
		return pumps.AtSource(from.Explain(err))
	}
	for err == nil {
		if err = b.awaitRivals(ctx); err == nil {
			err = b.prepare()
		}
		if err != nil {
			return pumps.AtSource(from.Explain(err))
		}
		err = b.serve(ctx, pump)
	}
	return err
}

// exchangePump returns the pump from an upstream queue to the federated exchange. Its publishes are
// not mandatory, because a message may have lost its last binding here while it waited.
func (l *federationLink) exchangePump(a *link.Attempt, from, to *pumps.End, queue string) *pumps.Pump {
	hop := siteOf(from).Fields()
	hop["uri"], hop["exchange"] = from.URI, l.source
	return l.pump(a, from, to, queue, func(d *amqp091.Delivery, out *pumps.Outgoing) bool {
		if !topology.MayTravel(d.Headers, l.downstream()) { // The internal exchange may be a plain fanout.
			return false
		}
		newest := amqp091.Table(maps.Clone(hop))
		newest["redelivered"] = d.Redelivered
		out.Exchange = l.id.Name
		out.SetHeader(topology.ReceivedFromHeader, append([]any{newest}, tablesIn(d.Headers[topology.ReceivedFromHeader])...))
		return true
	})
}

func (l *federationLink) downstream() topology.Downstream {
	return topology.Downstream{Site: l.here, MaxHops: l.maxHops}
}

// tablesIn returns the tables in a list of hops. A client may have put anything into the list. Items
// that are not tables are left out, because RabbitMQ would count them as hops.
func tablesIn(value any) (tables []any) {
	list, _ := value.([]any)
	for _, item := range list {
		if _, isTable := item.(amqp091.Table); isTable {
			tables = append(tables, item)
		}
	}
	return tables
}

// upstreamQueue returns the name of the link's queue in a vhost of the upstream. RabbitMQ uses the
// same name. So if this cluster replaces a RabbitMQ cluster and takes over its cluster name, the link
// continues with the existing queue.
func (l *federationLink) upstreamQueue(vhost string) string {
	return UpstreamQueue(l.source, vhost, l.here, l.id.Name)
}

// UpstreamQueue returns the name of the queue in a vhost of an upstream, which collects the messages of
// the exchange source for an exchange of a downstream site.
func UpstreamQueue(source, vhost string, downstream topology.Site, exchange string) string {
	name := "federation: " + source + " -> " + downstream.Cluster
	if vhost != downstream.Vhost {
		name += ":" + downstream.Vhost
	}
	if vhost != downstream.Vhost || source != exchange {
		name += ":" + exchange
	}
	if room := pumps.MaxName - len(" A"); len(name) > room {
		sum := sha256.Sum256([]byte(name))
		return fmt.Sprintf("%s %x", strings.ToValidUTF8(name[:room-17], ""), sum[:8])
	}
	return name
}

// declareUpstreamQueue declares the link's queue. An existing queue keeps its arguments, because
// replacing it would lose messages.
func (l *federationLink) declareUpstreamQueue(a *link.Attempt, e *pumps.End, name string) error {
	arguments := amqp091.Table{purposeArgument: "federation", "x-queue-type": l.queueType}
	if l.expires > 0 {
		arguments["x-expires"] = l.expires
	}
	if l.messageTTL >= 0 {
		arguments["x-message-ttl"] = l.messageTTL
	}
	_, err := e.Channel.QueueDeclare(name, true, false, false, false, arguments)
	if refusal := e.ReopenAfter(err, amqp091.PreconditionFailed); refusal != nil && pumps.TextOtherArguments.IsIn(refusal.Reason) {
		a.Config.Logger.Warn("the upstream queue of a federation link keeps its old arguments; a policy at the upstream can add or lower a limit, but can't raise one",
			"vhost", l.id.Vhost, "exchange", l.id.Name, "upstream", l.id.Upstream, "queue", name, "reason", refusal.Reason)
		return nil
	}
	return err
}

// declareInternalExchange declares an auto-delete exchange, which goes away when the queue expires. Without
// a cluster's id, it is like that of a RabbitMQ link.
func (l *federationLink) declareInternalExchange(e *pumps.End, name, kind, id string) error {
	arguments := amqp091.Table(l.downstream().Arguments())
	arguments[purposeArgument], arguments[topology.DownstreamIDArgument] = "federation", id
	if id == "" {
		delete(arguments, topology.DownstreamIDArgument)
	}
	return e.Channel.ExchangeDeclare(name, kind, true, true, true, false, arguments)
}
