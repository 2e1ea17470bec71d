package amqp10server

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Clients recover from a lost connection, and from little else:
//
//   - RabbitMQ's clients for Java and Go give up a link or a declare that fails during their recovery.
//   - rhea, and so RabbitMQ's client for JavaScript, reconnects after a close only for connection:forced.
//   - rhea never restores a link that the broker has detached, and Moleculer doesn't even report its end.
//   - The Java client and rhea take each failed SASL outcome as final, even the temporary one.
//
// So a failure that may pass ends the connection: with connection:forced, or during the login without an answer.

// majorityWait is below the 3 s after which RabbitMQ's Go client gives up a link that it recovers.
const majorityWait = 2 * time.Second

// forced returns the fault after which clients connect again.
func forced(format string, args ...any) *fault {
	return faultf(ofConnection, "connection:forced", "Connection forced: "+format, args...) // Clients look for these words.
}

// WatchCancel implements messaging.CancelWatcher. It ends the connection instead of the link if the receiver's
// queue was lost with another broker. A consumer timeout ends only the link.
func (s sink) WatchCancel(_ *amqp.Error, timedOut bool) {
	if !timedOut {
		s.fail(forced("a receiver's queue was lost with the broker that had it in memory: connect again"))
	}
}

// isJavaClient reports whether the open in c.frame comes from RabbitMQ's Java client, which needs two exceptions:
//
//   - It takes any open for success, so a refusal is only a close. That is against section 2.4.1, and would make
//     rhea reconnect without end.
//   - It closes its consumers for good if its new connection ends during a declare. So a broker without a
//     majority refuses the connection, which the client retries.
func (c *connection) isJavaClient() bool {
	properties := c.frame.Fields[openProperties]
	return string(properties.Lookup("product").Bytes) == "RabbitMQ" && string(properties.Lookup("platform").Bytes) == "Java"
}

// awaitMajority fails if this broker can't soon reach a majority of a queue's replicas. The queue need not exist.
func (c *connection) awaitMajority(ctx context.Context, queue string) error {
	q := c.Catalog().Queue(queue)
	if q == nil || !c.LacksMajority(q.Group) {
		return nil
	}
	var reaches bool
	c.WaitFor(func() { reaches = c.server.Transport.Service.AwaitMajority(ctx, q.Group, majorityWait) })
	if reaches || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return forced("%s can't reach a majority of the replicas of queue '%s' in vhost '%s': try another broker", c.server.Broker, q.Name, q.Vhost)
}
