package topology

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A delayed message waits in its target queues. But a queue may be bound during the delay, and a late queue can't keep the
// message: a stream has no delays, and a temporary queue ends with its subscriber, who may return with a new one. So an
// exchange that was declared as delaying also keeps the message in its delay queue, and routes it again when it is due,
// to the queues that don't have it yet.
//
// An exchange with a history does the same, and its history is a late queue. A bind copies only the messages that are
// due, so a queue that is bound during the delay would miss a message that waits in the history.
//
// The delay queue is an ordinary durable queue, whose messages expire as soon as they are due. The dead-letter worker
// then passes them on, once and in order. Like a history queue, it is hidden, and ends with its exchange. The first
// publish that needs it declares it.
const (
	delayPrefix = "amq.delayed." // Clients can't declare names that begin with "amq.".
	// The dead-letter exchange of a delay queue is its own exchange.
	delaysForArgument = "x-dead-letter-exchange"
)

// IsDelayQueue reports whether q is the delay queue of an exchange.
func (q *Queue) IsDelayQueue() bool { return strings.HasPrefix(q.Name, delayPrefix) }

// isLate reports whether a delaying exchange routes to q only when a message is due. An exclusive queue is never durable.
func isLate(q *Queue) bool { return q.IsStream() || !q.Durable || q.AutoDelete || q.IsHistory() }

// HoldsDelayed reports whether the exchange's kind asks for a delay queue.
func (e *Exchange) HoldsDelayed() bool { return e.Delays() || e.EffectiveKind() == RecentHistoryKind }

// delayQueueName returns "" for an exchange that has no delay queue. An exchange that drops duplicates has none, because
// it must see a message only once.
func delayQueueName(e *Exchange) string {
	if !e.HoldsDelayed() || deduplicationOf(e) != nil {
		return ""
	}
	sum := sha256.Sum256([]byte(e.Name)) // The prefix and the exchange's name together might exceed 255 bytes.
	return delayPrefix + hex.EncodeToString(sum[:16])
}

// delayingExchange returns nil unless the exchange may have a delay queue.
func delayingExchange(s *State, vhost, name string) *exchange {
	v := s.vhosts[vhost]
	if v == nil || s.formatLevel < delayQueueLevel {
		return nil
	}
	if x := v.exchanges[name]; x != nil && x.delayQueue != "" {
		return x
	}
	return nil
}

// DelayQueue returns an exchange's delay queue, or nil if it has none now.
func DelayQueue(s *State, vhost, exchange string) *Queue {
	x := delayingExchange(s, vhost, exchange)
	if x == nil {
		return nil
	}
	return s.vhosts[vhost].queues[x.delayQueue]
}

// CutDelayQueue returns the exchange if an operator means its delay queue by a name: the prefix, and then the exchange.
func CutDelayQueue(name string) (exchange string, found bool) {
	return strings.CutPrefix(name, delayPrefix)
}

// MissingDelayQueue returns the declaration of an exchange's delay queue, or nil if the exchange has it or needs none.
func MissingDelayQueue(s *State, vhost, exchange string) *Queue {
	x := delayingExchange(s, vhost, exchange)
	if x == nil || DelayQueue(s, vhost, exchange) != nil {
		return nil
	}
	return &Queue{
		Vhost: vhost, Name: x.delayQueue, Durable: true, Type: QueueType(nil),
		Arguments: amqp.Table{delaysForArgument: exchange, "x-message-ttl": int64(0)},
	}
}

// checkDelayQueueOwner returns NoExchange for a delay queue whose exchange was deleted meanwhile.
func (h *vhost) checkDelayQueueOwner(q *Queue) OpResult {
	name, _ := q.Arguments[delaysForArgument].(string)
	if x := h.exchanges[name]; q.IsDelayQueue() && (x == nil || x.delayQueue != q.Name) {
		return OpResult{Code: NoExchange, Name: name}
	}
	return OpResult{}
}

// choosesOne reports whether x routes each message along one binding. A second routing may choose another one.
func (x *exchange) choosesOne() bool { return x.kind >= consistentHash }

// RouteDelayed is State.RouteMessage for a message with a delay. The delay queue takes the place of the late queues, and
// of those that will be bound.
func RouteDelayed(s *State, vhost string, name []byte, m Message, dst []*Queue) (queues []*Queue, varies bool, err error) {
	queues, varies, err = s.RouteMessage(vhost, name, m, dst)
	held := DelayQueue(s, vhost, string(name))
	if err != nil || held == nil {
		return queues, varies, err
	}
	found := queues[len(dst):]
	x := delayingExchange(s, vhost, string(name))
	if x.choosesOne() && slices.ContainsFunc(found, isEarly) {
		return queues, varies, nil
	}
	kept := len(dst) + len(slices.DeleteFunc(found, isLate))
	return append(queues[:kept], held), varies, nil
}

func isEarly(q *Queue) bool { return !isLate(q) }

// ServedBy returns the record that a message needs if its route has other queues besides the delay queue. Otherwise
// the result has no queues.
func ServedBy(route []*Queue, chance uint64) entry.Served {
	served := entry.Served{Chance: chance}
	last := len(route) - 1 // RouteDelayed puts the delay queue there.
	if last < 0 || !route[last].IsDelayQueue() {
		return served
	}
	for _, q := range route[:last] {
		served.Queues = append(served.Queues, StableHash(q.Name))
	}
	return served
}

// RouteDue returns the queues that a message from a delay queue reaches now, and that didn't get it at its publish.
func RouteDue(s *State, vhost, exchange string, m Message, served entry.Served) ([]*Queue, error) {
	if len(served.Queues) > 0 {
		m.Chance = served.Chance // A random exchange on the way must not choose a second queue.
	}
	queues, _, err := s.RouteMessage(vhost, []byte(exchange), m, nil)
	hashes := slices.Sorted(slices.Values(served.Queues))
	return slices.DeleteFunc(queues, func(q *Queue) bool {
		_, hasIt := slices.BinarySearch(hashes, StableHash(q.Name))
		return hasIt
	}), err
}
