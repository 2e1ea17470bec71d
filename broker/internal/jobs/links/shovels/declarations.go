package shovels

import (
	"cmp"
	"fmt"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/linkkeys"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// declaration is a method of AMQP 0-9-1 that a static shovel sends after it has connected an end.
// Each method uses some of the fields.
type declaration struct {
	method                                            string
	queue, exchange, kind, source, destination, key   string
	passive, durable, exclusive, autoDelete, internal bool
	ifUnused, ifEmpty                                 bool
	arguments                                         amqp091.Table
}

const queueDeclare = "queue.declare"

// parseDeclarations reads a list of objects. Each has the key "method", and the fields of that method.
func parseDeclarations(outer *linkkeys.Reader, key string) (declarations []*declaration) {
	_, value, ok := outer.Take(key)
	list, isList := value.([]any)
	if ok && !isList {
		outer.Fail("%s should be a list", key)
	}
	for i, item := range list {
		object, _ := item.(map[string]any)
		k := &linkkeys.Reader{Object: object}
		declarations = append(declarations, parseDeclaration(k))
		outer.FinishNested(fmt.Sprintf("%s, item %d", key, i+1), k)
	}
	return declarations
}

func parseDeclaration(k *linkkeys.Reader) *declaration {
	text := func(key string) string { return link.OrEmpty(k.Text(key)) }
	d := &declaration{method: text("method"), arguments: k.Table("arguments")}
	// Accept and ignore two keys: "ticket" is obsolete in AMQP, and the shovel always waits for the answer.
	k.Take("ticket", "nowait")
	switch d.method {
	case queueDeclare:
		d.queue, d.exclusive = text("queue"), k.Flag("exclusive")
		d.passive, d.durable, d.autoDelete = k.Flag("passive"), k.Flag("durable"), k.Flag("auto_delete")
	case "exchange.declare":
		d.exchange, d.kind, d.internal = text("exchange"), cmp.Or(text("type"), amqp091.ExchangeDirect), k.Flag("internal")
		d.passive, d.durable, d.autoDelete = k.Flag("passive"), k.Flag("durable"), k.Flag("auto_delete")
	case "queue.bind", "queue.unbind":
		d.queue, d.exchange, d.key = text("queue"), text("exchange"), text("routing_key")
	case "exchange.bind", "exchange.unbind":
		d.destination, d.source, d.key = text("destination"), text("source"), text("routing_key")
	case "queue.purge":
		d.queue = text("queue")
	case "queue.delete":
		d.queue, d.ifUnused, d.ifEmpty = text("queue"), k.Flag("if_unused"), k.Flag("if_empty")
	case "exchange.delete":
		d.exchange, d.ifUnused = text("exchange"), k.Flag("if_unused")
	default:
		k.Fail("method should be one for queues or exchanges, such as queue.declare or queue.bind")
		clear(k.Object) // Otherwise the reader would report the unread keys instead of the wrong method.
	}
	return d
}

// send sends any method but queue.declare. The argument false in each call is no-wait. An empty queue name stands
// for the channel's last declared queue.
func (d *declaration) send(ch *amqp091.Channel) (err error) {
	switch d.method {
	case "exchange.declare":
		declare := ch.ExchangeDeclare
		if d.passive {
			declare = ch.ExchangeDeclarePassive
		}
		err = declare(d.exchange, d.kind, d.durable, d.autoDelete, d.internal, false, d.arguments)
	case "queue.bind":
		err = ch.QueueBind(d.queue, d.key, d.exchange, false, d.arguments)
	case "queue.unbind":
		err = ch.QueueUnbind(d.queue, d.key, d.exchange, d.arguments)
	case "exchange.bind":
		err = ch.ExchangeBind(d.destination, d.key, d.source, false, d.arguments)
	case "exchange.unbind":
		err = ch.ExchangeUnbind(d.destination, d.key, d.source, false, d.arguments)
	case "queue.purge":
		_, err = ch.QueuePurge(d.queue, false)
	case "queue.delete":
		_, err = ch.QueueDelete(d.queue, d.ifUnused, d.ifEmpty, false)
	case "exchange.delete":
		err = ch.ExchangeDelete(d.exchange, d.ifUnused, false)
	}
	return err
}

// declaredQueues holds the name that each queue.declare of one end has last returned.
type declaredQueues map[*declaration]string

// declare sends the declarations in order, and returns the name of the last declared queue.
func (names declaredQueues) declare(at *pumps.End, declarations []*declaration) (queue string, err error) {
	for _, d := range declarations {
		if d.method == queueDeclare {
			err = names.declareQueue(at, d)
			queue = names[d]
		} else {
			err = d.send(at.Channel)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", d.method, at.Explain(err))
		}
	}
	return queue, nil
}

// declareQueue sends a queue.declare, and notes the queue's name. If the declaration lets the server choose the
// name, declareQueue reuses the queue of an earlier attempt, if that queue still exists. Without that, each
// attempt would leave a queue behind, with its messages.
func (names declaredQueues) declareQueue(at *pumps.End, d *declaration) error {
	// An exclusive queue can't be reused, because it ends with the earlier attempt's connection.
	if d.queue == "" && !d.exclusive && names[d] != "" {
		if found, err := at.FindQueue(names[d]); err != nil {
			return err
		} else if found != nil {
			return nil
		}
	}
	declare := at.Channel.QueueDeclare
	if d.passive {
		declare = at.Channel.QueueDeclarePassive
	}
	q, err := declare(d.queue, d.durable, d.autoDelete, d.exclusive, false, d.arguments)
	names[d] = q.Name
	return err
}

// ownDeclaration returns the last queue.declare for the queue that a source consumes, or nil if the shovel has none.
// A source that names no queue uses the last declared one.
func (e *shovelEnd) ownDeclaration() (own *declaration) {
	for _, d := range e.declarations {
		if d.method == queueDeclare && (e.queue == "" || e.queue == d.queue) {
			own = d
		}
	}
	return own
}

// isSubscription reports whether a source's queue exists only to collect messages for the shovel. That holds if the
// source is an exchange, or if the shovel declares the queue as server-named, exclusive or auto-delete.
func (e *shovelEnd) isSubscription() bool {
	d := e.ownDeclaration()
	return e.exchange != nil || (d != nil && (d.queue == "" || d.exclusive || d.autoDelete))
}
