package simulation

import (
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// docs/operating/losses.md promises that an ack waits at most 50 ms for its fsync to begin.
func TestAnAckThatNobodyAwaitsIsSoonStored(t *testing.T) {
	const promised, commit = 50 * time.Millisecond, 15 * time.Millisecond // The world delays some messages by 5 ms.
	for at := range 3 {
		p := plan{founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: 300 * time.Microsecond}
		playScene(t, 1, p, func(r *run) {
			r.playPhases(r.prepare, func() error {
				r.World.EndStalls()
				if err := r.ackOneMessage(r.hosts[at]); err != nil {
					return err
				}
				r.wait(promised + commit)
				for _, h := range r.hosts {
					h.losePower()
				}
				if err := r.await("the brokers to return", r.checkHealth); err != nil {
					return err
				}
				return r.expectMessages("classic", 0)
			})
		})
	}
}

func (r *run) ackOneMessage(at *host) error {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return err
	}
	deliveries, err := channel.Consume("classic", "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	if err := channel.Publish("", "classic", false, false, amqp091.Publishing{}); err != nil {
		return err
	}
	d := <-deliveries
	r.wait(time.Second) // No other entry takes the ack along.
	return d.Ack(false)
}
