package queueargs

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// RecordOf returns a record for a queue whose declaration is lost. It has only the arguments that can't change later,
// because a group doesn't know the others, or can't tell them from policies.
func RecordOf(id entry.QueueID, s queue.Settings) *topology.Queue {
	arguments := amqp.Table{}
	switch {
	case s.Stream.Enabled():
		arguments["x-queue-type"] = "stream"
	case s.QuorumPriorities:
		arguments["x-queue-type"] = "quorum"
	case s.MaxPriority > 0:
		arguments["x-max-priority"] = int32(s.MaxPriority)
	}
	if s.SingleActive {
		arguments["x-single-active-consumer"] = true
	}
	return &topology.Queue{ID: id, Vhost: s.Vhost, Name: s.Name, Durable: true, Type: topology.QueueType(arguments), Arguments: arguments}
}
