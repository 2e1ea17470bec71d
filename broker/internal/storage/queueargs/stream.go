package queueargs

import (
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// RabbitMQ's defaults for a stream, in bytes.
const (
	defaultSegmentBytes = 500_000_000
	defaultFilterBytes  = 16
)

func streamSettings(q *topology.Queue) queue.StreamSettings {
	s := queue.StreamSettings{SegmentBytes: defaultSegmentBytes, MaxBytes: math.MaxUint64, FilterBytes: defaultFilterBytes}
	if n, ok := amqp.Integer(q.Argument("x-stream-max-segment-size-bytes")); ok && n > 0 {
		s.SegmentBytes = min(uint64(n), queue.MaxSegmentBytes)
	}
	if n, ok := amqp.Integer(q.Argument("x-max-length-bytes")); ok && n >= 0 {
		s.MaxBytes = uint64(n)
	}
	if n, ok := amqp.Integer(q.Argument("x-stream-filter-size-bytes")); ok {
		s.FilterBytes = uint8(min(max(n, defaultFilterBytes), math.MaxUint8))
	}
	text, _ := q.Argument("x-max-age").(string)
	if age, ok := fieldvalue.ParseAge(text); ok {
		s.MaxAge = lifetime(age.Milliseconds())
	}
	return s
}

// StartKind says how a StreamStart names its place.
type StartKind uint8

// These are the kinds of places.
const (
	StartNext   StartKind = iota // after the messages that the stream has now
	StartLast                    // at the newest chunk
	StartOffset                  // at StreamStart.Offset, or at the oldest message if that one is removed
	StartTime                    // at the first chunk that is not older than StreamStart.Time
)

// StreamStart is where a reader begins.
type StreamStart struct {
	Kind   StartKind
	Offset uint64
	Time   int64 // in milliseconds of the Unix epoch
}

// StreamReading reads the arguments of a stream's consumer. An age counts back from the given time.
func StreamReading(q *topology.Queue, arguments amqp.Table, now time.Time) (start StreamStart, filter chunks.Filter, refusal *amqp.Error) {
	invalid := func(name, want string) *amqp.Error {
		return amqp.PreconditionFailed("invalid arg '%s' for queue '%s' in vhost '%s': expected %s", name, q.Name, q.Vhost, want).
			OfKind(amqp.KindInvalidArgument)
	}
	var ok bool
	if start, ok = streamStart(arguments["x-stream-offset"], now); !ok {
		refusal = invalid("x-stream-offset", "first, last, next, a number, a timestamp, or an age such as 1h")
	}
	values, isList := arguments["x-stream-filter"].([]any)
	if one := arguments["x-stream-filter"]; !isList && one != nil {
		values = []any{one}
	}
	for _, v := range values {
		text, isText := v.(string)
		filter.Values = append(filter.Values, text)
		if !isText {
			refusal = invalid("x-stream-filter", "a string or an array of strings")
		}
	}
	if v := arguments["x-stream-match-unfiltered"]; v != nil {
		if filter.Unfiltered, ok = v.(bool); !ok {
			refusal = invalid("x-stream-match-unfiltered", "a boolean")
		}
	}
	return start, filter, refusal
}

func streamStart(v any, now time.Time) (StreamStart, bool) {
	switch v {
	case nil, "next":
		return StreamStart{Kind: StartNext}, true
	case "last":
		return StreamStart{Kind: StartLast}, true
	case "first":
		return StreamStart{Kind: StartOffset}, true
	}
	switch v := v.(type) {
	case time.Time:
		return StreamStart{Kind: StartTime, Time: min(v.Unix(), math.MaxInt64/2000)*1000 + int64(v.Nanosecond()/1e6)}, true
	case string:
		age, ok := fieldvalue.ParseAge(v)
		return StreamStart{Kind: StartTime, Time: now.Add(-age).UnixMilli()}, ok
	}
	n, ok := amqp.Integer(v)
	return StreamStart{Kind: StartOffset, Offset: uint64(max(n, 0))}, ok
}
