package oldbroker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	queueColumns = "name,vhost,type,durable,auto_delete,exclusive,arguments,effective_policy_definition,state," +
		"consumers,messages,messages_ready,messages_unacknowledged,messages_delayed,messages_dlx,message_bytes,ready,unacked,total_bytes"
	exchangeColumns = "name,vhost,type,durable,auto_delete,internal,arguments,messages_delayed"

	// delayPrefix begins the name of the queue in which LavinMQ keeps an exchange's delayed messages. One
	// separator and the exchange's name follow.
	delayPrefix = "amq.delayed"
)

// Queue is a queue of the old broker.
type Queue struct {
	apitypes.QueueName
	Type                           string // such as "classic", "quorum" or "stream"
	Durable, AutoDelete, Exclusive bool
	// Arguments are the declared arguments, and Policy holds the settings that policies add. Their
	// numbers have the type json.Number.
	Arguments, Policy map[string]any
	showsPolicy       bool   // false if Policy is unknown
	State             string // "" if unknown

	// Counted is false if the old broker gave no counts. RabbitMQ has none for a queue that is new or
	// down. Zero counts then don't mean that the queue is empty.
	Counted bool
	// Unacked and Bytes are always 0 with AMQP alone. Consumers includes those of the migration.
	Ready, Unacked, Bytes uint64
	Consumers             int
	// Held counts the messages that are neither ready nor unacked, such as delayed retries, and dead letters
	// that their target has not confirmed. AMQP does not show them.
	Held uint64
}

// IsDown reports whether the queue is known to deliver nothing at present.
func (q *Queue) IsDown() bool {
	return slices.Contains([]string{"down", "crashed", "stopped", "minority", "closed", "paused"}, q.State)
}

// record returns the queue as this cluster would declare it, without its arguments.
func (q *Queue) record() *topology.Queue {
	return &topology.Queue{Vhost: q.Vhost, Name: q.Name, Type: q.Type, Durable: q.Durable, Exclusive: q.Exclusive, AutoDelete: q.AutoDelete}
}

// IsBridged reports whether a migration brings the queue's messages.
func (q *Queue) IsBridged() bool {
	return !q.record().IsTemporary() && (q.Type == "classic" || q.Type == "quorum") && !strings.HasPrefix(q.Name, delayPrefix)
}

// setting returns the queue's argument x-NAME, or else the policy's setting NAME, or else nil.
func (q *Queue) setting(name string) any {
	if value, ok := q.Arguments["x-"+name]; ok {
		return value
	}
	return q.Policy[name]
}

func queueOf(object gjson.Result) Queue {
	either := func(field, inLavinMQ string) gjson.Result {
		if value := object.Get(field); value.Type == gjson.Number {
			return value
		}
		return object.Get(inLavinMQ)
	}
	ready, unacked := either("messages_ready", "ready"), either("messages_unacknowledged", "unacked").Uint()
	total := max(object.Get("messages").Uint(), ready.Uint()+unacked+object.Get("messages_delayed").Uint()+object.Get("messages_dlx").Uint())
	// Some releases of RabbitMQ 3.13 give a classic queue the type "undefined".
	declared := strings.TrimPrefix(object.Get("arguments.x-queue-type").Str, "undefined")
	return Queue{
		QueueName: nameOf(object), State: object.Get("state").Str,
		Type:    cmp.Or(declared, object.Get("type").Str, "classic"),
		Durable: object.Get("durable").Type != gjson.False, AutoDelete: object.Get("auto_delete").Bool(), Exclusive: object.Get("exclusive").Bool(),
		Arguments: tableOf(object.Get("arguments")), Policy: tableOf(object.Get("effective_policy_definition")),
		showsPolicy: object.Get("effective_policy_definition").Exists(),
		Counted:     ready.Type == gjson.Number, Ready: ready.Uint(), Unacked: unacked, Held: total - ready.Uint() - unacked,
		Bytes: either("message_bytes", "total_bytes").Uint(), Consumers: int(object.Get("consumers").Int()),
	}
}

// Queues returns the queues of the selected vhosts, sorted, without the migration's own queues. With
// AMQP alone, it opens a connection to each vhost, and returns those of the supplied queues that exist.
func (c *Client) Queues(ctx context.Context) (queues []Queue, err error) {
	objects := c.given["queues"]
	if c.HasAPI() {
		if objects, err = c.inVhosts(ctx, c.pagedList, "queues", queueColumns); err != nil {
			return nil, err
		}
	}
	for _, object := range objects {
		queues = append(queues, queueOf(object))
	}
	base.Sort(queues, func(a, b Queue) int { return a.Compare(b.QueueName) })
	if c.HasAPI() {
		return queues, nil
	}
	for i := 0; i < len(queues); {
		first := i
		for i < len(queues) && queues[i].Vhost == queues[first].Vhost {
			i++
		}
		if err := c.count(ctx, queues[first:i]); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(queues, func(q Queue) bool { return !q.Counted }), nil
}

// count fills in the counts of queues of one vhost by passive declares. A missing queue stays uncounted.
func (c *Client) count(ctx context.Context, queues []Queue) error {
	end, err := c.dial(ctx, queues[0].Vhost)
	if err != nil {
		return err
	}
	defer end.Close()
	for i := range queues {
		q := &queues[i]
		if found, err := end.FindQueue(q.Name); err != nil {
			return fmt.Errorf("counting queue %q: %w", q.Name, end.Explain(err))
		} else if q.Counted = found != nil; q.Counted {
			q.Ready, q.Consumers = uint64(found.Messages), found.Consumers
		}
	}
	return nil
}

// Exchange is an exchange of the old broker.
type Exchange struct {
	apitypes.QueueName
	Type                          string
	Durable, AutoDelete, Internal bool
	Arguments                     map[string]any
	// Delays is set if the exchange holds messages back. Delayed is the number of those messages.
	Delays  bool
	Delayed uint64

	countsOneNode bool // see DelayedOnAllNodes
}

// Exchanges returns the exchanges of the selected vhosts, without the migration's own exchanges.
func (c *Client) Exchanges(ctx context.Context) (exchanges []Exchange, err error) {
	objects := c.given["exchanges"]
	if c.HasAPI() {
		objects, err = c.inVhosts(ctx, c.pagedList, "exchanges", exchangeColumns)
	}
	for _, x := range objects {
		exchanges = append(exchanges, Exchange{
			QueueName: nameOf(x), Type: x.Get("type").Str, Arguments: tableOf(x.Get("arguments")),
			Delays: delays(x), Delayed: x.Get("messages_delayed").Uint(), countsOneNode: delays(x) && x.Get("messages_delayed").Exists(),
			Durable: x.Get("durable").Type != gjson.False, AutoDelete: x.Get("auto_delete").Bool(), Internal: x.Get("internal").Bool(),
		})
	}
	if err == nil && slices.ContainsFunc(objects, func(x gjson.Result) bool { return !x.Get("messages_delayed").Exists() && delays(x) }) {
		err = c.countDelayed(ctx, exchanges)
	}
	return exchanges, err
}

func delays(exchange gjson.Result) bool {
	return exchange.Get("type").Str == "x-delayed-message" || exchange.Get("arguments.x-delayed-exchange").Bool()
}

// countDelayed adds the messages in LavinMQ's delay queues to their exchanges.
func (c *Client) countDelayed(ctx context.Context, exchanges []Exchange) error {
	if !c.HasAPI() {
		return nil
	}
	queues, err := c.Queues(ctx)
	waiting := make(map[apitypes.QueueName]uint64)
	for _, q := range queues {
		if rest, ok := strings.CutPrefix(q.Name, delayPrefix); ok && rest != "" {
			waiting[apitypes.QueueName{Vhost: q.Vhost, Name: rest[1:]}] += q.Ready
		}
	}
	for i := range exchanges {
		exchanges[i].Delayed += waiting[exchanges[i].QueueName]
	}
	return err
}

// Bindings returns the bindings of the selected vhosts, including those of exclusive queues. It omits
// the bindings of the default exchange and of the migration's own objects.
func (c *Client) Bindings(ctx context.Context) (bindings []apitypes.Binding, err error) {
	objects := c.given["bindings"]
	if c.HasAPI() {
		objects, err = c.inVhosts(ctx, c.list, "bindings", "")
	}
	for _, b := range objects {
		if b.Get("source").Str != "" {
			bindings = append(bindings, apitypes.Binding{
				Vhost: b.Get("vhost").Str, Source: b.Get("source").Str, Destination: b.Get("destination").Str,
				DestinationType: b.Get("destination_type").Str, RoutingKey: b.Get("routing_key").Str,
				Arguments: tableOf(b.Get("arguments")), PropertiesKey: b.Get("properties_key").Str,
			})
		}
	}
	return bindings, err
}
