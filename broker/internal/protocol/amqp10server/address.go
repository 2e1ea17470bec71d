package amqp10server

import (
	"bytes"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// address is a parsed source or target: a queue, or an exchange with a key. A queue's exchange is empty, and its key is its name.
type address struct {
	exchange, key []byte
	isQueue       bool
	// Only addresses of version 1 have these.
	declares  bool // the queue is declared if it is missing
	bySubject bool // each message's subject is its key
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
	kind, rest, _ := bytes.Cut(bytes.TrimPrefix(text, []byte("/")), []byte("/"))
	first, second, two := bytes.Cut(rest, []byte("/"))
	valid := len(first) > 0
	switch name := string(kind); {
	case !bytes.HasPrefix(text, []byte("/")):
		used = append(used, text...)
		a, valid = address{key: used, isQueue: true, declares: true}, len(text) > 0
	case name == "queues":
		a, valid = address{key: plain(first), isQueue: true}, valid && !two
	case name == "exchanges":
		a = address{exchange: plain(first), key: plain(second)}
		valid = valid && bytes.IndexByte(second, '/') < 0
		if string(a.exchange) == "amq.default" {
			return a, used, faultf(ofLink, "invalid-field", "bad address %.200q: the default exchange has no address, use /queues/QUEUE", text)
		}
	case name == "queue":
		a, valid = address{key: plain(rest), isQueue: valid, declares: valid, bySubject: !valid}, true
	case name == "amq":
		a, valid = address{key: plain(second), isQueue: true}, string(first) == "queue" && len(second) > 0
	case name == "exchange":
		a, valid = address{exchange: plain(first), key: plain(second), bySubject: !two}, len(rest) > 0
	case name == "topic":
		a = address{exchange: plain([]byte("amq.topic")), key: plain(rest)}
	default:
		valid = false
	}
	if !valid || max(len(a.exchange), len(a.key)) > math.MaxUint8 {
		err = faultf(ofLink, "invalid-field", "bad address %.200q: want /queues/QUEUE, /exchanges/EXCHANGE or /exchanges/EXCHANGE/KEY, each part percent-encoded and of at most 255 bytes", text)
	}
	return a, used, err
}
