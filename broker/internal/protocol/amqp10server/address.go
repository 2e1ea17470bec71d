package amqp10server

import (
	"bytes"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// address is a parsed source or target: a queue, or an exchange with a key. A queue's exchange is empty, and its key is its name.
type address struct {
	exchange, key []byte
	isQueue       bool
	// Only addresses of version 1 have these.
	declares  bool // the queue is declared if it is missing
	bySubject bool // each message's subject is its key
	// former is the name of the queue or the exchange as release 0.4.0 read it, or nil if that is the same.
	// That release decoded all escapes, and none in a bare name.
	former []byte
}

// name returns the field that names the queue or the exchange.
func (a *address) name() *[]byte {
	if a.isQueue {
		return &a.key
	}
	return &a.exchange
}

// appendWithSlashes decodes a part of an address of version 1. RabbitMQ knows only the escape %2F there.
func appendWithSlashes(dst, escaped []byte) []byte {
	for {
		before, after, found := bytes.Cut(escaped, []byte("%2F"))
		dst = append(dst, before...)
		if !found {
			return dst
		}
		dst = append(dst, '/')
		escaped = after
	}
}

// resolve keeps the former reading of an address, unless only RabbitMQ's reading names something that exists.
// So the clients of release 0.4.0 find and declare the same queues as before. It reports whether it kept it.
func (c *connection) resolve(a *address) bool {
	if a.former == nil {
		return false
	}
	exists := c.Catalog().HasExchange
	if a.isQueue {
		exists = c.Catalog().HasQueue
	}
	if exists(string(*a.name())) && !exists(string(a.former)) {
		return false
	}
	*a.name() = a.former
	return true
}

// addressIn returns the address of a source or a target.
func (l *link) addressIn(terminus *amqp10.Fields) (address, *fault) {
	if !isTextOrNull(terminus[terminusAddress]) {
		return address{}, faultf(ofLink, "invalid-field", "an address must be a string")
	}
	text := terminus[terminusAddress].Bytes
	a, _, bad := parseAddress(text, nil)
	if bad != nil {
		return a, bad
	}
	if keptFormer := l.conn.resolve(&a); keptFormer {
		l.conn.Log.Warn("RabbitMQ would read an address as another name: use /queues/QUEUE or /exchanges/EXCHANGE/KEY",
			"link", l.name, "address", string(text), "name", string(a.former))
	}
	if !a.isQueue && hasOldEscape(text, a.key) {
		l.conn.Log.Warn("an old address decodes only %2F in its key, as in RabbitMQ: use /exchanges/EXCHANGE/KEY for other escapes",
			"link", l.name, "address", string(text), "key", string(a.key))
	}
	return a, nil
}

// hasOldEscape reports whether the key of an address of version 1 has an escape that release 0.4.0 decoded.
func hasOldEscape(text, key []byte) bool {
	return !bytes.HasPrefix(text, []byte("/exchanges/")) && !bytes.Equal(convert.AppendUnescaped(nil, key), key)
}

func queueAddress(name string) string { return string(convert.AppendQueueAddress(nil, []byte(name))) }

// parseAddress parses both of RabbitMQ's versions. The result lies in the buffer, which is returned too.
func parseAddress(text, buffer []byte) (a address, used []byte, err *fault) {
	used = buffer[:0]
	plain := func(escaped []byte) []byte {
		start := len(used)
		used = convert.AppendUnescaped(used, escaped)
		return slices.Clip(used[start:])
	}
	old := func(escaped []byte) []byte {
		start := len(used)
		used = appendWithSlashes(used, escaped)
		return slices.Clip(used[start:])
	}
	kind, rest, _ := bytes.Cut(bytes.TrimPrefix(text, []byte("/")), []byte("/"))
	first, second, two := bytes.Cut(rest, []byte("/"))
	valid := false
	switch name := string(kind); {
	case !bytes.HasPrefix(text, []byte("/")): // QUEUE
		used = append(used, text...)
		former := slices.Clip(used)
		a = address{key: old(text), former: former, isQueue: true, declares: true}
		valid = len(text) > 0
	case name == "queues": // /queues/QUEUE
		a = address{key: plain(first), isQueue: true}
		valid = len(first) > 0 && !two
	case name == "exchanges": // /exchanges/EXCHANGE/KEY
		a = address{exchange: plain(first), key: plain(second)}
		valid = len(first) > 0 && bytes.IndexByte(second, '/') < 0
		if string(a.exchange) == "amq.default" {
			return a, used, faultf(ofLink, "invalid-field",
				"bad address %.200q: the default exchange has no address, use /queues/QUEUE", text)
		}
	case name == "queue": // /queue/QUEUE; without a name, each message's subject names its queue
		named := len(first) > 0
		a = address{key: old(rest), former: plain(rest), isQueue: named, declares: named, bySubject: !named}
		valid = true
	case name == "amq": // /amq/queue/QUEUE
		a = address{key: old(second), former: plain(second), isQueue: true}
		valid = string(first) == "queue" && len(second) > 0
	case name == "exchange": // /exchange/EXCHANGE/KEY
		a = address{exchange: old(first), former: plain(first), key: old(second), bySubject: len(second) == 0}
		valid = len(rest) > 0
	case name == "topic": // /topic/KEY
		a = address{exchange: old([]byte("amq.topic")), key: old(rest)}
		valid = len(first) > 0
	}
	if bytes.Equal(a.former, *a.name()) {
		a.former = nil
	}
	if !valid || max(len(a.exchange), len(a.key)) > math.MaxUint8 {
		err = faultf(ofLink, "invalid-field", "bad address %.200q: want /queues/QUEUE, /exchanges/EXCHANGE or /exchanges/EXCHANGE/KEY, "+
			"each part percent-encoded and of at most 255 bytes", text)
	}
	return a, used, err
}
