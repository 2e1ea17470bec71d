package upgrade

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// queue models a queue's expected content, by RabbitMQ's rules.
type queue struct {
	vhost, name string
	arguments   arguments
	// policyLength is the max-length that a policy sets, 0 for none.
	policyLength int
	// letters is the queue that receives this queue's dead letters, or nil.
	letters  *queue
	messages []*stored
	// delayed holds the messages that are not due yet, in the order of their times.
	delayed []*stored
	// The flag consumed is set if the queue has delivered a message. The flag expiring is set if TTLs
	// or delays will change the queue's messages.
	consumed, expiring bool
}

// stored represents a message that waits in a queue.
type stored struct {
	amqp091.Publishing
	exchange, key string
	redelivered   bool
	returns       int64
	acquired      int64
	due           time.Time // of a delayed message
	held          bool      // delivered and not acked
	holder        int       // the broker of the consumer that holds the message
	expires       time.Time // zero for never
}

func (q *queue) number(argument string) (n int, given bool) {
	n, given = q.arguments[argument].(int)
	return n, given
}

// maxLength returns the limit of the queue's length, 0 for none.
func (q *queue) maxLength() int {
	own, _ := q.number("x-max-length")
	return cmp.Or(own, q.policyLength)
}

// put enqueues a message by priority and enforces the length limit.
func (q *queue) put(m *stored, now time.Time) {
	if ttl, given := q.number("x-message-ttl"); given {
		m.expires = now.Add(time.Duration(ttl) * time.Millisecond)
	}
	if ttl, err := strconv.Atoi(m.Expiration); err == nil {
		if own := now.Add(time.Duration(ttl) * time.Millisecond); m.expires.IsZero() || own.Before(m.expires) {
			m.expires = own
		}
	}
	place := len(q.messages)
	if highest, given := q.number("x-max-priority"); given {
		rank := func(m *stored) int { return min(int(m.Priority), highest) }
		for place > 0 && rank(q.messages[place-1]) < rank(m) {
			place--
		}
	}
	q.messages = slices.Insert(q.messages, place, m)
	if most := q.maxLength(); most > 0 && len(q.messages) > most {
		q.die(0, "maxlen", now)
	}
}

// die moves a message to the dead-letter queue and adds the dead-letter headers.
func (q *queue) die(i int, reason string, now time.Time) {
	m := *q.messages[i]
	q.messages = slices.Delete(q.messages, i, i+1)
	if q.letters == nil {
		return
	}
	cc, _ := m.Headers["CC"].([]any)
	death := amqp091.Table{
		"count": int64(1), "reason": reason, "queue": q.name, "exchange": m.exchange, "routing-keys": append([]any{m.key}, cc...), "time": now,
	}
	if m.Expiration != "" {
		death["original-expiration"] = m.Expiration
	}
	headers := maps.Clone(m.Headers)
	if headers == nil {
		headers = amqp091.Table{}
	}
	earlier, _ := headers["x-death"].([]any)
	headers["x-death"] = append([]any{death}, earlier...)
	for _, which := range []string{"x-first-death-", "x-last-death-"} {
		if which == "x-first-death-" && earlier != nil {
			continue
		}
		headers[which+"reason"], headers[which+"queue"], headers[which+"exchange"] = reason, q.name, m.exchange
	}
	m.Headers, m.Expiration = headers, ""
	m.exchange = q.arguments["x-dead-letter-exchange"].(string)
	if key, given := q.arguments["x-dead-letter-routing-key"].(string); given {
		m.key = key
		delete(m.Headers, "CC")
	}
	m.redelivered, m.returns, m.held, m.expires = false, 0, false, time.Time{}
	q.letters.put(&m, now)
}

// delay adds a message that becomes ready at the time due.
func (q *queue) delay(m *stored, due time.Time) {
	m.due, q.expiring, q.delayed = due, true, append(q.delayed, m)
	slices.SortStableFunc(q.delayed, func(a, b *stored) int { return a.due.Compare(b.due) })
}

// expire makes the messages ready that are due at the time now, and dead-letters the expired ones.
func (q *queue) expire(now time.Time) {
	for ; len(q.delayed) > 0 && !now.Before(q.delayed[0].due); q.delayed = q.delayed[1:] {
		q.put(q.delayed[0], now)
	}
	for len(q.messages) > 0 && !q.messages[0].expires.IsZero() && !now.Before(q.messages[0].expires) {
		q.die(0, "expired", now)
	}
}

// state returns the queue's entry for the manifest. killed is true if the brokers did not
// stop cleanly. In that case they don't know which messages the consumers held.
func (q *queue) state(killed bool) queueState {
	state := queueState{Vhost: q.vhost, Name: q.name, Arguments: q.arguments, Messages: []message{}, PolicyLength: q.policyLength}
	state.Delayed = len(q.delayed)
	for _, m := range q.messages {
		one := described(m.exchange, m.key, m.Publishing)
		one.Returns, one.Acquired = m.returns, m.acquired
		if m.redelivered || m.held {
			one.Redelivered = "yes"
		} else if killed && q.consumed {
			one.Redelivered = "perhaps"
		}
		state.Messages = append(state.Messages, one)
	}
	return state
}

// copied returns a deep copy of the queues. Each copy refers to the copy of its dead-letter queue,
// not to the original.
func copied(queues []*queue) []*queue {
	copies := make(map[*queue]*queue)
	var all []*queue
	for _, q := range queues {
		one := *q
		one.messages = slices.Clone(q.messages)
		copies[q] = &one
		all = append(all, &one)
	}
	for _, q := range all {
		q.letters = copies[q.letters]
	}
	return all
}
