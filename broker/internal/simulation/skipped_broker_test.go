package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// skip is a change that an admitted broker misses, because it is paused with its clock.
type skip struct {
	change string // "bind", "unbind", "replace" or "unrelated"
	asks   string // see lateBind
	// after is the time from the change's beginning to the pause. It is negative if the pause comes first.
	after time.Duration
}

// The world's turns are a millisecond apart, so the pauses fall between all steps of a change.
func TestAPausedBrokerConfirmsNoOutdatedRoute(t *testing.T) {
	for _, change := range []string{"bind", "unbind", "replace", "unrelated"} {
		for _, asks := range []string{"confirms", "commits", "numbers"} {
			t.Run(change+"/"+asks, func(t *testing.T) {
				playLate(t, 1, func(r *run) error {
					for after, isOver := -time.Millisecond, false; !isOver; after += time.Millisecond {
						var err error
						if isOver, err = (skip{change, asks, after}).play(r); err != nil {
							return fmt.Errorf("with a pause %v after the change began: %w", after, err)
						}
						isOver = isOver || asks != "numbers" || testing.Short()
					}
					return nil
				})
			})
		}
	}
}

// play reports whether the change was over before the pause.
func (s skip) play(r *run) (isOver bool, err error) {
	var channels []*amqp091.Channel
	client := lateBind{older: "durable", trouble: "paused", asks: s.asks}
	for _, h := range []*host{r.hosts[0], r.hosts[2]} {
		socket, err := r.DialAt(h.Broker, stage.AMQP)
		if err != nil {
			return false, err
		}
		defer socket.Close()
		channel, err := client.openPublisher(socket)
		if err != nil {
			return false, err
		}
		channels = append(channels, channel)
	}
	admin, publisher := channels[0], channels[1]
	if err := s.prepare(r, admin, publisher); err != nil {
		return false, err
	}

	changed := make(chan error, 1)
	go func() {
		r.wait(time.Millisecond)
		changed <- s.makeChange(admin)
	}()
	r.wait(time.Millisecond + s.after)
	isOver = len(changed) > 0
	mend := client.begin(r, r.hosts[2])
	err = <-changed
	isConfirmed := s.publish(publisher, 100)
	mend()
	if err != nil {
		return false, err
	}
	return isOver, s.judge(admin, publisher, isConfirmed())
}

// prepare leaves the publisher's broker admitted, and the queues "older" and "changed" empty.
func (s skip) prepare(r *run, admin, publisher *amqp091.Channel) error {
	err := errors.Join(r.await("all brokers to be back", r.checkHealth), renewChanged(admin))
	if s.change != "bind" {
		err = errors.Join(err, admin.QueueBind("changed", "", "amq.fanout", false, nil))
	}
	for sequence := range int64(2) {
		if !s.publish(publisher, 1+sequence)() {
			return errors.New("a healthy broker has not confirmed a message")
		}
		r.wait(500 * time.Millisecond)
	}
	for _, name := range []string{"older", "changed"} {
		_, purging := admin.QueuePurge(name, false)
		err = errors.Join(err, purging)
	}
	return err
}

func renewChanged(admin *amqp091.Channel) error {
	_, deleting := admin.QueueDelete("changed", false, false, false)
	_, declaring := admin.QueueDeclare("changed", true, false, false, false, nil)
	return errors.Join(deleting, declaring)
}

func (s skip) makeChange(admin *amqp091.Channel) error {
	switch s.change {
	case "bind":
		return admin.QueueBind("changed", "", "amq.fanout", false, nil)
	case "unbind":
		return admin.QueueUnbind("changed", "", "amq.fanout", nil)
	case "replace":
		return errors.Join(renewChanged(admin), admin.QueueBind("changed", "", "amq.fanout", false, nil))
	default:
		return admin.QueueBind("changed", "another key", "amq.fanout", false, nil)
	}
}

func (s skip) publish(channel *amqp091.Channel, sequence int64) (isConfirmed func() bool) {
	var m amqp091.Publishing
	if s.asks == "numbers" {
		m.Headers = amqp091.Table{"x-producer": s.after.String(), "x-producer-sequence": sequence}
	}
	confirm, err := channel.PublishWithDeferredConfirm("amq.fanout", "", false, false, m)
	if s.asks == "commits" {
		return func() bool { return err == nil && channel.TxCommit() == nil }
	}
	return func() bool { return err == nil && confirm.Wait() }
}

// judge demands the message once in each queue of its route. An idempotent producer repeats a failed publish first.
func (s skip) judge(admin, publisher *amqp091.Channel, isConfirmed bool) error {
	want := map[string]int{"older": 1, "changed": 1}
	switch {
	case isConfirmed && s.change == "unbind":
		want["changed"] = 0
	case isConfirmed:
	case s.change == "unrelated":
		return errors.New("the publish has failed, although its route is the same")
	case s.asks != "numbers":
		return nil
	case !s.publish(publisher, 100)():
		return errors.New("the retry has failed too")
	}
	for name, messages := range want {
		q, err := admin.QueueDeclarePassive(name, true, false, false, false, nil)
		if err != nil {
			return err
		}
		if q.Messages != messages {
			return fmt.Errorf("BROKEN PROMISE: the queue %s has %d messages after the confirm, want %d", name, q.Messages, messages)
		}
	}
	return nil
}
