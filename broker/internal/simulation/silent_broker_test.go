package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// declarePlain declares the queue "plain" as pika does by default, and returns the number of its messages.
func declarePlain(ch *amqp091.Channel) (int, error) {
	q, err := ch.QueueDeclare("plain", false, false, false, false, nil)
	return q.Messages, err
}

// fillPlain makes the queue "plain" in a broker's memory, with confirmed messages.
func (r *run) fillPlain(h *host, messages int) error {
	_, ch, err := r.openAt(h)
	if err != nil {
		return err
	}
	_, err = declarePlain(ch)
	err = errors.Join(err, ch.Confirm(false))
	for ; err == nil && messages > 0; messages-- {
		err = publishConfirmed(ch, "", "plain")
	}
	return err
}

func publishConfirmed(ch *amqp091.Channel, exchange, key string) error {
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp091.Publishing{})
	if err == nil && !confirm.Wait() {
		err = errors.New("a publish was not confirmed")
	}
	return err
}

// expectPlain declares the queue "plain" at a broker, and demands a number of messages.
func (r *run) expectPlain(h *host, want int) error {
	_, ch, err := r.openAt(h)
	if err != nil {
		return err
	}
	got, err := declarePlain(ch)
	if err == nil && got != want {
		err = fmt.Errorf("the non-durable queue has %d messages, want %d", got, want)
	}
	return err
}

// inTime runs a step, and demands that it ends in time.
func (r *run) inTime(limit time.Duration, step func() error) error {
	began := r.World.Now()
	err := step()
	if took := r.World.Now() - began; err == nil && took > limit {
		err = fmt.Errorf("the step took %v, want at most %v", took, limit)
	}
	return err
}

func TestANonDurableQueueOutlivesASilenceOfAMinute(t *testing.T) {
	for name, absence := range absences {
		for silence, want := range map[time.Duration]int{4 * time.Second: 100, time.Minute: 100, 80 * time.Second: 0} {
			t.Run(fmt.Sprint(name, "/", silence), func(t *testing.T) {
				playApart(t, asUsual, func(r *run, victim, other *host) error {
					err := r.fillPlain(victim, 100)
					end := absence(r, victim)
					r.wait(silence)
					end()
					r.wait(10 * time.Second)
					return errors.Join(err, r.expectPlain(other, want))
				})
			})
		}
	}
}

func TestTheQueueOfAKilledBrokerCanSoonBeDeclaredAgain(t *testing.T) {
	for name, downtime := range map[string]time.Duration{"it stays down": time.Minute, "it restarts": 0} {
		t.Run(name, func(t *testing.T) {
			playApart(t, asUsual, func(r *run, victim, other *host) error {
				err := r.fillPlain(victim, 1)
				victim.stayDown(downtime)
				victim.kill()
				return errors.Join(err, r.inTime(3*time.Second, func() error { return r.expectPlain(other, 0) }))
			})
		})
	}
}

func TestAShortFreezeEndsNoExclusiveQueue(t *testing.T) {
	playApart(t, asUsual, func(r *run, victim, _ *host) error {
		clients, err := r.listenAt(victim, clientsOfAllProtocols()...)
		thaw := r.freeze(victim)
		r.wait(4 * time.Second)
		thaw()
		r.wait(20 * time.Second)
		return errors.Join(err, checkUndisturbed(clients))
	})
}

// The broker's other queue still waits for its return. That must hold up no request for the temporary ones.
func TestTemporaryQueuesEndWithThePartitionedBrokersConnections(t *testing.T) {
	playApart(t, asUsual, func(r *run, victim, other *host) error {
		_, owner, err := r.openAt(victim)
		_, moved, movedError := r.openAt(other)
		_, publisher, publisherError := r.openAt(other)
		if err = errors.Join(err, movedError, publisherError, r.fillPlain(victim, 1)); err != nil {
			return err
		}
		declareOwn := func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare("own", false, false, true, false, nil)
			return err
		}
		_, err = owner.QueueDeclare("shared", false, true, false, false, nil)
		watcher, watcherError := r.listenAt(other, idleClient{"a consumer", stage.AMQP, idleAMQP(consumeFrom("shared")), "cancelled"})
		err = errors.Join(err, watcherError, declareOwn(owner), owner.QueueBind("own", "", "amq.fanout", false, nil), publisher.Confirm(false))

		heal := r.partitioned(victim)
		err = errors.Join(err, r.inTime(7*time.Second, func() error {
			confirm, err := publisher.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{})
			if err = errors.Join(err, declareOwn(moved)); err == nil && !confirm.Wait() {
				err = errors.New("the publish for the exclusive queue was nacked")
			}
			return err
		}))
		r.wait(time.Second)
		err = errors.Join(err, checkSentAway(watcher))
		heal()
		r.wait(10 * time.Second)
		return errors.Join(err, r.expectPlain(other, 1))
	})
}
