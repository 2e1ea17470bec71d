package federation

import (
	"context"
	"errors"
	"fmt"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Two clusters with one name, called namesakes, have the same upstream queue. If both consumed from it, each would get
// half of the messages. So a link asks whose queue it is, by declaring an exchange with its cluster's id among the
// arguments. The upstream refuses that if the exchange exists with another id.
//
// A MirrorMQ upstream compares the id in the internal exchanges. RabbitMQ compares only one argument of an exchange,
// alternate-exchange. So at other brokers, the link keeps one more exchange, the mark, which has the id there. No
// message reaches the mark. It is auto-delete, and bound to the queue, so it ends with that.
//
// A link that leaves messages behind deletes its internal exchanges, so it then sets the mark at any upstream.
//
// A queue without a consumer may belong to a namesake that only restarts. So a link takes over only the queue of a
// predecessor (see predecessors.go), or one that has no id.

var (
	errNamesake = errors.New("another cluster federates from this upstream under this cluster's name")
	errMarkLost = errors.New("another cluster has taken over the link's upstream queue")
)

// owner says whose id an exchange has. The later values forbid more.
type owner uint8

const (
	thisCluster owner = iota
	unmarked          // as by RabbitMQ's links, and at a foreign upstream by those of releases before 0.8.0
	predecessor
	namesake
)

// ownership describes an upstream queue.
type ownership struct {
	owner       owner
	exchange    string // shows the owner
	id          string // of a namesake, or "" if the upstream has not told it
	hasConsumer bool
}

// isForbidden reports whether another cluster may still need the queue.
func (o ownership) isForbidden() bool {
	return o.owner == namesake || (o.hasConsumer && o.owner != thisCluster)
}

func markOf(queue string) string { return queue + " M" }

func isForeign(e *pumps.End) bool { return siteOf(e).ClusterID == "" }

// refusal returns errNamesake, with the steps that end it.
func (l *federationLink) refusal(o ownership) error {
	err := fmt.Errorf("%w, %q. %s", errNamesake, l.here.Cluster, renameAdvice)
	if o.hasConsumer {
		return err
	}
	const step = `%w. But if that cluster is gone for good, and this one replaces it, take its messages instead: ` +
		`mirrormq rabbitmqctl set_global_parameter %s '"%s"'`
	if o.id != "" {
		return fmt.Errorf(step, err, replacesParameter, o.id)
	}
	const where = ", with the 16 hex digits from the arguments of the upstream's exchange '%s' as ID"
	return fmt.Errorf(step+where, err, replacesParameter, "ID", o.exchange)
}

// occupyQueue declares the link's queue, unless another cluster may need it.
func (b *binder) occupyQueue(ctx context.Context) error {
	l, e := b.link, b.end
	if err := l.recordID(ctx, b.attempt); err != nil {
		return err
	}
	o, err := l.inspect(b.attempt, e, b.queue)
	switch {
	case err != nil:
		return err
	case o.owner == namesake && o.hasConsumer && isForeign(e):
		return errors.Join(l.refusal(o), l.leaveDefaultName(ctx, b.attempt))
	case o.owner == unmarked && b.hasRivals(): // A consumer may be a rival that lacks the rights for the mark.
	case o.isForbidden():
		return l.refusal(o) // A consumer may also be a dead connection of this cluster's past, which will end.
	case o.owner == predecessor:
		b.attempt.Config.Logger.Info("a federation link takes over the upstream queue of the cluster that this one replaces",
			"vhost", l.id.Vhost, "exchange", l.id.Name, "upstream", l.id.Upstream, "queue", b.queue)
	}
	if o.owner == predecessor && o.exchange == markOf(b.queue) {
		if err := e.Channel.ExchangeDelete(o.exchange, false, false); err != nil {
			return err
		}
	}
	if err := l.declareUpstreamQueue(b.attempt, e, b.queue); err != nil || (!isForeign(e) && o.exchange != markOf(b.queue)) {
		return err
	}
	return b.mark()
}

// checkRace returns errNamesake if a namesake that has started at the same time was the first to declare an internal
// exchange. At a foreign upstream, the mark has decided that race.
func (b *binder) checkRace() error {
	if isForeign(b.end) {
		return nil
	}
	o, err := b.link.inspect(b.attempt, b.end, b.queue)
	if err == nil && o.owner == namesake {
		return b.link.refusal(o)
	}
	return err
}

// inspect finds the owner of an upstream queue. If its exchanges differ, the one that forbids most counts.
func (l *federationLink) inspect(a *link.Attempt, e *pumps.End, queue string) (o ownership, err error) {
	found, err := e.FindQueue(queue)
	if err != nil {
		return o, err
	}
	predecessors := l.predecessors(a)
	o, err = l.inspectMark(e, queue, predecessors)
	for _, suffix := range suffixes {
		if err != nil || isForeign(e) {
			break
		}
		var internal ownership
		if internal, err = l.inspectInternal(e, internalExchange(queue, suffix), predecessors); internal.owner > o.owner {
			o = internal
		}
	}
	if o.owner == namesake && siteOf(e).ClusterID == l.here.ClusterID {
		o.owner = predecessor // No namesake federates from this cluster, so a restore has brought the exchange.
	}
	o.hasConsumer = found != nil && found.Consumers > 0
	return o, err
}

func (l *federationLink) inspectMark(e *pumps.End, queue string, predecessors []string) (o ownership, err error) {
	there, err := e.HasExchange(markOf(queue))
	if e.ReopenAfter(err, amqp091.AccessRefused) != nil {
		err = nil
	}
	if !there {
		if isForeign(e) {
			o.owner = unmarked
		}
		return o, err
	}
	return l.identify(markOf(queue), predecessors, func(id string) (*amqp091.Error, error) {
		err := declareMark(e, queue, id)
		if refusal := e.ReopenAfter(err, amqp091.PreconditionFailed); refusal != nil {
			return refusal, nil
		}
		return nil, err
	})
}

// inspectInternal finds the owner of an internal exchange at a MirrorMQ upstream.
func (l *federationLink) inspectInternal(e *pumps.End, name string, predecessors []string) (o ownership, err error) {
	if there, err := e.HasExchange(name); !there {
		return o, err
	}
	declare := func(id string) (*amqp091.Error, error) {
		err := l.declareInternalExchange(e, name, topology.UpstreamExchangeKind, id)
		refusal := e.ReopenAfter(err, amqp091.PreconditionFailed)
		if refusal == nil {
			return nil, err
		}
		if !pumps.TextOtherDownstreamID.IsIn(refusal.Reason) {
			return nil, nil // Another argument differs, which the upstream compares after the id.
		}
		return refusal, nil
	}
	if o, err = l.identify(name, predecessors, declare); o.owner != namesake || o.id != "" || err != nil {
		return o, err
	}
	refusal, err := declare("")
	if refusal == nil {
		o.owner = unmarked
	}
	return o, err
}

// identify declares an existing exchange with each id that this cluster may use. The function declare returns the
// upstream's refusal if the exchange has another id.
func (l *federationLink) identify(exchange string, predecessors []string, declare func(id string) (*amqp091.Error, error)) (ownership, error) {
	refusal, err := declare(l.here.ClusterID)
	if refusal == nil {
		return ownership{owner: thisCluster, exchange: exchange}, err
	}
	for _, id := range predecessors {
		if refusal, err := declare(id); refusal == nil {
			return ownership{owner: predecessor, exchange: exchange}, err
		}
	}
	return ownership{owner: namesake, exchange: exchange, id: pumps.CurrentIDIn(refusal)}, nil
}

func declareMark(e *pumps.End, queue, id string) error {
	// The user needs the right to write to the alternate exchange, so its name begins like the queue's.
	ending := " " + id
	alternate := strings.ToValidUTF8(queue[:min(len(queue), pumps.MaxName-len(ending))], "") + ending
	arguments := amqp091.Table{purposeArgument: "federation", "alternate-exchange": alternate}
	return e.Channel.ExchangeDeclare(markOf(queue), amqp091.ExchangeFanout, true, true, true, false, arguments)
}

// mark marks a queue as this cluster's. It returns errMarkLost if the queue has another cluster's mark.
func (l *federationLink) mark(e *pumps.End, queue string) (isMarked bool, err error) {
	err = declareMark(e, queue, l.here.ClusterID)
	if err == nil {
		err = e.Channel.QueueBind(queue, "", markOf(queue), false, nil)
	}
	switch {
	case e.ReopenAfter(err, amqp091.PreconditionFailed) != nil:
		return false, errMarkLost
	case e.ReopenAfter(err, amqp091.AccessRefused) != nil:
		return false, nil // The link has worked without these rights. It then refuses to join any other consumer.
	}
	return err == nil, err
}

func (b *binder) mark() (err error) {
	b.hasMark, err = b.link.mark(b.end, b.queue)
	return err
}

// leaveDefaultName gives this cluster a name of its own, unless somebody has chosen the present one. Its links then
// start again, with queues of their own.
func (l *federationLink) leaveDefaultName(ctx context.Context, a *link.Attempt) error {
	var isDefault bool
	a.Config.Metadata.View(func(s *topology.State) { isDefault = s.Parameters().Global(parameters.ClusterName) == "" })
	if !isDefault {
		return nil
	}
	name := fmt.Sprintf("%.200s-%.8s", l.here.Cluster, l.here.ClusterID)
	a.Config.Logger.Warn("this cluster renames itself, because another one federates from the same upstream under its default name; until now, each may have missed messages",
		"former name", l.here.Cluster, "name", name, "vhost", l.id.Vhost, "exchange", l.id.Name, "upstream", l.id.Upstream)
	ctx, cancel := context.WithTimeout(ctx, link.RequestTimeout)
	defer cancel()
	_, err := a.Config.Metadata.Change(ctx, metadata.AppendClusterName(nil, name))
	return err
}
