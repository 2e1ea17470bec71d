package shovels

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/linkkeys"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// This file parses a shovel's definition. A linkkeys.Reader takes the keys out of the JSON object one by one, and
// remembers the first problem. Its method Finish also refuses the keys that nobody has taken. So the parser takes
// even the keys that have no effect here.

// The values of src-protocol and dest-protocol.
const (
	protocol091   = "amqp091"
	protocol10    = "amqp10"
	protocolLocal = "local"
)

// defaultExchange is the name of the exchange "" in the HTTP API and in permissions.
const defaultExchange = "amq.default"

const (
	shovelPrefetch       = 1000
	shovelReconnectDelay = 5 * time.Second
	// A longer reconnect-delay would overflow.
	maxShovelDelay = 365 * 24 * time.Hour
)

// The values of shovel.deleteAfter that are not numbers of messages.
const (
	deleteNever       = -1
	deleteQueueLength = -2
)

// shovel is the parsed value of a shovel's parameter.
type shovel struct {
	from, to       shovelEnd
	ackMode        pumps.AckMode
	reconnectDelay time.Duration
	prefetch       int
	deleteAfter    int           // the number of messages after which the shovel deletes itself, or a constant above
	lifetime       time.Duration // after which the shovel deletes itself; 0 for never
	consumerName   string
	consumerArgs   amqp091.Table
	revision       uint64 // of the parameter; see parameters.State.Revision
	static         bool   // defined in a broker's configuration: see static.go

	addForwardHeaders, addTimestamp bool
	overwrites                      []func(*amqp091.Publishing) // dest-publish-properties
	// sections10 holds the values that the shovel sets in each message for a destination of AMQP 1.0.
	sections10 struct{ properties, application, annotations map[string]string }
}

// shovelEnd holds the keys that the source and the destination have in common.
type shovelEnd struct {
	protocol      string
	uris          []string
	queue         string
	exchange, key *string // nil if absent; "" is the default exchange, and a valid routing key
	queueArgs     amqp091.Table
	predeclared   bool           // the shovel must not declare a missing queue
	address       string         // AMQP 1.0 only
	declarations  []*declaration // static shovels only
}

// parseShovel accepts RabbitMQ's keys, under both their current and their older names. Only an administrator may use
// URIs that name files. The returned shovel is never nil.
func parseShovel(value string, isAdministrator bool) (s *shovel, problem string) {
	s = &shovel{}
	return s, s.parse(value, isAdministrator)
}

func (s *shovel) parse(value string, isAdministrator bool) (problem string) {
	s.prefetch = shovelPrefetch
	k := &linkkeys.Reader{}
	if !linkkeys.DecodeJSON(value, &k.Object) || k.Object == nil {
		return "the value of a shovel should be an object"
	}
	s.from.protocol = k.Choice("src-protocol", protocol091, protocol10, protocolLocal)
	s.to.protocol = k.Choice("dest-protocol", protocol091, protocol10, protocolLocal)
	if k.Problem != "" {
		return k.Problem // The protocols decide which other keys exist.
	}
	s.from.parse(k, "src", isAdministrator)
	s.to.parse(k, "dest", isAdministrator)
	if s.static {
		s.parseStaticKeys(k)
	}
	s.ackMode = pumps.AckModes[k.Choice("ack-mode", "on-confirm", "on-publish", "no-ack")]
	s.parseReconnectDelay(k)
	s.parseSource(k)
	// RabbitMQ protects an internal shovel from deletion. Here the next two keys have no effect.
	k.Flag("internal")
	k.Nested("internal_owner")
	s.addForwardHeaders = k.Flag("dest-add-forward-headers", "add-forward-headers")
	s.addTimestamp = k.Flag("dest-add-timestamp-header", "add-timestamp-header")
	if s.to.protocol == protocol10 {
		s.sections10.properties = k.Texts("dest-properties", func(name string) bool { return pumps.Properties10[name] != nil })
		s.sections10.application, s.sections10.annotations = k.Texts("dest-application-properties", nil), k.Texts("dest-message-annotations", nil)
	} else {
		s.parseProperties(k)
	}
	switch {
	case s.static: // An invalid static shovel would keep its broker from starting.
	case s.from.isDefaultExchange():
		k.Fail("the default exchange can't be a source, because it takes no bindings: use 'src-queue'")
	case s.isLoop():
		k.Fail("the source and the destination are the same queue, so its messages would circle forever")
	}
	return k.Finish()
}

func (e *shovelEnd) isDefaultExchange() bool { return e.exchange != nil && *e.exchange == "" }

// isLoop reports whether the shovel puts a queue's messages back into that queue, and never ends.
func (s *shovel) isLoop() bool {
	target := s.to.queue
	if s.to.isDefaultExchange() {
		target = link.OrEmpty(s.to.key)
	}
	if target == "" || target != s.from.queue || s.deleteAfter != deleteNever || s.lifetime > 0 {
		return false
	}
	return pumps.NameOneVhost(slices.Concat(s.from.uris, s.to.uris))
}

// parseStaticKeys reads the keys that RabbitMQ has only for static shovels.
func (s *shovel) parseStaticKeys(k *linkkeys.Reader) {
	if s.from.protocol != protocol10 {
		s.from.declarations = parseDeclarations(k, "src-declarations")
		if own := s.from.ownDeclaration(); own != nil && s.from.exchange == nil {
			s.from.queue = own.queue
		}
	}
	if s.to.protocol != protocol10 {
		s.to.declarations = parseDeclarations(k, "dest-declarations")
	}
}

func (e *shovelEnd) parse(k *linkkeys.Reader, side string, isAdministrator bool) {
	e.parseURIs(k, side+"-uri", isAdministrator)
	if e.protocol == protocol10 {
		if e.address = k.Name(side + "-address"); e.address == "" {
			k.Fail("Key \"%s-address\" not found", side)
		}
		return
	}
	e.queue, e.exchange, e.key = k.Name(side+"-queue"), k.Text(side+"-exchange"), k.Text(side+"-exchange-key")
	if link.OrEmpty(e.exchange) == defaultExchange {
		e.exchange = new(string)
	}
	e.queueArgs, e.predeclared = k.Table(side+"-queue-args"), k.Flag(side+"-predeclared")
	if e.queue != "" && e.exchange != nil {
		k.Fail("Cannot specify '%s-exchange' and '%[1]s-queue'", side)
	}
}

func (e *shovelEnd) parseURIs(k *linkkeys.Reader, key string, isAdministrator bool) {
	_, value, ok := k.Take(key)
	if !ok {
		k.Fail("Key %q not found", key)
		return
	}
	var problem string
	if e.uris, problem = pumps.CheckURIs(value, isAdministrator); problem != "" {
		k.Fail("%s %s", key, problem)
	}
	for i, uri := range e.uris {
		switch parsed, _ := pumps.ParseURI(uri); {
		case e.protocol == protocolLocal:
			e.uris[i] = pumps.LocalURI(parsed.Vhost)
		case e.protocol == protocol10 && parsed.IsLocal():
			k.Fail("%s needs a host with AMQP 1.0; for this broker, name its host or use the protocol \"local\"", key)
		}
	}
}

func (s *shovel) parseReconnectDelay(k *linkkeys.Reader) {
	s.reconnectDelay = shovelReconnectDelay
	if _, value, ok := k.Take("reconnect-delay"); ok {
		number, _ := value.(json.Number)
		seconds, err := number.Float64()
		if err != nil || seconds < 0 {
			k.Fail("reconnect-delay should be a number of seconds, or 0 for no reconnect")
		}
		s.reconnectDelay = 0
		if seconds > 0 {
			seconds = min(seconds, maxShovelDelay.Seconds())
			s.reconnectDelay = max(time.Duration(seconds*float64(time.Second)), link.MinReconnectDelay)
		}
	}
}

func (s *shovel) parseSource(k *linkkeys.Reader) {
	if s.from.protocol != protocol10 {
		s.consumerArgs = k.Table("src-consumer-args")
		if s.from.queue == "" && !s.from.isSubscription() {
			k.Fail("Must specify 'src-exchange' or 'src-queue'")
		}
	}
	if n, ok := k.Whole(pumps.MaxPrefetch, "src-prefetch-count", "prefetch-count"); ok {
		s.prefetch = int(n)
	}
	s.consumerName = link.OrEmpty(k.Text("src-consumer-name"))
	if seconds, ok := k.Whole(math.MaxInt32, "src-delete-after-duration", "delete-after-duration"); ok {
		s.lifetime = time.Duration(max(seconds, 1)) * time.Second
	}
	name, value, ok := k.Take("src-delete-after", "delete-after")
	number, _ := value.(json.Number)
	n, err := number.Int64()
	switch {
	case !ok || value == "never":
		s.deleteAfter = deleteNever
	case value == "queue-length" && s.from.protocol == protocol10:
		k.Fail("%s can't be \"queue-length\" with AMQP 1.0, which does not tell a queue's length", name)
	case value == "queue-length":
		s.deleteAfter = deleteQueueLength
	case err != nil || n < 0:
		k.Fail("%s should be a number greater than or equal to 0, \"never\" or \"queue-length\"", name)
	case s.ackMode == pumps.NoAck:
		k.Fail("Cannot specify 'no-ack' and numerical 'delete-after'")
	default:
		s.deleteAfter = int(min(n, math.MaxInt/2))
	}
}

// parseProperties reads dest-publish-properties. An empty string removes a property.
func (s *shovel) parseProperties(outer *linkkeys.Reader) {
	name, k := outer.Nested("dest-publish-properties", "publish-properties")
	defer outer.FinishNested(name, k)
	text := func(key string, field func(*amqp091.Publishing) *string) {
		if value := k.Text(key); value != nil {
			s.overwrites = append(s.overwrites, func(p *amqp091.Publishing) { *field(p) = *value })
		}
	}
	number := func(key string, most int64, set func(*amqp091.Publishing, int64)) {
		if n, ok := k.Whole(most, key); ok {
			s.overwrites = append(s.overwrites, func(p *amqp091.Publishing) { set(p, n) })
		}
	}
	text("content_type", func(p *amqp091.Publishing) *string { return &p.ContentType })
	text("content_encoding", func(p *amqp091.Publishing) *string { return &p.ContentEncoding })
	text("correlation_id", func(p *amqp091.Publishing) *string { return &p.CorrelationId })
	text("reply_to", func(p *amqp091.Publishing) *string { return &p.ReplyTo })
	text("expiration", func(p *amqp091.Publishing) *string { return &p.Expiration })
	text("message_id", func(p *amqp091.Publishing) *string { return &p.MessageId })
	text("type", func(p *amqp091.Publishing) *string { return &p.Type })
	text("user_id", func(p *amqp091.Publishing) *string { return &p.UserId })
	text("app_id", func(p *amqp091.Publishing) *string { return &p.AppId })
	if s.static && k.Object["headers"] != nil {
		headers := k.Table("headers")
		s.overwrites = append(s.overwrites, func(p *amqp091.Publishing) { p.Headers = maps.Clone(headers) })
	}
	k.Text("cluster_id") // AMQP 0-9-1 has retired this property, and the library does not send it.
	number("delivery_mode", math.MaxUint8, func(p *amqp091.Publishing, n int64) { p.DeliveryMode = uint8(n) })
	number("priority", math.MaxUint8, func(p *amqp091.Publishing, n int64) { p.Priority = uint8(n) })
	number("timestamp", math.MaxInt64, func(p *amqp091.Publishing, n int64) { p.Timestamp = time.Unix(n, 0) })
}

// Check returns why the value of a shovel's parameter is invalid, or "".
func Check(value string, isAdministrator bool) (problem string) {
	_, problem = parseShovel(value, isAdministrator)
	return problem
}
