package topology

import (
	"cmp"
	"maps"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Queue is a queue's entry in the registry. Its messages are in its group.
type Queue struct {
	ID    entry.QueueID
	Group entry.GroupID
	// During a relocation, Next is the group that the queue is about to enter, and Former is the group that it has
	// left, which still forwards its messages. Each is 0 otherwise. See Queue.Home.
	Next, Former entry.GroupID
	Move         Move
	// Arrival is the index of the entry that last changed Group. It is 0 if the queue has not changed its group
	// since the cluster reached the format level arrivalLevel.
	Arrival uint64
	// Epoch identifies the queue's latest relocation: it is the index of the entry that began that relocation.
	// Stepped is the time of that relocation's latest step, in Unix nanoseconds. Relocations below the format level
	// HoldEpochLevel leave both at 0.
	Epoch   uint64
	Stepped int64
	// The field before keeps Group and Arrival as they were when Epoch was first set. Jobs that pass the queue's
	// messages on build their producer names from these two values, and later relocations must not change those
	// names. See Queue.PlaceBeforeEpochs.
	before      Place
	Vhost, Name string
	// Durable is false for every exclusive queue, even if the client declared it as durable. RabbitMQ
	// does the same.
	Durable, Exclusive, AutoDelete bool
	// Mirroring lets a declaration choose whether a non-durable queue is replicated on disk, or lives in one
	// broker's memory. The declaring broker uses the field to choose Group. The registry keeps only the value
	// Unmirrored, from StoreLevel on.
	Mirroring Mirroring
	// Owner is the id of the connection that owns an exclusive queue.
	Owner string
	// For a volatile (in-memory) queue, Broker is the broker that holds the messages, and Boot
	// identifies that broker's process. Other queues leave both fields empty.
	Broker    string
	Boot      uint64
	Arguments amqp.Table
	// Type is "classic", "quorum" or "stream".
	Type string
	// AckQuorum is the x-ack-quorum argument, "" for the broker's default. See SelectedAckQuorum.
	AckQuorum string

	// This pointer holds the policies that apply now. Each step of a relocation makes a new Queue record. All
	// records of one queue share the pointer, so that an old record also sees a change of the policies.
	policies *atomic.Pointer[policies.Applied]
	// ordinal increases with each declared queue. Route returns queues in this order.
	ordinal uint64
	// This list holds the bindings to this queue. It lies behind a pointer, so a new binding doesn't write to the
	// Queue itself, which readers may copy without the State's lock.
	in    *[]*binding
	stamp *stamp // rises when the queue is deleted, to invalidate cached routes
}

func newPolicies(a *policies.Applied) *atomic.Pointer[policies.Applied] {
	p := new(atomic.Pointer[policies.Applied])
	p.Store(a)
	return p
}

// QueueType returns the vhost's default queue type. If the vhost has none, the broker's default applies, which the
// caller passes (or "").
func (v Vhost) QueueType(brokerDefault string) string {
	return cmp.Or(v.DefaultQueueType, brokerDefault, "classic")
}

// TakeDefaultType sets x-queue-type to the vhost's default type if the declaration omits that argument. The queue
// stays classic if it can't have the default type. It also stays classic if it already exists as a classic queue,
// so that redeclarations still work after the default has changed. For a new queue, existing is nil.
func (q *Queue) TakeDefaultType(defaultType string, existing *Queue) {
	_, given := q.Arguments["x-queue-type"]
	if given || defaultType == "classic" {
		return
	}
	// neverStream finds the queues from which the broker itself must remove messages, such as MQTT sessions' queues.
	needsClassic := !q.Durable || q.Exclusive || q.AutoDelete || (defaultType == "stream" && neverStream(q.Name))
	if needsClassic || (existing != nil && QueueType(existing.Arguments) == "classic") {
		return
	}
	arguments := amqp.Table{"x-queue-type": defaultType}
	maps.Copy(arguments, q.Arguments)
	q.Arguments, q.Type = arguments, defaultType
}

// QueueType returns the x-queue-type argument, or "classic" by default.
func QueueType(arguments amqp.Table) string {
	if t, ok := arguments["x-queue-type"].(string); ok {
		return t
	}
	return "classic"
}
