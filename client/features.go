package client

import (
	"cmp"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// These values of Exchange.Kind are built into MirrorMQ. RabbitMQ needs a plugin for most of them.
const (
	// ConsistentHashExchange sends all messages with one key to the same queue. The RoutingKey of a
	// binding is the queue's weight, such as "1". A new queue takes over only its share of the keys.
	ConsistentHashExchange = "x-consistent-hash"
	// ModulusHashExchange does the same without weights. A new queue changes the place of most keys.
	ModulusHashExchange = "x-modulus-hash"
	// RandomExchange sends each message to one bound queue, chosen at random.
	RandomExchange = "x-random"
	// LocalRandomExchange chooses at random among the queues that the publisher's broker leads.
	LocalRandomExchange = "x-local-random"
	// RecentHistoryExchange is a fanout exchange that sends its latest messages to each newly bound queue.
	RecentHistoryExchange = "x-recent-history"
)

// RetryAfter says which requeued messages wait for a DelayedRetry.
type RetryAfter string

const (
	// AfterAll delays every requeued message.
	AfterAll RetryAfter = "all"
	// AfterFailure delays a message after Delivery.Fail, a handler's last attempt or a lost connection.
	AfterFailure RetryAfter = "failed"
	// AfterReturn delays a message after Delivery.Requeue or a consumer timeout.
	AfterReturn RetryAfter = "returned"
)

// DelayedRetry makes a requeued message wait in its queue before it is delivered again. Unlike the
// pauses of Retry, this wait occupies no consumer, and survives restarts.
type DelayedRetry struct {
	// After defaults to AfterAll.
	After RetryAfter
	// Min is the first pause, and is required. Each failure adds Min to the pause, up to Max. Without
	// Max and Multiplier, every pause is Min.
	Min, Max time.Duration
	// Multiplier, if set, multiplies the pause each time that the message is requeued.
	Multiplier int
}

func (r *DelayedRetry) valid() bool {
	return r == nil || (r.Min > 0 && (r.Max == 0 || r.Max >= r.Min) && r.Multiplier >= 0)
}

func (r *DelayedRetry) addTo(table arguments) {
	if r != nil {
		table["x-delayed-retry-type"] = string(cmp.Or(r.After, AfterAll))
		table.addTime("x-delayed-retry-min", r.Min)
		table.addTime("x-delayed-retry-max", r.Max)
		table.add("x-delayed-retry-multiplier", int64(r.Multiplier), r.Multiplier > 0)
	}
}

// Deduplication makes a queue or an exchange confirm and drop a message whose
// Message.DeduplicationKey it remembers. Without Size and TTL, a queue remembers a key only while it
// holds the key's message. A StreamQueue always remembers the latest keys; MirrorMQ before 0.8.0 refuses its
// Deduplication with 406.
type Deduplication struct {
	// Size is how many of the latest keys are remembered, and TTL for how long. In a queue with only a TTL, and in a
	// stream, the default Size is 100,000.
	Size int
	TTL  time.Duration
	// Header, if set, names a header that holds the key in place of Message.DeduplicationKey.
	Header string
}

// deduplicationHeader holds a message's key. An argument of the same name chooses another header.
const deduplicationHeader = "x-deduplication-header"

func (d *Deduplication) valid() bool { return d == nil || (d.Size >= 0 && d.TTL >= 0) }

func (d *Deduplication) addTo(table arguments) {
	if d != nil {
		table["x-message-deduplication"] = true
		table.add("x-cache-size", int64(d.Size), d.Size > 0)
		table.addTime("x-cache-ttl", d.TTL)
		table.add(deduplicationHeader, d.Header, d.Header != "")
	}
}

// arguments is a table of x-arguments or headers under construction.
type arguments amqp091.Table

func (a arguments) add(name string, value any, given bool) {
	if given {
		a[name] = value
	}
}

// addTime adds a positive duration in milliseconds. It rounds up, so that nothing happens early.
func (a arguments) addTime(name string, d time.Duration) {
	a.add(name, int64((d-1)/time.Millisecond)+1, d > 0)
}
