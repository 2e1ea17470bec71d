package copier

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/migrationstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// endedQueues returns the queues of the MQTT sessions that have ended in this cluster. The old broker has queues of
// the same names, which must go too: see migrationstate.EndedQueue.
func (c *Copier) endedQueues() (ended []migrationstate.EndedQueue) {
	if c.config.Dial != nil {
		c.config.Metadata.View(func(s *topology.State) { ended = s.Migration().EndedQueues() })
	}
	base.Sort(ended, func(a, b migrationstate.EndedQueue) int { return cmp.Compare(a.Vhost, b.Vhost) })
	return ended
}

// without returns the inventory without the ended queues and their bindings. So compare forgets them, and
// once their marks are gone, it copies whatever either side has under their names.
func (in inventory) without(ended []migrationstate.EndedQueue) inventory {
	if len(ended) == 0 {
		return in
	}
	queues, rest := make(map[object]bool), maps.Clone(in)
	for _, e := range ended {
		queues[queueNamed(e.Vhost, e.Name)] = true
	}
	maps.DeleteFunc(rest, func(o object, definition any) bool {
		b, isBinding := definition.(*topology.Binding)
		return queues[o] || (isBinding && !b.ToExchange && queues[queueNamed(o.vhost, o.name)])
	})
	return rest
}

// deleteEndedQueues deletes the ended queues at the old broker, and clears their marks. A queue stays there if a client
// consumes from it, or if the old broker refuses. The next round then copies it to this cluster again.
// REQUIRES: the stored memory has forgotten the queues.
func (c *Copier) deleteEndedQueues(ctx context.Context, ended []migrationstate.EndedQueue, atOldBroker inventory) (failure error) {
	r := &remote{dial: c.config.Dial, unreachable: make(map[string]error)}
	defer r.close()
	var ops []byte
	for _, e := range ended {
		if c.config.HasWorker(e.Vhost, e.Name) { // The bridge is stopping. Its consumer would count as a client.
			continue
		}
		listed, _ := atOldBroker[queueNamed(e.Vhost, e.Name)].(*topology.Queue)
		_, err := r.do(ctx, e.Vhost, func(ch *amqp091.Channel) error {
			q, err := ch.QueueDeclarePassive(e.Name, true, false, false, false, nil)
			if err == nil && q.Consumers == 0 { // RabbitMQ's quorum queues refuse the condition if-unused.
				_, err = ch.QueueDelete(e.Name, listed == nil || listed.Arguments[queueTypeArgument] != "quorum", false, false)
			}
			return err
		})
		if err != nil {
			failure = fmt.Errorf("delete the queue '%s' in '%s' at the old broker: %w", e.Name, e.Vhost, err)
		} else {
			c.config.Metadata.View(func(s *topology.State) { ops = s.Migration().AppendClearEnded(ops, e) })
		}
	}
	if len(ops) > 0 {
		err := c.change(ctx, ops)
		return cmp.Or(failure, err)
	}
	return failure
}
