package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// staleQuestion is a request that changes nothing, unless its broker has missed a change.
type staleQuestion struct {
	change func(*amqp091.Channel) error
	// ask reports whether the answer has missed the change. The other channel is at a broker that has the change.
	ask func(asking, other *amqp091.Channel) (isStale bool, err error)
}

var quorumQueue = amqp091.Table{"x-queue-type": "quorum"}

func publishToAsked(c *amqp091.Channel) error {
	confirm, err := c.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{})
	if err == nil && !confirm.Wait() {
		err = errors.New("a publish was not confirmed")
	}
	return err
}

func deleteAsked(c *amqp091.Channel) error {
	_, err := c.QueueDelete("asked", false, false, false)
	return err
}

func bindAsked(c *amqp091.Channel) error { return c.QueueBind("asked", "", "amq.fanout", false, nil) }

var staleQuestions = map[string]staleQuestion{
	"a redeclaration after a publish": {publishToAsked, func(asking, _ *amqp091.Channel) (bool, error) {
		q, err := asking.QueueDeclare("asked", true, false, false, false, quorumQueue)
		return q.Messages != 1, err
	}},
	"a get after a publish": {publishToAsked, func(asking, _ *amqp091.Channel) (bool, error) {
		_, found, err := asking.Get("asked", true)
		return !found, err
	}},
	"a passive declaration after a deletion": {deleteAsked, func(asking, _ *amqp091.Channel) (bool, error) {
		_, err := asking.QueueDeclarePassive("asked", true, false, false, false, nil)
		if refusal, is := errors.AsType[*amqp091.Error](err); is && refusal.Code == amqp091.NotFound {
			return false, nil
		}
		return true, err
	}},
	"a bind after an unbind": {
		func(c *amqp091.Channel) error { return c.QueueUnbind("asked", "", "amq.fanout", nil) },
		func(asking, other *amqp091.Channel) (bool, error) {
			if err := errors.Join(bindAsked(asking), publishToAsked(other)); err != nil {
				return false, err
			}
			_, found, err := other.Get("asked", true)
			return !found, err
		},
	},
}

// Each broker is the victim once, so the leaders of the queue and of the topology are among the victims.
func TestAnAbsentBrokerGivesNoStaleAnswer(t *testing.T) {
	for name, question := range staleQuestions {
		for _, trouble := range []string{"paused", "partitioned"} {
			t.Run(name+"/"+trouble, func(t *testing.T) {
				playLate(t, 1, func(r *run) (err error) {
					for i, victim := range r.hosts {
						err = errors.Join(err, question.play(r, trouble, victim, r.hosts[(i+1)%len(r.hosts)]))
					}
					return err
				})
			})
		}
	}
}

func (q staleQuestion) play(r *run, trouble string, victim, other *host) error {
	if err := r.await("all brokers to be back", r.checkHealth); err != nil {
		return err
	}
	r.wait(15 * time.Second) // The leaders return to their preferred brokers.
	_, asking, err := r.openAt(victim)
	_, changing, otherError := r.openAt(other)
	if err = errors.Join(err, otherError); err != nil {
		return err
	}
	err = errors.Join(deleteAsked(changing), changing.Confirm(false))
	_, declaring := changing.QueueDeclare("asked", true, false, false, false, quorumQueue)
	if err = errors.Join(err, declaring, bindAsked(changing)); err != nil {
		return err
	}

	heal, thaw := r.partitioned(victim), func() {}
	if trouble == "paused" {
		thaw = r.freeze(victim)
	}
	err = q.change(changing)
	answered := make(chan error, 1)
	go func() {
		isStale, err := q.ask(asking, changing)
		if err == nil && isStale {
			err = fmt.Errorf("BROKEN PROMISE: the answer of %s has missed the change", victim.Name)
		}
		answered <- err
	}()
	r.wait(10 * time.Millisecond)
	thaw()
	r.wait(100 * time.Millisecond)
	heal()
	return errors.Join(err, <-answered)
}
