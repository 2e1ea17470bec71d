package bridge

import (
	"crypto/sha256"
	"fmt"
	"strings"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
	machine "github.com/mirrormq/mirrormq/queue"
)

// At the old broker, headers hold what a publisher can't set there. They are removed if the message returns.
const (
	redeliveredHeader = "x-redelivered"
	exchangeHeader    = "x-original-exchange"
	// spareExchangeHeader replaces exchangeHeader in a message that already has that header. Spring and
	// federation set it too.
	spareExchangeHeader = "x-mirrormq-original-exchange"
	// countHeader is set by quorum queues.
	countHeader = "x-delivery-count"
)

// entrancePrefix starts the names of the entrances.
const entrancePrefix = pumps.MigrationPrefix + "to."

// entrance returns the name of the fanout exchange that leads to one queue of the old broker. The default
// exchange would replace a message's routing key with the queue's name.
func entrance(queue string) string {
	const maxName = 255
	if len(entrancePrefix)+len(queue) > maxName {
		return fmt.Sprintf("%s%x", entrancePrefix, sha256.Sum256([]byte(queue)))
	}
	return entrancePrefix + queue
}

// deliveries returns how often the source has delivered a message before, as far as it tells.
func deliveries(d *amqp091.Delivery) int64 {
	if !d.Redelivered && d.Headers[redeliveredHeader] != true {
		return 0
	}
	count, _ := codec.Integer(d.Headers[countHeader])
	return max(count, 1)
}

// addressHere addresses a message of the old broker to a queue of this cluster.
func addressHere(d *amqp091.Delivery, out *pumps.Outgoing, queue string, rule machine.LimitRule) {
	exchange, count := d.Exchange, deliveries(d)
	if strings.HasPrefix(exchange, entrancePrefix) {
		for _, header := range []string{spareExchangeHeader, exchangeHeader} {
			if original, ok := out.Headers[header].(string); ok {
				exchange = original
				delete(out.Headers, header)
				break
			}
		}
	}
	if count > 0 {
		delete(out.Headers, redeliveredHeader)
		delete(out.Headers, countHeader)
		delete(out.Headers, "x-acquired-count") // RabbitMQ 4.3 sets it.
	}
	out.Exchange, out.Key = "", queue
	out.SetHeader(entry.BridgeHeader, amqp091.Table{"exchange": exchange, "key": d.RoutingKey, "deliveries": count, "limit-rule": int32(rule)})
}

// addressOld addresses a message of this cluster to a queue of the old broker.
func addressOld(d *amqp091.Delivery, out *pumps.Outgoing, queue string) {
	header := exchangeHeader
	if _, taken := out.Headers[header]; taken {
		header = spareExchangeHeader
	}
	out.SetHeader(header, d.Exchange)
	if d.Redelivered {
		out.SetHeader(redeliveredHeader, true)
	}
	out.Exchange, out.Mandatory = entrance(queue), true
}

// markRepeat flags a message that is already addressed.
func markRepeat(to direction, out *pumps.Outgoing) {
	if to == toOld {
		out.SetHeader(redeliveredHeader, true)
	} else if origin, ok := out.Headers[entry.BridgeHeader].(amqp091.Table); ok && origin["deliveries"] == int64(0) {
		origin["deliveries"] = int64(1)
	}
}
