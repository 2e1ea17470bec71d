package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/objects"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The broker reserves this name prefix for objects that it creates itself.
const reserved = "amq."

// maxKey is the maximum length of an AMQP short string.
const maxKey = 255

const isReserved = "this name is reserved for the broker"

// errorOf returns an error with a refusal's reason and kind, but without AMQP's reply code.
func errorOf(refusal *amqp.Error) error {
	return apitypes.WithKind(refusal.Kind, errors.New(refusal.Reason()))
}

// checkNew returns why a queue or exchange can't be created, or nil. refusal is the result of an
// earlier check, and comes first.
func checkNew(refusal *amqp.Error, name string, arguments amqp.Table) error {
	if refusal != nil {
		return errorOf(refusal)
	}
	if problem := cmp.Or(objects.CheckName(name), topology.CheckTable(arguments)); problem != "" {
		return errors.New(problem)
	}
	return nil
}

// excuse turns a refusal into a warning, if only arguments that an earlier release ignored cause the
// refusal. rest is the result of the same check without those arguments.
func (p *plan) excuse(at Position, refusal, rest *amqp.Error) *amqp.Error {
	if rest == nil {
		p.warnings = append(p.warnings, at.String()+": an argument has no effect: "+refusal.Reason())
	}
	return rest
}

func (p *plan) checkExchange(x *topology.Exchange, at Position) *amqp.Error {
	refusal := topology.CheckNewExchange(x)
	if refusal == nil {
		return nil
	}
	rest := *x
	rest.Arguments = topology.WithoutOnceIgnored(x.Arguments)
	if refusal = p.excuse(at, refusal, topology.CheckNewExchange(&rest)); refusal != nil {
		return refusal.OfKind(cmp.Or(refusal.Kind, amqp.KindInvalidArgument)) // Only the type or an argument can be wrong.
	}
	return nil
}

func (p *plan) planExchanges(d *File) error {
	return each(p, d.Exchanges, func(x topology.Exchange, at Position) error {
		wanted := &x
		wanted.Name = topology.StripName(x.Name)
		if err := p.inVhost(at); err != nil {
			return err
		}
		if wanted.Name == "" || strings.HasPrefix(wanted.Name, reserved) {
			p.skip(at, isReserved)
			return nil
		}
		if existing := p.exchange(x.Vhost, wanted.Name); existing != nil {
			p.skipIfDifferent(at, topology.CheckExchangeEquivalent(existing, wanted))
			return nil
		}
		if err := checkNew(p.checkExchange(wanted, at), wanted.Name, wanted.Arguments); err != nil {
			return err
		}
		p.made++
		p.named.exchanges[key{x.Vhost, wanted.Name}] = wanted
		p.exchanges = append(p.exchanges, wanted)
		if history := wanted.HistoryQueue(); history != nil {
			p.queues = append(p.queues, history)
		}
		return nil
	})
}

// exchange returns the named exchange if it will exist after the import, and otherwise nil.
func (p *plan) exchange(vhost, exchange string) *topology.Exchange {
	if x := p.named.exchanges[key{vhost, exchange}]; x != nil {
		return x
	}
	if x := p.now.Exchange(vhost, exchange); x != nil {
		return x
	}
	if _, there := p.now.Vhost(vhost); !there { // A new vhost gets the predeclared exchanges.
		return p.defaults.Exchange("/", exchange)
	}
	return nil
}

// skipIfDifferent counts an existing object as kept if it matches its definition. If the two differ,
// it skips the definition.
func (p *plan) skipIfDifferent(at Position, difference *amqp.Error) {
	if difference == nil {
		p.kept++
		return
	}
	p.skip(at, "the existing object is kept: "+difference.Reason())
}

func (p *plan) planQueues(d *File) error {
	return each(p, d.Queues, func(q topology.Queue, at Position) error {
		if err := p.inVhost(at); err != nil {
			return err
		}
		wanted := &q
		wanted.Name, wanted.Type = topology.StripName(q.Name), topology.QueueType(q.Arguments)
		if strings.HasPrefix(wanted.Name, reserved) {
			p.skip(at, isReserved)
			return nil
		}
		existing := p.queue(q.Vhost, wanted.Name)
		wanted.TakeDefaultType(p.vhosts[q.Vhost].QueueType(p.options.queueType), existing)
		if err := p.checkOverrides(wanted, at); err != nil {
			return err
		}
		if existing != nil {
			difference := topology.CheckQueueEquivalent(existing, wanted)
			if difference == nil && p.planOverrides(existing, wanted) {
				p.made++
			} else {
				p.skipIfDifferent(at, difference)
			}
			return nil
		}
		p.attachPolicies(wanted)
		if err := checkNew(p.checkQueue(wanted, at), wanted.Name, wanted.Arguments); err != nil {
			return err
		}
		p.made++
		p.named.queues[key{q.Vhost, wanted.Name}] = wanted
		p.queues = append(p.queues, wanted)
		return nil
	})
}

// attachPolicies gives a new queue the policies that it has after the import. They decide whether it is stored.
func (p *plan) attachPolicies(q *topology.Queue) {
	if p.previews == nil {
		byVhost := make(map[string][]policies.Policy)
		for _, one := range slices.Concat(p.now.Policies(), p.policies) {
			byVhost[one.Vhost] = append(byVhost[one.Vhost], one)
		}
		p.previews = make(map[string]func(*topology.Queue))
		for _, one := range p.policies {
			if p.previews[one.Vhost] == nil {
				p.previews[one.Vhost], _ = topology.Preview(byVhost[one.Vhost]) // planPolicies has checked the patterns.
			}
		}
	}
	if attach := p.previews[q.Vhost]; attach != nil {
		attach(q)
	} else {
		p.now.WithPolicies(q)
	}
}

func (p *plan) checkQueue(q *topology.Queue, at Position) *amqp.Error {
	if quorum, given := q.Arguments[queueargs.AckQuorumKey]; given {
		q.AckQuorum, _ = fieldvalue.AckQuorum(quorum) // CheckNewQueue refuses an invalid quorum.
	}
	refusal := topology.CheckNewQueue(q)
	if refusal != nil {
		rest := *q
		rest.Arguments = topology.WithoutOnceIgnored(q.Arguments)
		refusal = p.excuse(at, refusal, topology.CheckNewQueue(&rest))
	}
	if refusal != nil || !q.WantsStorage() {
		return refusal
	}
	return cmp.Or(topology.CheckQueueLevel(q, p.now.FormatLevel()), topology.CheckAckQuorum(q, p.highestQuorum))
}

// queue returns the named queue if it exists or this import declares it, and otherwise nil.
func (p *plan) queue(vhost, queue string) *topology.Queue {
	if q := p.named.queues[key{vhost, queue}]; q != nil {
		return q
	}
	return p.now.Queue(vhost, queue)
}

func (p *plan) planBindings(d *File) error {
	return each(p, d.Bindings, func(b topology.Binding, at Position) error {
		if err := p.inVhost(at); err != nil {
			return err
		}
		wanted := b
		wanted.Source, wanted.Destination = topology.StripName(b.Source), topology.StripName(b.Destination)
		from := p.exchange(b.Vhost, wanted.Source)
		switch {
		case wanted.Source == "":
			p.skip(at, "every queue is bound to the default exchange")
			return nil
		case from == nil:
			p.skip(at, "there is no exchange '"+wanted.Source+"'")
			return nil
		case b.ToExchange && (wanted.Destination == "" || p.exchange(b.Vhost, wanted.Destination) == nil):
			p.skip(at, "there is no such exchange")
			return nil
		case !b.ToExchange && p.queue(b.Vhost, wanted.Destination) == nil:
			p.skip(at, "there is no such queue")
			return nil
		case len(b.RoutingKey) > maxKey:
			return fmt.Errorf("its routing key has more than %d bytes", maxKey)
		}
		if refusal := topology.CheckBinding(from, &wanted); refusal != nil {
			return errorOf(refusal)
		}
		if refusal := topology.CheckNewBinding(&wanted); refusal != nil {
			return errorOf(refusal)
		}
		if problem := topology.CheckTable(wanted.Arguments); problem != "" {
			return errors.New(problem)
		}
		if !p.keep(p.now.HasBinding(&wanted)) {
			p.bindings = append(p.bindings, wanted)
		}
		return nil
	})
}

// warnOfDelayedDeadLetters warns once of each dead-letter exchange in the file that is, or leads to, a
// delayed exchange. RabbitMQ's plugin delays a dead letter there by its x-delay, and MirrorMQ does not.
func (p *plan) warnOfDelayedDeadLetters(d *File) error {
	sources, delayed := make(map[key][]string), []key(nil)
	for _, x := range d.Exchanges {
		if x.Is.Delays() {
			delayed = append(delayed, key{x.Is.Vhost, x.Is.Name})
		}
		if alternate, _ := x.Is.Arguments["alternate-exchange"].(string); alternate != "" {
			sources[key{x.Is.Vhost, alternate}] = append(sources[key{x.Is.Vhost, alternate}], x.Is.Name)
		}
	}
	for _, b := range d.Bindings {
		to := (key{b.Is.Vhost, b.Is.Destination})
		if b.Is.ToExchange {
			sources[to] = append(sources[to], b.Is.Source)
		}
	}
	leadsTo := make(map[key]string)
	for _, x := range delayed {
		for open := []string{x.name}; len(open) > 0; open = open[1:] {
			if from := (key{x.vhost, open[0]}); leadsTo[from] == "" {
				leadsTo[from], open = x.name, append(open, sources[from]...)
				delete(sources, from)
			}
		}
	}
	warn := func(at Position, exchange any) {
		name, _ := exchange.(string)
		if x := leadsTo[key{at.Vhost, name}]; x != "" {
			delete(leadsTo, key{at.Vhost, name})
			p.warnings = append(p.warnings, fmt.Sprintf("%s: dead letters pass the delayed exchange '%s' without a delay, "+
				"so retries would not pause: use delayed retry, which mirrormq policy set turns on with --retry and --retry-min: "+
				`see "Retries" in the manual`, at, x))
		}
	}
	for _, q := range d.Queues {
		warn(q.At, q.Is.Arguments["x-dead-letter-exchange"])
	}
	for _, one := range d.Policies {
		warn(one.At, one.Is.Definition["dead-letter-exchange"])
	}
	return nil
}
