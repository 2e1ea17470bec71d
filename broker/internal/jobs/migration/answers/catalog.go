package answers

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// maxShadows limits the shadows of one vhost on one side.
const maxShadows = 2000

// Catalog lists the queues, exchanges and bindings that one side has in one vhost.
type Catalog struct {
	at        time.Time
	queues    map[string]bool // true for a temporary queue
	exchanges map[string]*Exchange
	bindings  map[string][]binding // by the name of a temporary queue
}

// Exchange holds what a client declares an exchange with.
type Exchange struct {
	Name, Kind                    string
	Durable, AutoDelete, Internal bool
	Arguments                     amqp091.Table
}

// mayVanish reports whether the exchange is auto-delete, and has a kind that every broker knows. An
// unknown kind would close the connection that declares it.
func (x *Exchange) mayVanish() bool {
	return x != nil && x.AutoDelete &&
		slices.Contains([]string{amqp091.ExchangeDirect, amqp091.ExchangeFanout, amqp091.ExchangeTopic, amqp091.ExchangeHeaders}, x.Kind)
}

// binding is a binding of a temporary queue.
type binding struct {
	exchange, key string
	arguments     amqp091.Table
	// declare, if not nil, is the exchange, which the relay declares before it binds. An auto-delete exchange
	// disappears when its subscriber moves, and when the relay loses its connection. Its publishers need it.
	declare *Exchange
}

// id is equal for equal bindings. Package fmt prints the keys of a map in sorted order.
func (b binding) id() string { return fmt.Sprintf("%q %q %#v", b.exchange, b.key, b.arguments) }

// NewCatalog returns an empty catalog.
func NewCatalog() *Catalog {
	return &Catalog{at: time.Now(), queues: map[string]bool{}, exchanges: map[string]*Exchange{}, bindings: map[string][]binding{}}
}

// AddQueue lists a queue. A queue is temporary if it is exclusive or auto-delete. That includes a durable one, which
// has a bridge only while both sides have it.
func (c *Catalog) AddQueue(name string, isTemporary bool) { c.queues[name] = isTemporary }

// AddExchange lists an exchange.
func (c *Catalog) AddExchange(x Exchange) { c.exchanges[x.Name] = &x }

// AddBinding lists a binding of a queue that was added before. It ignores the default exchange, and the
// exchanges in which a broker reports on itself, such as amq.rabbitmq.log.
func (c *Catalog) AddBinding(queue, exchange, key string, arguments amqp091.Table) {
	if c.queues[queue] && exchange != "" && !strings.HasPrefix(exchange, "amq.rabbitmq.") {
		c.bindings[queue] = append(c.bindings[queue], binding{exchange: exchange, key: key, arguments: arguments})
	}
}

func (c *Catalog) hasQueue(name string) (has bool) {
	if c != nil {
		_, has = c.queues[name]
	}
	return has
}

// catalogOf lists a vhost of this cluster.
func catalogOf(s *topology.State, vhost string) *Catalog {
	c := NewCatalog()
	for _, x := range s.Exchanges(vhost) {
		c.AddExchange(Exchange{x.Name, x.Kind, x.Durable, x.AutoDelete, x.Internal, tables.ForClient(x.Arguments)})
	}
	for _, q := range s.Queues(vhost) {
		c.AddQueue(q.Name, isTemporary(q))
		if isTemporary(q) {
			for _, b := range s.BindingsToQueue(vhost, q.Name) {
				c.AddBinding(q.Name, b.Source, b.RoutingKey, tables.ForClient(b.Arguments))
			}
		}
	}
	return c
}

func isTemporary(q *topology.Queue) bool { return q.Exclusive || q.AutoDelete }

// shadow describes an inbox that should exist for a subscriber.
type shadow struct {
	subscriber string
	bindings   map[string]binding // by binding.id
}

// planShadows returns, by name, the shadows that the side "other" needs for the subscribers of the side
// "home". It also returns the number of subscribers beyond maxShadows.
//
// A queue that exists on both sides gets no shadow. Its consumers share the messages, so each side
// serves its own publishers.
func planShadows(home, other *Catalog) (shadows map[string]shadow, omitted int) {
	shadows = map[string]shadow{}
	for _, queue := range slices.Sorted(maps.Keys(home.bindings)) {
		if pumps.IsHelper(queue) || other.hasQueue(queue) {
			continue
		}
		s := shadow{subscriber: queue, bindings: map[string]binding{}}
		for _, b := range home.bindings[queue] {
			if x := home.exchanges[b.exchange]; x.mayVanish() {
				b.declare = x
			}
			if b.declare != nil || other.exchanges[b.exchange] != nil {
				s.bindings[b.id()] = b
			}
		}
		switch {
		case len(s.bindings) == 0:
		case len(shadows) == maxShadows:
			omitted++
		default:
			shadows[inboxName(shadowPrefix, queue)] = s
		}
	}
	return shadows, omitted
}
