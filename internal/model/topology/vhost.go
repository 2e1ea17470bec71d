package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Vhost is a virtual host: a name space of exchanges and queues.
type Vhost struct {
	Name, Description string
	Tags              []string
	// DefaultQueueType is the type of queues declared without x-queue-type;
	// "" leaves the choice to the broker's default: see Vhost.QueueType.
	DefaultQueueType string
}

// vhost is a Vhost with its exchanges, queues, bindings and policies.
type vhost struct {
	Vhost
	exchanges      map[string]*exchange
	queues         map[string]*Queue
	internalQueues int // how many of the queues are internal
	policies       policies.Set
	federated      federated // the queues and exchanges that a policy federates
	additions      *stamp    // counts new queues and exchanges, to invalidate cached routes; see basis.go
	size           int64     // memory used by the vhost's contents, except predeclared exchanges; see State.Size
	// sessionQueuesSize is the memory of the MQTT sessions' queues and their bindings. size doesn't include it.
	sessionQueuesSize int64
}

// accountOf returns the counter to which the memory of a queue and its bindings is added: h.sessionQueuesSize or
// h.size. q is nil for a binding to an exchange.
func (h *vhost) accountOf(q *Queue) *int64 {
	if q != nil && isSessionQueue(q.Name) {
		return &h.sessionQueuesSize
	}
	return &h.size
}

func (s *State) addVhost(v Vhost) {
	h := &vhost{Vhost: v, exchanges: make(map[string]*exchange), queues: make(map[string]*Queue)}
	for _, e := range predeclared(v.Name) {
		h.exchanges[e.Name] = newExchange(e)
	}
	// Federated queues and exchanges need links. So h.federated counts its changes in s.linkDefinitions, which the
	// brokers watch to learn that the links may have changed.
	h.federated.changes = &s.linkDefinitions
	h.additions = new(stamp)
	s.vhosts[v.Name] = h
	s.parameters.AddVhost(v.Name)
	s.mqtt.byVhost[v.Name] = new(mqttstate.State)
}

// bind adds a binding, and returns false if it already exists. REQUIRES: both ends exist, and
// the source is not the default exchange.
func (h *vhost) bind(b *binding) bool {
	if _, found := b.source.out[b.identity()]; found {
		return false
	}
	b.source.attach(b)
	b.addIncoming()
	*h.accountOf(b.queue) += b.size()
	return true
}

// unbind removes a binding. It also removes an auto-delete source exchange that has no bindings
// left.
func (h *vhost) unbind(b *binding, fx *Effects) {
	fx.unbound(b) // Report the event.
	b.removeIncoming()
	b.source.detach(b)
	*h.accountOf(b.queue) -= b.size()
	if x := b.source; x.AutoDelete && len(x.out) == 0 {
		h.removeExchange(x, fx)
	}
}

// removeExchange removes x with its bindings, and with its history queue or its delay queue, if it has
// one. Then it removes every auto-delete exchange that has lost its last binding as a result. It uses a list and not
// recursion, since a client can chain any number of exchanges.
func (h *vhost) removeExchange(x *exchange, fx *Effects) {
	for work := []*exchange{x}; len(work) > 0; {
		x := work[len(work)-1]
		work = work[:len(work)-1]
		if h.exchanges[x.Name] != x { // x was removed already.
			continue
		}
		delete(h.exchanges, x.Name)
		x.stamp.Add(1)                   // Invalidate the cached routes through x.
		h.federated.noteExchange(x, nil) // Without policies, x is no longer listed as federated.
		h.size -= x.size()
		fx.ExchangesDeleted = append(fx.ExchangesDeleted, &x.Exchange)
		for _, name := range [...]string{x.history, x.delayQueue} {
			if q := h.queues[name]; q != nil {
				h.removeQueue(q, fx)
			}
		}
		// Remove the bindings from x at their destinations. x's own routing index goes away with x.
		for _, b := range x.out {
			fx.unbound(b)
			b.removeIncoming()
			*h.accountOf(b.queue) -= b.size()
		}
		x.out = nil
		// Remove the bindings to x at their sources.
		for _, b := range x.in {
			fx.unbound(b)
			source := b.source
			source.detach(b)
			*h.accountOf(b.queue) -= b.size()
			if source.AutoDelete && len(source.out) == 0 {
				work = append(work, source)
			}
		}
		x.in = nil
	}
}

// removeQueue removes q with its bindings.
func (h *vhost) removeQueue(q *Queue, fx *Effects) {
	delete(h.queues, q.Name)
	h.internalQueues -= boolInt(q.IsInternal())
	q.stamp.Add(1)
	h.federated.noteQueue(q, nil)
	*h.accountOf(q) -= q.size()
	fx.QueuesDeleted = append(fx.QueuesDeleted, q)
	for len(*q.in) > 0 { // q.in holds the bindings to q, and unbind removes each from that list.
		h.unbind((*q.in)[len(*q.in)-1], fx)
	}
}

// resolve looks up a binding's source and destination. If one of them does not exist, the OpResult
// holds its name. The source is checked first, as in RabbitMQ.
func (h *vhost) resolve(b *Binding) (*binding, OpResult) {
	if b.Source == "" || (b.ToExchange && b.Destination == "") {
		return nil, OpResult{Code: Refused} // The default exchange, named "", takes no bindings.
	}
	r := &binding{source: h.exchanges[b.Source], key: b.RoutingKey, table: b.Arguments}
	if r.source == nil {
		return nil, OpResult{Code: NoExchange, Name: b.Source}
	}
	if b.ToExchange {
		if r.exchange = h.exchanges[b.Destination]; r.exchange == nil {
			return nil, OpResult{Code: NoExchange, Name: b.Destination}
		}
	} else if r.queue = h.visibleQueue([]byte(b.Destination)); r.queue == nil {
		return nil, OpResult{Code: NoQueue, Name: b.Destination}
	}
	var err error
	if r.arguments, err = encodeArguments(b.Arguments); err != nil {
		return nil, OpResult{Code: Invalid, Name: b.Source}
	}
	return r, OpResult{}
}

// alternate returns the alternate-exchange argument, or "".
func alternate(arguments amqp.Table) string {
	name, _ := arguments["alternate-exchange"].(string)
	return name
}
