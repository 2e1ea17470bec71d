package topology

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// The broker declares some queues for its own work. An operator who writes a policy or a limit doesn't know these
// queues, and would not notice if they dropped messages. So policies and the queue limit skip them.
// Queue.IsInternal recognizes them in two ways:
//
//   - by their names, which no client can declare: the history and delay queues of exchanges, the streams of traces,
//     and the queues of direct replies;
//   - by their owner, a connection of the broker itself: the helper queues of the MQTT server, of a shovel that
//     reads an exchange, and of a migration.
//
// The queues of MQTT's persistent sessions, of STOMP's subscriptions and of federation are ordinary ones,
// because RabbitMQ's users govern them by policy.
const (
	// ReplyQueuePrefix begins the name of every queue of direct replies.
	ReplyQueuePrefix = "amq.rabbitmq.reply-to."
	// BrokerOwnerPrefix begins the id of each connection that the broker makes itself. A client's id has no colon.
	BrokerOwnerPrefix = "broker:"
)

// IsInternal reports whether the broker has declared the queue for its own work.
func (q *Queue) IsInternal() bool {
	return q.IsHidden() || strings.HasPrefix(q.Name, ReplyQueuePrefix) || strings.HasPrefix(q.Owner, BrokerOwnerPrefix)
}

// IsHidden reports whether no client can list the queue, or reach it by its name.
func (q *Queue) IsHidden() bool { return isHiddenName(q.Name) }

func isHiddenName(queue string) bool {
	return isHistoryName(queue) || strings.HasPrefix(queue, delayPrefix) || traces.IsStream(queue)
}

// policiesOf returns the policies of a set that apply to a queue, or nil. None applies to the broker's own queues.
func policiesOf(q *Queue, set *policies.Set) *policies.Applied {
	if q.IsInternal() {
		return nil
	}
	return set.Of(q.Type, q.Name)
}
