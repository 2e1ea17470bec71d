package bridge

import (
	"context"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// onChannel runs f on a channel of its own, because a refusal closes the channel.
func onChannel(e *pumps.End, f func(*amqp091.Channel) error) error {
	ch, err := e.Connection.Channel()
	if err != nil {
		return e.Explain(err)
	}
	defer ch.Close()
	return e.Explain(f(ch))
}

// openEntrance declares the exchange that leads to a queue of the old broker. The exchange is
// auto-delete, so that it never outlasts the queue.
func openEntrance(old *pumps.End, queue string) error {
	return onChannel(old, func(ch *amqp091.Channel) error {
		if err := ch.ExchangeDeclare(entrance(queue), amqp091.ExchangeFanout, true, true, false, false, nil); err != nil {
			return err
		}
		return ch.QueueBind(queue, "", entrance(queue), false, nil)
	})
}

// removeEntrances deletes the exchanges that lead to the given queues, as far as they exist.
func removeEntrances(old *pumps.End, queues ...string) error {
	return onChannel(old, func(ch *amqp091.Channel) error {
		for _, queue := range queues {
			if err := ch.ExchangeDelete(entrance(queue), false, false); err != nil {
				return err
			}
		}
		return nil
	})
}

// CleanUp deletes the exchanges that interrupted workers have left at the old broker.
// REQUIRES: Run is not running.
func (b *Bridges) CleanUp(ctx context.Context) error {
	var names []string
	for _, q := range b.list() {
		names = append(names, q.name)
	}
	old, err := b.config.DialOld(ctx)
	if err != nil {
		return err
	}
	defer old.Close()
	return removeEntrances(old, names...)
}
