package queueargs

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Settings returns those of q's settings that every release knows. See also Defaults.Settings.
func Settings(q *topology.Queue) queue.Settings {
	s := queue.Settings{Vhost: q.Vhost, Name: q.Name, AckQuorum: q.AckQuorum}
	if q.IsStream() {
		s.Stream = streamSettings(q)
		return s
	}
	if ttl, ok := amqp.Integer(q.Argument("x-message-ttl")); ok {
		s.Expires, s.MessageTTL = true, lifetime(ttl)
	}
	if limit, ok := amqp.Integer(q.Argument("x-delivery-limit")); ok && limit >= 0 {
		s.LimitsDeliveries, s.DeliveryLimit = true, uint32(min(limit, math.MaxUint32))
	}
	s.Paused = q.IsPaused()
	s.SingleActive, _ = q.Arguments["x-single-active-consumer"].(bool)
	if n, ok := amqp.Integer(q.Argument("x-max-length")); ok && n >= 0 {
		s.LimitsLength, s.MaxLength = true, uint64(n)
	}
	if n, ok := amqp.Integer(q.Argument("x-max-length-bytes")); ok && n >= 0 {
		s.LimitsBytes, s.MaxBytes = true, uint64(n)
	}
	if highest, ok := amqp.Integer(q.Argument("x-max-priority")); ok && highest > 0 {
		s.MaxPriority = uint8(min(highest, queue.HighestPriority))
	}
	if unused, ok := amqp.Integer(q.Argument("x-expires")); ok && unused > 0 {
		s.UnusedFor = lifetime(unused)
	}
	switch q.Argument("x-overflow") {
	case "reject-publish":
		s.Overflow = queue.RejectPublish
	case "reject-publish-dlx":
		s.Overflow = queue.RejectPublishDLX
	}
	return s
}

// ExpiresByPolicy reports whether a policy or an override deletes q once it has been unused for the given time.
func ExpiresByPolicy(q *topology.Queue, unused time.Duration) bool {
	applied := q.Policies()
	if applied == nil {
		return false
	}
	limit, _ := amqp.Integer(applied.Argument(q.Type, "x-expires", nil))
	return limit > 0 && lifetime(limit) <= unused
}

// DescribeLimits names the settings that may leave a queue without room for a message, as a policy spells them.
func DescribeLimits(s queue.Settings) string {
	var limits []string
	if s.LimitsLength {
		limits = append(limits, fmt.Sprint("max-length ", s.MaxLength))
	}
	if s.LimitsBytes {
		limits = append(limits, fmt.Sprint("max-length-bytes ", s.MaxBytes))
	}
	if s.Stream.LimitsBytes() {
		limits = append(limits, fmt.Sprint("max-length-bytes ", s.Stream.MaxBytes))
	}
	if s.ExpiresAtOnce() {
		limits = append(limits, "message-ttl 0")
	}
	return cmp.Or(strings.Join(limits, " and "), "a limit that has just changed")
}

// lifetime converts milliseconds to a duration of at most a century. The cap is needed because a
// policy may give any number, as in RabbitMQ.
func lifetime(ms int64) time.Duration {
	const century = 100 * 365 * 24 * time.Hour
	return time.Duration(min(ms, century.Milliseconds())) * time.Millisecond
}

// LeaderLocator returns the locator that selects the leader for a new queue, or nil. The argument
// x-queue-leader-locator takes precedence over the older x-queue-master-locator. The two arguments
// accept different values.
func LeaderLocator(q *topology.Queue) any {
	if v := q.Argument("x-queue-leader-locator"); v != nil {
		return v
	}
	switch v := q.Argument("x-queue-master-locator"); v {
	case "client-local", "balanced", "min-masters", "random":
		return v
	}
	return nil // RabbitMQ ignores unknown values of the older argument.
}

// DeadLetterExchange returns the exchange that q's dead letters are published to, and their routing
// key. The result "keyed" is false if the dead letters keep their own routing keys. The result "ok"
// is false if q has no dead-letter exchange.
func DeadLetterExchange(q *topology.Queue) (exchange, key string, keyed, ok bool) {
	exchange, ok = q.Argument("x-dead-letter-exchange").(string)
	key, keyed = q.Argument("x-dead-letter-routing-key").(string)
	return exchange, key, keyed, ok
}

// DeadLettersAtLeastOnce reports whether q asks to keep even a dead message that has no target. As in RabbitMQ, the
// strategy counts only for a quorum queue.
func DeadLettersAtLeastOnce(q *topology.Queue) bool {
	return q.Type == "quorum" && q.Argument("x-dead-letter-strategy") == "at-least-once"
}
