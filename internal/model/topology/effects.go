package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Code is the result of an op.
type Code uint8

const (
	// OK: the op was applied. Deleting something that does not exist gives the code Missing instead,
	// although the AMQP client gets a success reply (docs/contributing/behaviours.md, behaviour 2).
	OK Code = iota
	// Exists: the declared name is taken, and nothing changed. The result's Queue or Exchange is the
	// existing object. CheckQueueEquivalent and CheckExchangeEquivalent decide whether the client
	// gets an error. For a bind op, this code means that the binding already exists.
	Exists
	// Missing: there was nothing to delete or unbind.
	Missing
	// NoVhost, NoExchange, NoQueue, NoUser: something that the op needs does not exist.
	// The result's Name is the name of the missing object.
	NoVhost
	NoExchange
	NoQueue
	NoUser
	// InUse: the delete has the if-unused flag, and the exchange has bindings. MQTT's conditional ops also have
	// this result if their condition fails.
	InUse
	// Refused: the op would change the default exchange or a predeclared one, or remove the last administrator. Or it
	// can't convert an MQTT topic to another form of routing key (topic_keys.go).
	Refused
	// Invalid: the op has a value that the caller should have rejected (a name that is empty or
	// too long, an unknown exchange kind, an invalid regular expression).
	Invalid
	// Full: the vhost has reached its queue limit, or the op would exceed a limit on the memory of MQTT's state. The
	// op's submission carries those limits (AppendMQTTLimits). The result's Name holds the error text for the client.
	Full
	// Fenced: a condition of the submission (a Fence) no longer holds, so the rest of the submission was skipped.
	Fenced
)

var codeNames = [...]string{"ok", "exists", "missing", "no vhost", "no exchange", "no queue", "no user", "in use", "refused", "invalid", "full", "fenced"}

// String names the code.
func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return "unknown"
}

// OpResult is the result of one op of a submission.
type OpResult struct {
	Code Code
	// Journaled is set if the journal, the history of changes, has recorded this op as a changed setting or as a
	// removal. The HTTP API adds a journal entry of its own for a request that changes something, and omits that entry
	// if this flag is set. A recorded declaration doesn't set the flag, because it may be a mere side effect of the
	// request.
	Journaled bool
	// Name is usually the name of the object that caused the failure. For the code Full, it is the error text. If a
	// result is sent to another broker, only Code and Name travel.
	Name string
	// Queue is the queue that the op created, found already declared, or deleted. The field Exchange
	// is set in the same way by ops on exchanges.
	Queue    *Queue
	Exchange *Exchange
}

// Refusal returns the error for a client in the given vhost, or nil. For the code Exists it returns
// nil; the caller must then use a Check…Equivalent function to decide whether the client gets an error.
func (r OpResult) Refusal(vhost string) *amqp.Error {
	switch r.Code {
	case OK, Exists, Missing:
		return nil
	case NoVhost:
		return NoSuchVhost(r.Name)
	case NoExchange:
		return NoSuchExchange(vhost, r.Name)
	case NoQueue:
		return NoSuchQueue(vhost, r.Name)
	case InUse:
		return ExchangeInUse(vhost, r.Name)
	case Refused:
		if r.Name == "" { // the name of the default exchange
			return DefaultExchangeRefused()
		}
		return SystemExchangeRefused(vhost, r.Name)
	case Full:
		return amqp.PreconditionFailed("%s", r.Name).OfKind(amqp.KindLimitReached)
	}
	return amqp.PreconditionFailed("invalid topology change: %s %s", r.Code, r.Name)
}

// Result is the result of one submission.
type Result struct {
	Session   entry.SessionID
	Sequence  uint64
	Duplicate bool // an earlier entry applied the submission; read the State to learn the outcome
	Ops       []OpResult
}

// Effects collects the results of State.Apply. It may be reused: Effects.Reset keeps the slices' capacity.
type Effects struct {
	// Audited is an input: a broker sets it to the session of its own submissions, or to 0 for none.
	// Effects.Journaled then gets the entries that those submissions add to the journal, for the broker's audit log.
	Audited    entry.SessionID
	Journaled  []journal.Entry
	isAuditing bool // the current submission belongs to the session Audited

	// Results holds one result per submission of the batch, in order.
	Results []Result
	// QueuesAdded and QueuesDeleted are in the order of the changes. A queue that was
	// added and deleted within the batch is in both.
	QueuesAdded, QueuesDeleted []*Queue
	// QueuesRelocated lists the queues that have made a step of a relocation: see Home.
	QueuesRelocated []RelocatedQueue
	// HistoriesBound has an element for each new binding from an x-recent-history exchange: the queue that keeps
	// the exchange's latest messages. Reset doesn't reuse this slice, so the caller may keep it.
	HistoriesBound []*Queue
	// QueuesConfigured lists the queues whose groups must compute the queues' settings again, for example because a
	// policy has changed. See policy.go.
	QueuesConfigured []*Queue
	// ExchangesDeleted includes auto-delete exchanges that have lost their last
	// binding.
	ExchangesDeleted []*Exchange
	// VhostsDeleted names the deleted vhosts. Their connections must be closed.
	VhostsDeleted []string
	// UsersDeleted names the deleted users. Their connections must be closed.
	UsersDeleted []string
	// RightsChanged names the users whose permissions or topic permissions have changed. Their consumers must be
	// checked again.
	RightsChanged []string
	// LimitsChanged is set if a limit of a vhost or a user has changed.
	LimitsChanged bool
	// TracesChanged is set if a trace may have changed: the parameter that defines it, or the stream that holds its
	// steps.
	TracesChanged bool
	// MQTTChanged is set if an MQTT session or a retained message has changed. FormerHolders lists the ids of the
	// holders, normally connections, that no longer own their MQTT sessions.
	MQTTChanged   bool
	FormerHolders []uint64
	// Changed is set if anything has changed, except MQTT's state, the journal, admissions and sequence numbers.
	Changed bool

	// Watched is an input like Audited, but serves the event exchange. Events gets the changes that the submissions
	// of the session Watched make, so that each broker publishes only its own changes.
	Events     []Event
	Watched    entry.SessionID
	isWatching bool // the current submission is watched
}

// Reset empties fx, but keeps the caller's choices Watched and Audited. It clears the reused slices that hold
// pointers, so that they don't keep old objects in memory.
func (fx *Effects) Reset() {
	clear(fx.Results)
	clear(fx.QueuesAdded)
	clear(fx.QueuesDeleted)
	clear(fx.QueuesRelocated)
	clear(fx.QueuesConfigured)
	clear(fx.ExchangesDeleted)
	*fx = Effects{
		Watched:          fx.Watched,
		Audited:          fx.Audited,
		Results:          fx.Results[:0],
		QueuesAdded:      fx.QueuesAdded[:0],
		QueuesDeleted:    fx.QueuesDeleted[:0],
		QueuesRelocated:  fx.QueuesRelocated[:0],
		QueuesConfigured: fx.QueuesConfigured[:0],
		ExchangesDeleted: fx.ExchangesDeleted[:0],
		VhostsDeleted:    fx.VhostsDeleted[:0],
		FormerHolders:    fx.FormerHolders[:0],
		UsersDeleted:     fx.UsersDeleted[:0],
	}
}
