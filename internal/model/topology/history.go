package topology

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// An exchange of RecentHistoryKind keeps its latest messages, so that a new binding gets them too. It routes as a
// fanout exchange, and also to its history queue, which holds those messages. The history queue is an ordinary
// durable queue with a length limit, so it is replicated, relocated and backed up like any other. But no client can
// reach it by name, and no policy applies to it. The op that declares the exchange doesn't create the queue: the
// declaring broker does that in a second step. Deleting the exchange deletes the queue.
const (
	historyPrefix         = "amq.history." // Clients can't declare names that begin with "amq.".
	historyOfArgument     = "x-history-of" // the history queue's argument that names the exchange
	historyLengthArgument = "x-recent-history-length"
	noStoreHeader         = "x-recent-history-no-store"
	defaultHistory        = 20
	maxHistory            = 10000 // bounds the work for a new binding
)

// IsHistory reports whether q is the history queue of an exchange.
func (q *Queue) IsHistory() bool { return isHistoryName(q.Name) }

func isHistoryName(queue string) bool { return strings.HasPrefix(queue, historyPrefix) }

// HistoryQueue returns the declaration of the exchange's history queue, or nil if its type has none. e may
// be nil.
func (e *Exchange) HistoryQueue() *Queue {
	if e == nil || e.EffectiveKind() != RecentHistoryKind {
		return nil
	}
	length, given := amqp.Integer(e.Arguments[historyLengthArgument])
	if !given {
		length = defaultHistory
	}
	sum := sha256.Sum256([]byte(e.Name)) // The prefix and the exchange's name together might exceed 255 bytes.
	return &Queue{
		Vhost: e.Vhost, Name: historyPrefix + hex.EncodeToString(sum[:16]), Durable: true, Type: QueueType(nil),
		Arguments: amqp.Table{historyOfArgument: e.Name, "x-max-length": length},
	}
}

// HistoryLength returns how many messages a history queue keeps.
func (q *Queue) HistoryLength() int {
	length, _ := amqp.Integer(q.Arguments["x-max-length"])
	return int(length)
}

// checkHistoryLength validates the arguments of an exchange of RecentHistoryKind.
func checkHistoryLength(arguments amqp.Table) *amqp.Error {
	v, given := arguments[historyLengthArgument]
	if n, _ := amqp.Integer(v); given && (n < 1 || n > maxHistory) {
		return amqp.PreconditionFailed("Invalid argument %s, 'x-recent-history-length' must be a positive integer, at most %d", fieldvalue.AppendTerm(nil, v), maxHistory)
	}
	return nil
}

// checkHistoryOwner returns NoExchange for a history queue whose exchange was deleted meanwhile. Nothing
// would ever delete such a queue.
func (h *vhost) checkHistoryOwner(q *Queue) OpResult {
	name, _ := q.Arguments[historyOfArgument].(string)
	if x := h.exchanges[name]; q.IsHistory() && (x == nil || x.history != q.Name) {
		return OpResult{Code: NoExchange, Name: name}
	}
	return OpResult{}
}

// visibleQueue returns the queue that a client means by a name, or nil.
func (h *vhost) visibleQueue(name []byte) *Queue {
	if q := h.queues[string(name)]; q != nil && !q.IsHidden() {
		return q
	}
	return nil
}

// visitHistory adds the history queue of x to the message's destinations, unless the message asks not to be stored.
// The walk w is the state of routing that message.
func (h *vhost) visitHistory(x *exchange, w *walk) {
	q := h.queues[x.history]
	w.Basis.noteQueue(h, q) // If the publisher caches this route, declaring or deleting q invalidates it.
	if q != nil && w.parsedHeaders()[noStoreHeader] != true {
		w.leaves++ // If this count exceeds 1, RouteMessage sorts the destinations and removes duplicates.
		w.dst = append(w.dst, q)
	}
}

// Entrant is a message on its way into a history. A bind may copy the history before the message is there, although the
// message was routed without that binding. So each side writes first, and then looks at the other:
//
//	the bind     is stored in the topology   and then reads the history
//	the entrant  is stored in the history    and then is routed again, by a topology that has all answered binds
//
// At least one of them sees the other, however late either is. If both do, the new queue gets the message twice.
type Entrant struct {
	Reached []entry.QueueID // the queues of the first route
	// Message is for the second routing. It has no Headers, which Missed takes from its Properties.
	Message Message
	// Route routes the message as the first time. It runs under the topology's lock.
	Route func(*State, Message) []*Queue
	// AppendOp appends the op that enqueues the message.
	AppendOp func(ops []byte, to []entry.QueueID) []byte
	Size     int // about the bytes that the entrant keeps in memory
}

// Missed returns the queues that the message reaches now, and didn't reach at first. The result "all" counts the others too.
func (e *Entrant) Missed(s *State, passed *[]Deduplicated) (missed []*Queue, all int) {
	m := e.Message
	m.Deduplicated = passed
	m.Headers = func() amqp.Table {
		raw, _ := m.Properties.Headers()
		headers, _ := raw.Parse() // A table that can't be parsed counts as empty, as in a publish.
		return headers
	}
	queues := e.Route(s, m)
	all = len(queues)
	slices.Sort(e.Reached)
	return slices.DeleteFunc(queues, func(q *Queue) bool {
		_, hasIt := slices.BinarySearch(e.Reached, q.ID)
		return hasIt
	}), all
}
