package declare

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Count32 clamps n to the range of AMQP's counts.
func Count32(n uint64) uint32 { return uint32(min(n, 1<<32-1)) }

// OrNoSuchQueue converts queue.ErrNoQueue to the AMQP error for a missing q.
func OrNoSuchQueue(err error, q *topology.Queue) error {
	if errors.Is(err, queue.ErrNoQueue) {
		return topology.NoSuchQueue(q.Vhost, q.Name)
	}
	return err
}

// NotForStreams returns RabbitMQ's error for a request that a stream can't serve.
func NotForStreams(request string, q *topology.Queue) *amqp.Error {
	return amqp.NotImplemented("%s not supported by stream queues queue '%s' in vhost '%s'", request, q.Name, q.Vhost).
		OfKind(amqp.KindIsStream)
}
