package topology

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// The broker declares some queues for its own work. Their users can't know that they exist, so a policy or a
// limit that was meant for other queues would drop messages where nobody looks. Queue.IsInternal finds them all:
//
//	a history queue                 by its name, which no client can declare
//	a trace's stream                likewise
//	the queue of direct replies     likewise
//	an exclusive queue of a         by its owner: MQTT's hub, the queue of a shovel that reads
//	connection of the broker        an exchange, and the inboxes of a migration
//
// The queues of MQTT's persistent sessions, of STOMP's subscriptions and of federation are ordinary ones,
// because RabbitMQ's users govern them by policy.
const (
	// ReplyQueuePrefix begins the name of every queue of direct replies.
	ReplyQueuePrefix = "amq.rabbitmq.reply-to."
	// BrokerOwnerPrefix begins the id of each connection that the broker makes itself. A client's id has no colon.
	BrokerOwnerPrefix = "broker:"
)

// OwnQueuesLevel is the format level from which a vhost's queue limit ignores the broker's own queues. All
// brokers must agree on that, because the limit refuses an op. Policies need no level: the broker that holds
// a queue in memory applies them alone, and none has ever applied to a history queue.
const OwnQueuesLevel = 5

// IsInternal reports whether the broker has declared the queue for its own work.
func (q *Queue) IsInternal() bool {
	return q.IsHidden() || strings.HasPrefix(q.Name, ReplyQueuePrefix) || strings.HasPrefix(q.Owner, BrokerOwnerPrefix)
}

// IsHidden reports whether no client can list the queue, or reach it by its name.
func (q *Queue) IsHidden() bool { return isHiddenName(q.Name) }

func isHiddenName(queue string) bool { return isHistoryName(queue) || traces.IsStream(queue) }

// ofQueue returns the policies that apply to a queue, or nil.
func (ps *policies) ofQueue(q *Queue) *Applied {
	if q.IsInternal() {
		return nil
	}
	return ps.of(q.Type, q.Name)
}

// isLimited reports whether the queue limit of q's vhost applies to q.
func (s *State) isLimited(q *Queue) bool { return s.formatLevel < OwnQueuesLevel || !q.IsInternal() }

// limitedQueues returns how many of a vhost's queues count towards its queue limit.
func (s *State) limitedQueues(h *vhost) int {
	if s.formatLevel < OwnQueuesLevel {
		return len(h.queues)
	}
	return len(h.queues) - h.ownQueues
}
