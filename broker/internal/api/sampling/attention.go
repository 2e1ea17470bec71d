package sampling

import (
	"math"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// attention is a bit set of reasons why a queue may need an operator. Higher bits are more urgent.
type attention uint16

const (
	oldMessages attention = 1 << iota
	noConsumers
	growing
	redeliveryLoop
	stuckConsumers
	nearLimit
	paused
	notMirrored
	brokenExchange
	readerBehind
	discarding
	waitsForRoom
	unavailable
)

// attentionNames holds the reasons' names in the API, in bit order.
var attentionNames = [...]string{
	apitypes.ReasonOldMessages, apitypes.ReasonNoConsumers, apitypes.ReasonGrowing,
	apitypes.ReasonRedeliveryLoop, apitypes.ReasonStuckConsumers, apitypes.ReasonNearLimit, apitypes.ReasonPaused,
	apitypes.ReasonNotMirrored, apitypes.ReasonBrokenExchange, apitypes.ReasonReaderBehind,
	apitypes.ReasonDiscarding, apitypes.ReasonWaitsForRoom, apitypes.ReasonUnavailable,
}

const (
	// oldAge is the message age above which a queue is flagged with oldMessages.
	oldAge = time.Hour
	// nearLimitFraction is the fraction of its limit at which a queue is flagged with nearLimit.
	nearLimitFraction = 0.9
	// trendWindow is the duration of one period. A trend records a queue's minimum length per period.
	trendWindow = time.Minute
	// discardMemory is how long a queue stays flagged with discarding after its last discarded message.
	discardMemory = 15 * time.Minute
)

// names returns the reasons that are set, most urgent first.
func (a attention) names() []string {
	var names []string
	for bit := len(attentionNames) - 1; bit >= 0; bit-- {
		if a&(1<<bit) != 0 {
			names = append(names, attentionNames[bit])
		}
	}
	return names
}

// order returns a sort key that puts the most urgent queues first. Among equally urgent queues, the
// longest comes first.
func (s *queueSample) order() float64 {
	const most = 1 << 44
	return -float64(s.needs)*most - float64(min(s.ready+s.unacked, most-1))
}

// attentionOf returns the reasons that follow from a queue's current state. It ignores the history.
func attentionOf(q *apitypes.Queue, now time.Time) (a attention) {
	if q.State != "running" && q.State != "" {
		a |= unavailable
	}
	if q.WaitsFor != figures.LacksNothing {
		a |= waitsForRoom
	}
	if q.BrokenExchange != nil {
		a |= brokenExchange
	}
	if q.NotMirrored {
		a |= notMirrored
	}
	if q.Paused {
		a |= paused
	}
	if q.Backlog() == 0 && q.Unacked == 0 && q.Delayed == 0 {
		return a
	}
	if q.Ready+q.Unacked > 0 && !q.Oldest.IsZero() && now.Sub(q.Oldest) > oldAge {
		a |= oldMessages
	}
	if q.Ready > 0 && q.Consumers == 0 {
		a |= noConsumers
	}
	length, bytes := q.Ready, q.BytesReady
	overflow, own := q.Arguments["x-overflow"].(string)
	if !own || q.OverflowByPolicy {
		overflow, _ = q.Effective["overflow"].(string)
	}
	if override := q.Overrides["overflow"]; override != nil {
		overflow, _ = override.(string)
	}
	if q.Delayed > 0 && strings.HasPrefix(overflow, "reject-publish") {
		length, bytes = length+q.Delayed, q.Bytes-q.BytesUnacked // Delayed messages can fill such a queue.
	}
	isNear := func(n uint64, limit string) bool { return float64(n) >= nearLimitFraction*limitOf(q, limit) }
	if isNear(length, "max-length") || isNear(bytes, "max-length-bytes") {
		a |= nearLimit
	}
	return a
}

// limitOf returns a queue's limit from its overrides, arguments and policies, or +Inf if the queue has no limit.
func limitOf(q *apitypes.Queue, name string) float64 {
	limit, values := math.Inf(1), [2]any{q.Arguments["x-"+name], q.Effective[name]}
	if override := q.Overrides[name]; override != nil {
		values = [2]any{override}
	}
	for _, value := range values {
		if n, ok := amqp.Integer(value); ok && n >= 0 {
			limit = min(limit, float64(n))
		}
	}
	return limit
}

// trend detects a growing queue. It records the queue's minimum length in each minute. The queue is
// growing if this minimum has risen twice in a row. A queue that fluctuates or is emptied now and
// then does not count as growing.
type trend struct {
	window int64     // the number of the current minute
	lows   [4]uint64 // minimum lengths, current minute first
	known  int       // number of valid elements in trend.lows
}

func (t *trend) add(now time.Time, length uint64) (rises bool) {
	if window := now.UnixNano() / int64(trendWindow); window != t.window {
		t.lows = [4]uint64{length, t.lows[0], t.lows[1], t.lows[2]}
		t.window = window
		t.known = min(t.known+1, len(t.lows))
	}
	t.lows[0] = min(t.lows[0], length)
	return t.known == len(t.lows) && t.lows[0] >= t.lows[1] && t.lows[1] > t.lows[2] && t.lows[2] > t.lows[3]
}

// discards follows the counts of a queue that has discarded messages.
type discards struct {
	total  figures.Discarded // at the last sample
	recent uint64            // the messages since the queue was last flagged anew
	cause  figures.Discard   // the most frequent cause among the latest of these messages
	last   time.Time
}

// add takes a sample of the queue's counts, and reports whether the queue has discarded messages lately.
func (d *discards) add(now time.Time, q *apitypes.Queue) bool {
	if now.Sub(d.last) > discardMemory {
		d.recent = 0
	}
	if q.Discarded.Sum() < d.total.Sum() { // The queue was deleted and declared again.
		*d = discards{}
	}
	var most uint64
	for i, n := range q.Discarded {
		cause := figures.Discard(i)
		if n <= d.total[i] || (cause == figures.NoDeadLetterExchange && limitOf(q, "max-length") == 0) {
			continue // A queue without room exists to discard messages.
		}
		n -= d.total[i]
		d.recent += n
		d.last = now
		if n > most {
			most, d.cause = n, cause
		}
	}
	d.total = q.Discarded
	return d.recent > 0
}

// clientCases holds the cases that the brokers have found among their clients, by queue or exchange.
type clientCases struct {
	readers    map[apitypes.QueueName][]apitypes.Case
	stuck      map[apitypes.QueueName][]apitypes.Case
	loops      map[apitypes.QueueName]apitypes.Case
	unroutable map[apitypes.QueueName]apitypes.Case
	damaged    []apitypes.Case
}

// newClientCases merges the cases of all brokers. A queue has at most one case of a loop, and an
// exchange has at most one case.
func newClientCases(reported apitypes.ClientCases) clientCases {
	c := clientCases{
		readers:    readerCases(reported[apitypes.ReasonReaderBehind]),
		stuck:      map[apitypes.QueueName][]apitypes.Case{},
		loops:      map[apitypes.QueueName]apitypes.Case{},
		unroutable: map[apitypes.QueueName]apitypes.Case{},
		damaged:    reported[apitypes.ReasonDamaged],
	}
	for _, one := range reported[apitypes.ReasonStuckConsumers] {
		name := apitypes.QueueName{Vhost: one.Vhost, Name: one.Queue}
		c.stuck[name] = append(c.stuck[name], one)
	}
	for _, one := range reported[apitypes.ReasonRedeliveryLoop] {
		if name := (apitypes.QueueName{Vhost: one.Vhost, Name: one.Queue}); one.Returns > c.loops[name].Returns {
			c.loops[name] = one
		}
	}
	for _, one := range reported[apitypes.ReasonUnroutable] {
		if one.Exchange != nil {
			name := apitypes.QueueName{Vhost: one.Vhost, Name: *one.Exchange}
			one.Messages += c.unroutable[name].Messages
			one.Age = max(one.Age, c.unroutable[name].Age)
			c.unroutable[name] = one
		}
	}
	return c
}

// readerCases returns the cases by stream. A connected reader stands for the stored offset of its name too.
func readerCases(reported []apitypes.Case) map[apitypes.QueueName][]apitypes.Case {
	type reader struct{ vhost, stream, name string }
	connected := make(map[reader]bool)
	for _, c := range reported {
		if c.Channel != nil {
			connected[reader{c.Vhost, c.Queue, c.Reader}] = true
		}
	}
	cases := make(map[apitypes.QueueName][]apitypes.Case)
	for _, c := range reported {
		if c.Channel != nil || !connected[reader{c.Vhost, c.Queue, c.Reader}] {
			stream := apitypes.QueueName{Vhost: c.Vhost, Name: c.Queue}
			cases[stream] = append(cases[stream], c)
		}
	}
	return cases
}

// attentionOf returns the reasons that a queue's clients cause. The queue's counts are newer than the
// brokers' reports, so they can end a reason early.
func (c *clientCases) attentionOf(q *apitypes.Queue) (a attention) {
	if c.readers[q.Key()] != nil {
		a |= readerBehind
	}
	if q.Unacked > 0 && c.stuck[q.Key()] != nil {
		a |= stuckConsumers
	}
	if q.Ready+q.Unacked+q.Delayed > 0 && c.loops[q.Key()].Returns > 0 {
		a |= redeliveryLoop
	}
	return a
}
