package answers

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/links"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// maxShadows limits the shadows of one vhost on one side.
const maxShadows = 2000

// Catalog lists the queues, exchanges and bindings that one side has in one vhost.
type Catalog struct {
	queues    map[string]bool // true for a temporary queue
	exchanges map[string]bool
	bindings  map[string][]binding // by the name of a temporary queue
}

// binding is a binding of a temporary queue.
type binding struct {
	exchange, key string
	arguments     amqp.Table
}

// id is equal for equal bindings. Package fmt prints the keys of a map in sorted order.
func (b binding) id() string { return fmt.Sprintf("%q %q %#v", b.exchange, b.key, b.arguments) }

// NewCatalog returns an empty catalog.
func NewCatalog() *Catalog {
	return &Catalog{queues: map[string]bool{}, exchanges: map[string]bool{}, bindings: map[string][]binding{}}
}

// AddQueue lists a queue. A queue is temporary if it is exclusive or auto-delete.
func (c *Catalog) AddQueue(name string, isTemporary bool) { c.queues[name] = isTemporary }

// AddExchange lists an exchange.
func (c *Catalog) AddExchange(name string) { c.exchanges[name] = true }

// AddBinding lists a binding of a queue that was added before. It ignores the default exchange, and the
// exchanges in which a broker reports on itself, such as amq.rabbitmq.log.
func (c *Catalog) AddBinding(queue, exchange, key string, arguments amqp.Table) {
	if c.queues[queue] && exchange != "" && !strings.HasPrefix(exchange, "amq.rabbitmq.") {
		c.bindings[queue] = append(c.bindings[queue], binding{exchange, key, arguments})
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
		c.AddExchange(x.Name)
	}
	for _, q := range s.Queues(vhost) {
		if c.AddQueue(q.Name, isTemporary(q)); isTemporary(q) {
			for _, b := range s.BindingsToQueue(vhost, q.Name) {
				c.AddBinding(q.Name, b.Source, b.RoutingKey, links.ClientTable(b.Arguments))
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
		if isHelper(queue) || other.hasQueue(queue) {
			continue
		}
		s := shadow{subscriber: queue, bindings: map[string]binding{}}
		for _, b := range home.bindings[queue] {
			if other.exchanges[b.exchange] {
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
