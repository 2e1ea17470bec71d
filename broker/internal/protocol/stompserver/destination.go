package stompserver

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// kind is a kind of destination. Its value is RabbitMQ's word for it.
type kind string

const (
	declaredQueue kind = "queue"
	existingQueue kind = "amqqueue"
	topicKey      kind = "topic"
	exchangeKey   kind = "exchange"
)

const tempPrefix, replyPrefix = "/temp-queue/", "/reply-queue/"

var prefixes = []string{"/temp-queue", "/exchange", "/topic", "/queue", "/amq/queue", replyPrefix}

func hasKnownPrefix(text string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// destination is where a frame's messages go, or come from. A queue's name is its key in the default exchange.
type destination struct {
	kind          kind
	exchange, key string
}

// destinationOf parses a frame's header destination.
func (c *connection) destinationOf(f *stomp.Frame) (d destination, err error) {
	header, found := f.Header("destination")
	text := string(header)
	path := strings.Split(text, "/")
	switch {
	case !found:
		return d, refuse("Missing destination", "%q must include a 'destination' header\n", f.Command)
	case text == "":
		return d, refuse("Invalid destination", "Destination cannot be blank")
	case strings.HasPrefix(text, tempPrefix):
		return d, refuse("Invalid destination", "'%.255s' is not a valid destination for '%s'\n", text, f.Command)
	case strings.HasPrefix(text, replyPrefix):
		d.kind, path = existingQueue, []string{text[len(replyPrefix):]}
	case len(path) == 1:
		d.kind = declaredQueue
	case path[0] == "" && slices.Contains([]kind{declaredQueue, topicKey, exchangeKey}, kind(path[1])):
		d.kind, path = kind(path[1]), path[2:]
	case strings.HasPrefix(text, "/amq/queue/"):
		d.kind, path = existingQueue, path[3:]
	default:
		return d, refuse("Unknown destination", "'%.255s' is not a valid destination.\nValid destination types are: %s.\n", text, strings.Join(prefixes, ", "))
	}
	unescape := func(i int) string { return strings.ReplaceAll(path[i], "%2F", "/") }
	switch {
	case len(path) == 0 || path[0] == "" || len(path) > 2 || (len(path) == 2 && d.kind != exchangeKey):
		return d, refuse("Invalid destination", "'%.255s' is not a valid %s destination\n", strings.Join(append([]string{""}, path...), "/"), d.kind)
	case d.kind == topicKey:
		d.exchange, d.key = c.server.TopicExchange, unescape(0)
	case d.kind != exchangeKey:
		d.key = unescape(0)
	case len(path) == 1:
		d.exchange = unescape(0)
	default:
		d.exchange, d.key = unescape(0), unescape(1)
	}
	if len(d.exchange) > maxName || len(d.key) > maxName {
		return d, refuse("Invalid destination", "'%.40s…' has a name of more than %d bytes", text, maxName)
	}
	return d, nil
}

// appendDestination appends the destination of a message that was published with the given exchange and key.
func (s *Server) appendDestination(dst, exchange, key []byte) []byte {
	switch string(exchange) {
	case "":
		return appendSegment(append(dst, "/queue"...), key)
	case s.TopicExchange:
		return appendSegment(append(dst, "/topic"...), key)
	}
	dst = appendSegment(append(dst, "/exchange"...), exchange)
	if len(key) > 0 {
		dst = appendSegment(dst, key)
	}
	return dst
}

func appendSegment(dst, name []byte) []byte {
	dst = append(dst, '/')
	for _, c := range name {
		if c == '/' || c == '%' || c < ' ' {
			dst = fmt.Appendf(dst, "%%%02X", c)
		} else {
			dst = append(dst, c)
		}
	}
	return dst
}

// These headers become a queue's arguments. A further one would make an old client's declaration differ
// from its queue, because RabbitMQ ignores all others.
var (
	numberArguments = []string{
		"x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-priority",
		"x-stream-max-segment-size-bytes", "x-stream-filter-size-bytes",
	}
	textArguments = []string{"x-dead-letter-exchange", "x-dead-letter-routing-key", "x-queue-type", "x-max-age"}
)

// flag returns the value of a header that is true or false. As in RabbitMQ, any other value counts as missing.
// If it counted as false, requeue:yes would drop a message.
func flag(f *stomp.Frame, name string, missing bool) bool {
	value := f.Text(name, "")
	return isTrue(value) || (missing && !strings.EqualFold(value, "false"))
}

// wantsDurable reports whether a frame asks for a durable queue. In a SEND, persistent is only about the message.
func wantsDurable(f *stomp.Frame, missing bool) bool {
	if string(f.Command) != "SEND" {
		missing = flag(f, "persistent", missing)
	}
	return flag(f, "durable", missing)
}

// declare declares the queue of a destination as the frame's headers describe it, and returns its name.
func (ch *channel) declare(ctx context.Context, f *stomp.Frame, d destination) (string, error) {
	q := declare.QueueSpec{Name: d.key, Durable: wantsDurable(f, d.kind == declaredQueue), Arguments: amqp.Table{}}
	q.AutoDelete = flag(f, "auto-delete", d.kind != declaredQueue || !q.Durable)
	q.Exclusive = flag(f, "exclusive", d.kind == exchangeKey || (d.kind == declaredQueue && !q.Durable))
	if d.kind != declaredQueue {
		if q.Name = f.Text("x-queue-name", ""); q.Name == "" && q.Durable {
			q.Name = subscriptionQueue(d.key, f.Text("id", ""))
		} else if q.Name == "" {
			// No later subscription finds this queue. So it ends with the connection, even if its consumer never starts.
			q.Name, q.Exclusive = subscriptionQueue(d.key, rand.Text()), true
		}
	}
	if len(q.Name) > maxName {
		return "", refuse("Invalid header", "x-queue-name is longer than %d bytes", maxName)
	}
	for _, name := range textArguments {
		if value, found := f.Header(name); found {
			q.Arguments[name] = string(value)
		}
	}
	if err := addNumbers(q.Arguments, f, numberArguments...); err != nil {
		return "", err
	}
	q.ForSubscriber = d.kind != declaredQueue && !q.Durable
	q.SkipCounts = !q.AutoDelete // The counts come from the queue's group, which is the first to know of a deletion.
	return q.Name, ch.finish(ch.Declarer.DeclareQueue(ctx, q, func(declare.QueueInfo) {}))
}

// addNumbers copies those of the named headers that the frame has.
func addNumbers(arguments amqp.Table, f *stomp.Frame, names ...string) (err error) {
	for _, name := range names {
		if value, found := f.Header(name); found && err == nil {
			arguments[name], err = number(name, value, -1<<31, 1<<62)
		}
	}
	return err
}

// subscriptionQueue returns RabbitMQ's name for a subscription's queue, so that a durable subscription finds
// the queue that a migration has brought. The name has the MD5 of the two texts as a tuple of Erlang.
func subscriptionQueue(key, id string) string {
	const version, tuple, emptyText, text = 131, 104, 106, 107
	term := []byte{version, tuple, 2}
	for _, s := range []string{key, id} {
		if s == "" {
			term = append(term, emptyText)
		} else {
			term = append(binary.BigEndian.AppendUint16(append(term, text), uint16(len(s))), s...)
		}
	}
	sum := md5.Sum(term)
	return "stomp-subscription-" + base64.RawURLEncoding.EncodeToString(sum[:])
}
