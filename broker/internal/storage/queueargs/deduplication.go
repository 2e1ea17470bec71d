package queueargs

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// defaultCacheSize is the size of a deduplication window without x-cache-size.
const defaultCacheSize = 100_000

// deduplication returns a queue's settings of deduplication. Without a size and a time, the queue
// behaves as in RabbitMQ's plugin: it knows a key while the key's message is queued. A stream always has a window.
func deduplication(q *topology.Queue) queue.Deduplication {
	d := q.Deduplication()
	if d.Header == "" || (d.Size == 0 && d.TTL == 0 && !q.IsStream()) {
		return queue.Deduplication{Header: d.Header}
	}
	return window(d)
}

func window(d topology.Deduplication) queue.Deduplication {
	return queue.Deduplication{Header: d.Header, Size: uint32(min(cmp.Or(d.Size, defaultCacheSize), queue.MaxKeys)), TTL: lifetime(d.TTL)}
}

// DeduplicatedOp returns the op that precedes each enqueue of a route through deduplicating
// exchanges. The argument "queues" is the number of the route's queues.
func DeduplicatedOp(passed []topology.Deduplicated, queues int) []byte {
	exchanges := make([]queue.DeduplicatingExchange, len(passed))
	for i, p := range passed {
		x := &exchanges[i]
		x.Name, x.Deduplication = p.Exchange, window(p.Deduplication)
		if len(p.Queues) < queues {
			for _, q := range p.Queues {
				x.Queues = append(x.Queues, q.ID)
			}
			slices.Sort(x.Queues)
		}
	}
	return queue.AppendDeduplicated(nil, exchanges)
}
