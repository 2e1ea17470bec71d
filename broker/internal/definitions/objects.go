package definitions

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/admin"
	"github.com/mirrormq/mirrormq/broker/internal/queueargs"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// reserved is the name prefix of objects that the broker creates itself.
const reserved = "amq."

// maxKey is the maximum length of an AMQP short string.
const maxKey = 255

const isReserved = "this name is reserved for the broker"

// reason returns a refusal's text without the leading name of its reply code.
func reason(refusal *amqp.Error) string {
	_, text, _ := strings.Cut(refusal.Text, " - ")
	return cmp.Or(text, refusal.Text)
}

// tableOf converts a map, including nested maps, to the types that the AMQP codec accepts.
func tableOf(table map[string]any) amqp.Table {
	if table == nil {
		return nil
	}
	out := make(amqp.Table, len(table))
	for name, value := range table {
		out[name] = fieldOf(value)
	}
	return out
}

func fieldOf(value any) any {
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Map:
		out := make(amqp.Table, v.Len())
		for name, inner := range v.Seq2() {
			out[name.String()] = fieldOf(inner.Interface())
		}
		return out
	case reflect.Slice:
		if _, isBytes := value.([]byte); isBytes {
			return value
		}
		out := make([]any, v.Len())
		for i := range out {
			out[i] = fieldOf(v.Index(i).Interface())
		}
		return out
	}
	return value
}

// checkNew returns why a queue or exchange can't be created, or "". refusal is the result of an
// earlier check and takes precedence.
func checkNew(refusal *amqp.Error, name string, arguments amqp.Table) string {
	if refusal != nil {
		return reason(refusal)
	}
	return cmp.Or(topology.CheckName(name), topology.CheckTable(arguments))
}

func (p *plan) planExchanges(d *admin.Definitions) error {
	return each(d.Exchanges, func(x admin.Exchange, at admin.Place) string {
		wanted := &topology.Exchange{
			Vhost: x.Vhost, Name: topology.StripName(x.Name), Kind: x.Kind, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: tableOf(x.Arguments),
		}
		if problem := p.inVhost(at); problem != "" {
			return problem
		}
		if wanted.Name == "" || strings.HasPrefix(wanted.Name, reserved) {
			p.pass(at, isReserved)
			return ""
		}
		if existing := p.exchange(x.Vhost, wanted.Name); existing != nil {
			p.passIfOther(at, topology.CheckExchangeEquivalent(existing, wanted))
			return ""
		}
		if problem := checkNew(topology.CheckNewExchange(wanted), wanted.Name, wanted.Arguments); problem != "" {
			return problem
		}
		p.made++
		p.named.exchanges[key{x.Vhost, wanted.Name}] = wanted
		p.exchanges = append(p.exchanges, wanted)
		return ""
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
		return p.first.Exchange("/", exchange)
	}
	return nil
}

// passIfOther counts an existing object as kept, or skips its definition if the two differ.
func (p *plan) passIfOther(at admin.Place, difference *amqp.Error) {
	if difference == nil {
		p.kept++
		return
	}
	p.pass(at, "the existing object is kept: "+reason(difference))
}

func (p *plan) planQueues(d *admin.Definitions) error {
	return each(d.Queues, func(q admin.DefinedQueue, at admin.Place) string {
		if problem := p.inVhost(at); problem != "" {
			return problem
		}
		wanted := &topology.Queue{
			Vhost: q.Vhost, Name: topology.StripName(q.Name), Durable: q.Durable, AutoDelete: q.AutoDelete, Arguments: tableOf(q.Arguments), Type: topology.QueueType(q.Arguments),
		}
		if strings.HasPrefix(wanted.Name, reserved) {
			p.pass(at, isReserved)
			return ""
		}
		existing := p.queue(q.Vhost, wanted.Name)
		wanted.TakeDefaultType(p.vhosts[q.Vhost], existing)
		if existing != nil {
			p.passIfOther(at, topology.CheckQueueEquivalent(existing, wanted))
			return ""
		}
		if problem := checkNew(p.checkQueue(wanted), wanted.Name, wanted.Arguments); problem != "" {
			return problem
		}
		p.made++
		p.now.WithPolicies(wanted)
		p.named.queues[key{q.Vhost, wanted.Name}] = wanted
		p.queues = append(p.queues, wanted)
		return ""
	})
}

func (p *plan) checkQueue(q *topology.Queue) *amqp.Error {
	if quorum, given := q.Arguments[queueargs.AckQuorumKey]; given {
		q.AckQuorum, _ = topology.AckQuorum(quorum) // CheckNewQueue refuses an invalid quorum.
	}
	if refusal := topology.CheckNewQueue(q); refusal != nil || queueargs.InMemory(q) {
		return refusal
	}
	return topology.CheckAckQuorum(q, p.copies)
}

// queue returns the named queue if it exists or this import declares it, and otherwise nil.
func (p *plan) queue(vhost, queue string) *topology.Queue {
	if q := p.named.queues[key{vhost, queue}]; q != nil {
		return q
	}
	return p.now.Queue(vhost, queue)
}

func (p *plan) planBindings(d *admin.Definitions) error {
	return each(d.Bindings, func(b admin.Binding, at admin.Place) string {
		if problem := p.inVhost(at); problem != "" {
			return problem
		}
		wanted := topology.Binding{
			Vhost: b.Vhost, Source: topology.StripName(b.Source), ToExchange: b.ToExchange, Destination: topology.StripName(b.Destination), RoutingKey: b.RoutingKey, Arguments: tableOf(b.Arguments),
		}
		from := p.exchange(b.Vhost, wanted.Source)
		switch {
		case wanted.Source == "":
			p.pass(at, "every queue is bound to the default exchange")
			return ""
		case from == nil:
			p.pass(at, "there is no exchange '"+wanted.Source+"'")
			return ""
		case b.ToExchange && (wanted.Destination == "" || p.exchange(b.Vhost, wanted.Destination) == nil):
			p.pass(at, "there is no such exchange")
			return ""
		case !b.ToExchange && p.queue(b.Vhost, wanted.Destination) == nil:
			p.pass(at, "there is no such queue")
			return ""
		case len(b.RoutingKey) > maxKey:
			return fmt.Sprintf("its routing key has more than %d bytes", maxKey)
		}
		if refusal := topology.CheckBinding(from.Kind, wanted.Arguments); refusal != nil {
			return reason(refusal)
		}
		if refusal := topology.CheckNewBinding(&wanted); refusal != nil {
			return reason(refusal)
		}
		if problem := topology.CheckTable(wanted.Arguments); problem != "" {
			return problem
		}
		if !p.keep(p.now.HasBinding(&wanted)) {
			p.bindings = append(p.bindings, wanted)
		}
		return ""
	})
}
