package deadletter

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Reason says why a message was dead-lettered. It appears in the header x-death.
type Reason string

// The reasons. All but Rejected are subject to cycle detection: see isCycle.
const (
	Rejected      Reason = "rejected" // by a consumer
	Expired       Reason = "expired"
	DeliveryLimit Reason = "delivery_limit"
	MaxLength     Reason = "maxlen"
)

// reasonOf returns the reason that x-death gives for a cause.
func reasonOf(why queue.Cause) Reason {
	return [...]Reason{queue.Expired: Expired, queue.DeliveryLimit: DeliveryLimit, queue.MaxLength: MaxLength, queue.Rejected: Rejected}[why]
}

// death is one entry of x-death.
type death struct {
	queue    string // the queue in which the message died
	exchange string // the exchange to which the message was published
	key      string // the routing key
	reason   Reason
	at       time.Time
	isDue    bool // the message leaves an exchange's delay queue, and goes on unchanged
}

func deathOf(j *Job, content *entry.Content, now time.Time) death {
	return death{
		queue: j.record.Name, exchange: string(content.Exchange), reason: reasonOf(j.Cause), key: string(content.RoutingKey), at: now,
		isDue: j.record.IsDelayQueue(),
	}
}

// applyTo turns a message's properties into its dead letter's properties. rekeyed is true if the
// queue sets a new routing key; CC and BCC are then removed along with the old key.
//
// As in RabbitMQ, the expiration moves into x-death, so that the dead letter does not expire in its
// new queue.
func (d *death) applyTo(p *amqp.Properties, rekeyed bool) {
	if d.isDue {
		return
	}
	if p.Headers == nil {
		p.Headers = amqp.Table{}
	}
	d.record(p.Headers, p.Expiration, p.Present&amqp.FlagExpiration != 0)
	p.Expiration = ""
	p.Present &^= amqp.FlagExpiration
	if rekeyed {
		delete(p.Headers, queueargs.CC)
		delete(p.Headers, queueargs.BCC)
	}
}

// record adds the death to the headers. The x-death header has one table for each pair of queue and
// reason, and the table of the latest death comes first. Each table counts the deaths with its queue
// and reason. The other fields of the table describe the first of those deaths.
//
// The rules follow the observed behaviour of RabbitMQ 3.10 (see the test), with three exceptions
// from later versions:
//   - Older deaths keep their order. RabbitMQ 3.10 reverses that order at each death.
//   - There are x-last-death-… headers.
//   - Incomplete tables are dropped, as in 3.13.
func (d *death) record(headers amqp.Table, expiration string, expires bool) {
	before, known := headers["x-death"]
	if !known {
		headers["x-first-death-reason"] = string(d.reason)
		headers["x-first-death-queue"] = d.queue
		headers["x-first-death-exchange"] = d.exchange
	}
	headers["x-last-death-reason"] = string(d.reason)
	headers["x-last-death-queue"] = d.queue
	headers["x-last-death-exchange"] = d.exchange

	var latest amqp.Table
	var others []any
	// A client may have put any value in x-death.
	events, _ := before.([]any)
	for _, event := range events {
		table, _ := event.(amqp.Table)
		switch {
		case !isComplete(table):
		case table["queue"] != d.queue || table["reason"] != string(d.reason):
			others = append(others, table)
		case latest == nil:
			count, _ := amqp.Integer(table["count"])
			table["count"] = count + 1
			latest = table
		}
	}
	if latest == nil {
		latest = d.table(headers)
		if expires {
			latest["original-expiration"] = expiration
		}
	}
	headers["x-death"] = append([]any{latest}, others...)
}

// isComplete reports whether a table of x-death has all fields that a broker writes.
func isComplete(table amqp.Table) bool {
	for _, name := range [...]string{"count", "reason", "queue", "exchange", "routing-keys", "time"} {
		if table[name] == nil {
			return false
		}
	}
	return true
}

// table returns the death as a table of x-death.
func (d *death) table(headers amqp.Table) amqp.Table {
	keys := []any{d.key}
	for _, key := range moreKeys(headers, queueargs.CC) {
		keys = append(keys, key)
	}
	return amqp.Table{
		"count": int64(1), "reason": string(d.reason), "queue": d.queue, "exchange": d.exchange,
		"routing-keys": keys, "time": d.at,
	}
}

// isCycle reports whether sending a dead letter to a queue would make it circulate for ever. This
// happens if the message died there before and has been neither rejected nor republished since.
// The headers must include the latest death. See "Dead-Lettered Message Loops" in RabbitMQ's
// documentation.
func isCycle(queue string, headers amqp.Table) bool {
	events, _ := headers["x-death"].([]any)
	for _, event := range events {
		table, _ := event.(amqp.Table)
		if !queueargs.DiedSincePublish(table) {
			continue
		}
		if table["reason"] == string(Rejected) {
			return false
		}
		if table["queue"] == queue {
			return true
		}
	}
	return false
}

// moreKeys returns the routing keys in the CC or BCC header. It ignores errors, because invalid
// values were already refused when the message was published.
func moreKeys(headers amqp.Table, name string) []string {
	keys, _ := queueargs.MoreKeys(headers, name)
	return keys
}

// routingKeys returns all keys by which a message is routed. A message has BCC among its headers
// only if a broker of version 0.1.0 stored the message.
func routingKeys(key string, headers amqp.Table, bcc entry.Keys) []string {
	return slices.Concat([]string{key}, moreKeys(headers, queueargs.CC), moreKeys(headers, queueargs.BCC), bcc.Strings())
}
