// Package eventexchange publishes events to amq.rabbitmq.event, with the routing keys and headers of RabbitMQ's
// plugin rabbitmq_event_exchange.
//
// Each event has one source, so the cluster publishes it at most once. A broker reports its own clients, alarms and
// links, and the changes that it has submitted to the topology. No event has a password, a hash or a token.
package eventexchange

import (
	"context"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/emit"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	actingUser   = "user_who_performed_action"
	internalUser = "rmq-internal" // RabbitMQ's name for the broker itself
	gapRoom      = 64             // the bytes that emit.GapHeader may add
)

// Topology is the part of metadata.Store that declares the exchange.
type Topology interface {
	View(func(*topology.State))
	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
}

// Exchange publishes one broker's events. Its methods are safe from any goroutine, and only Declare waits.
type Exchange struct {
	Runtime       base.Runtime
	Broker, Vhost string
	// AsAnnotations gives the headers the names that clients of AMQP 1.0 receive as message annotations.
	AsAnnotations bool
	// MaxProperties bounds a message's encoded properties, in bytes, so that consumers can receive them.
	MaxProperties int
	Topology      Topology
	Publisher     *emit.Publisher
	// Place returns the brokers that have a group.
	Place func(entry.GroupID) (leader string, members []string)
}

// Declare creates the exchange and its vhost, unless they exist.
func (x *Exchange) Declare(ctx context.Context) error {
	var hasVhost, hasExchange bool
	x.Topology.View(func(s *topology.State) {
		_, hasVhost = s.Vhost(x.Vhost)
		hasExchange = s.Exchange(x.Vhost, topology.EventExchange) != nil
	})
	switch {
	case hasExchange:
		return nil
	case hasVhost:
		return x.declareAfter(ctx, nil)
	}
	return x.declareAfter(ctx, topology.AppendPutVhost(nil, topology.Vhost{Name: x.Vhost}))
}

func (x *Exchange) declareAfter(ctx context.Context, ops []byte) error {
	wanted := &topology.Exchange{Vhost: x.Vhost, Name: topology.EventExchange, Kind: "topic", Durable: true, Internal: true}
	ops, err := topology.AppendDeclareExchange(ops, wanted)
	if err == nil {
		_, err = x.Topology.Change(ctx, ops)
	}
	return err
}

// redeclare follows the creation of the exchange's vhost.
func (x *Exchange) redeclare() {
	ctx := x.Runtime.Context
	if err := x.declareAfter(ctx, nil); err != nil && ctx.Err() == nil {
		x.Runtime.Logger.Warn("the event exchange is missing until a broker restarts", "vhost", x.Vhost, "err", err)
	}
}

func (x *Exchange) destination() emit.Destination {
	return emit.Destination{Vhost: x.Vhost, Exchange: topology.EventExchange}
}

// publish takes ownership of the headers.
func (x *Exchange) publish(key string, headers amqp.Table) {
	properties := x.encode(headers)
	if properties == nil { // A client must not be able to hide its events behind large tables.
		for _, large := range [...]string{"arguments", "client_properties", "user_provided_name", "definition", "description", "value"} {
			delete(headers, large)
		}
		properties = x.encode(headers)
	}
	if properties == nil {
		x.Publisher.Skip(x.destination(), 1)
		return
	}
	x.Publisher.Publish(emit.Message{To: x.destination(), Key: key, Properties: properties, Urgent: strings.HasPrefix(key, "alarm.")})
}

// encode returns nil if a consumer could not receive the properties.
func (x *Exchange) encode(headers amqp.Table) amqp.RawProperties {
	now := time.Now()
	p := amqp.Properties{DeliveryMode: 2, Timestamp: now, Headers: amqp.Table{}}
	for name, value := range headers {
		if x.AsAnnotations {
			p.Headers["x-opt-"+strings.ReplaceAll(name, "_", "-")] = asAnnotation(value)
		} else {
			p.Headers[name] = asHeader(value)
		}
	}
	if !x.AsAnnotations {
		p.Headers["timestamp_in_ms"] = now.UnixMilli()
	}
	if _, err := amqp.AppendTable(nil, p.Headers); err != nil {
		return nil
	}
	encoded := p.Append(nil)
	if len(encoded)+gapRoom > x.MaxProperties {
		return nil
	}
	return encoded
}

// onAlarm takes a change of this broker's alarms.
func (x *Exchange) onAlarm(before, now apitypes.Alarm) {
	for _, kind := range apitypes.LowOnMemoryAndDisk.Kinds() {
		if now.Has(kind) != before.Has(kind) {
			x.publish(either(now.Has(kind), "alarm.set", "alarm.cleared"), amqp.Table{"source": string(kind), "node": x.Broker})
		}
	}
}

func either(isFirst bool, first, second string) string {
	if isFirst {
		return first
	}
	return second
}
