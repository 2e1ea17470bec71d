package queueargs

import (
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Defaults holds the broker's settings for queues whose arguments and policies name none.
type Defaults struct {
	// DeliveryLimit applies to queues of type quorum; 0 means no limit.
	DeliveryLimit uint32
	// FormatLevel returns the cluster's format level. If it is nil, the settings need no more than the lowest level.
	FormatLevel func() uint64
}

// MaxDefaultDeliveryLimit keeps the default limit below the highest count that a queue can store.
const MaxDefaultDeliveryLimit = 65_000

func (d Defaults) limitsDeliveries(q *topology.Queue) bool {
	return d.DeliveryLimit > 0 && q.Type == "quorum" && q.Argument("x-delivery-limit") == nil
}

// Drops reports whether the default delivery limit makes q drop messages, because q has no
// dead-letter exchange.
func (d Defaults) Drops(q *topology.Queue) bool {
	_, _, _, deadLetters := DeadLetterExchange(q)
	return d.limitsDeliveries(q) && !deadLetters
}

// Settings returns the settings that q has in its group.
func (d Defaults) Settings(q *topology.Queue) queue.Settings {
	s := Settings(q)
	// Other queues would only spend an op on the setting.
	s.Revised = (s.LimitsBytes || q.IsStream()) && d.FormatLevel != nil && d.FormatLevel() >= topology.RevisedLevel
	s.Deduplication = deduplication(q)
	if q.IsStream() {
		return s
	}
	if d.limitsDeliveries(q) {
		s.LimitsDeliveries, s.DeliveryLimit = true, d.DeliveryLimit
	}
	s.Retry = Retry(q)
	s.QuorumPriorities = q.Type == "quorum" && s.MaxPriority == 0
	s.GroupHeader = q.GroupHeader()
	s.AutoDelete = q.AutoDelete && !q.InMemory() // Such a queue exists only from format level 6 on.
	return s
}
