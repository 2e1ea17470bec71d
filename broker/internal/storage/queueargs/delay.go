package queueargs

import (
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// These headers delay a message.
const (
	delayKey        = "x-delay"             // in milliseconds, as for RabbitMQ's plugin
	deliveryTimeKey = "x-opt-delivery-time" // in milliseconds since 1970, as in RabbitMQ 4.4
)

// maxDelay is queue.MaxDelay in milliseconds.
const maxDelay = int64(queue.MaxDelay / time.Millisecond)

// ParseDelay returns the delay of a publish that arrives at the given time. If the publish has both
// headers, the later time wins. A header that holds no positive number is ignored.
//
// The second result is the value of x-delay, or 0 if that header is ignored. Pass the value to
// AppendNegatedDelay.
func ParseDelay(properties amqp.RawProperties, now time.Time) (delay queue.Delay, header int64) {
	headers, _ := properties.Headers()
	field, _ := headers.Lookup(delayKey)
	header = positiveMilliseconds(field)
	return laterDelay(header, headers, now), header
}

// RemainingDelay returns the rest of a stored message's delay. The argument "published" is the time of
// the message's publish, or zero if that time is unknown. In that case x-delay is ignored.
func RemainingDelay(properties amqp.RawProperties, published, now time.Time) queue.Delay {
	headers, _ := properties.Headers()
	field, _ := headers.Lookup(delayKey)
	left := int64(0)
	if negated, _ := field.Integer(); negated < 0 && !published.IsZero() {
		left = max(-max(negated, -maxDelay)-now.Sub(published).Milliseconds(), 0)
	}
	return laterDelay(left, headers, now)
}

// laterDelay returns a delay of the given milliseconds, or until x-opt-delivery-time if that is later.
func laterDelay(ms int64, headers amqp.RawTable, now time.Time) queue.Delay {
	delay := queue.Delay{For: time.Duration(min(ms, maxDelay)) * time.Millisecond}
	at := deliveryTime(headers)
	if left := time.Duration(min(at-now.UnixMilli(), maxDelay)) * time.Millisecond; at > 0 && left > delay.For {
		delay = queue.Delay{For: left, Stamp: uint64(at)}
	}
	return delay
}

// deliveryTime returns x-opt-delivery-time in milliseconds, or 0.
func deliveryTime(headers amqp.RawTable) int64 {
	field, _ := headers.Lookup(deliveryTimeKey)
	if seconds, ok := field.Timestamp(); ok {
		return int64(min(seconds, maxNumber/1000)) * 1000
	}
	return positiveMilliseconds(field)
}

// StoredStamp returns the stamp of a stored delayed message, for queue.AppendStampedDueTime.
// It returns 0 if x-delay may have set the message's time.
func StoredStamp(properties amqp.RawProperties) uint64 {
	headers, _ := properties.Headers()
	field, _ := headers.Lookup(delayKey)
	if negated, _ := field.Integer(); negated < 0 {
		return 0
	}
	return uint64(deliveryTime(headers))
}

// DeleteDelay deletes the headers that delay a message.
func DeleteDelay(headers amqp.Table) {
	delete(headers, delayKey)
	delete(headers, deliveryTimeKey)
}

// maxNumber is the value of a header whose number is too large for an integer.
const maxNumber = 1 << 62

// positiveMilliseconds returns the whole part of a number or of a number as text. It returns 0 for
// a negative number and for any other value.
func positiveMilliseconds(field amqp.RawField) int64 {
	if n, ok := field.Integer(); ok {
		return max(n, 0)
	}
	if text, ok := field.Text(); ok {
		n, _ := strconv.ParseInt(string(text), 10, 64) // The result is 0 for no number, and the highest value for too many digits.
		return max(n, 0)
	}
	if f, _ := field.Float(); f > 0 { // NaN fails this test.
		return int64(min(f, maxNumber))
	}
	return 0
}

// AppendNegatedDelay appends the properties with x-delay set to -header. So the message isn't delayed
// again when it is passed on, and Spring AMQP finds the value that it expects.
func AppendNegatedDelay(dst []byte, properties amqp.RawProperties, header int64) []byte {
	if n := int32(-header); int64(n) == -header {
		return properties.AppendWithInteger32(dst, delayKey, n) // Spring AMQP 2 ignores other types.
	}
	return properties.AppendWithInteger(dst, delayKey, -header)
}
