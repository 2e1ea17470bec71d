package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// closingAck acks a message, and closes in order. The consumer's broker loses its power right after its answer.
type closingAck struct {
	closes  string // "channel" or "connection"
	trouble string // "slow" for a standalone broker's disk; "cut" for a second, or "long cut", in a cluster
}

// Regression: a broker answered the close before its fsync, or without a leader, so the message came again.
func TestAnAckBeforeAnOrderlyCloseIsStored(t *testing.T) {
	for _, closes := range []string{"channel", "connection"} {
		for trouble, founders := range map[string]int{"slow": 1, "cut": 3, "long cut": 3} {
			c := closingAck{closes, trouble}
			t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
				p := plan{founders: founders, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
				playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, func() error { return c.play(r) }) })
			})
		}
	}
}

func (c closingAck) play(r *run) error {
	h := r.hosts[len(r.hosts)-1]
	message := stage.Object{"routing_key": "classic", "properties": stage.Object{}, "payload": "work", "payload_encoding": "string"}
	if err := r.APIAt(h.Broker, http.MethodPost, "exchanges/%2F/amq.default/publish", message, nil); err != nil {
		return err
	}
	socket, err := r.DialAt(h.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	ackAndClose, err := c.take(r, socket)
	if err != nil {
		return err
	}

	r.wait(time.Second) // No earlier entry waits for the disk.
	mend := c.begin(r, h)
	asked := r.World.Now()
	refusal := ackAndClose()
	took := r.World.Now() - asked
	syncTime := time.Duration(h.slowness.Load())
	h.losePower()
	mend()
	if took < syncTime { // A power failure may spare a write that is not synced.
		return fmt.Errorf("the close is answered after %v, before its fsync of %v", took, syncTime)
	}
	if c.trouble == "long cut" {
		var e *amqp091.Error
		if !errors.As(refusal, &e) || e.Code != amqp091.ConnectionForced {
			return fmt.Errorf("the close has the result %v, want the error 320", refusal)
		}
		return nil
	}
	if err := errors.Join(refusal, r.await("the broker to return", r.checkHealth)); err != nil {
		return err
	}
	return r.expectMessages("classic", 0)
}

// take gets the message. The result returns the error with which the broker has refused the close, or nil.
func (c closingAck) take(r *run, socket *stage.Socket) (ackAndClose func() error, err error) {
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return nil, err
	}
	channel, err := connection.Channel()
	if err != nil {
		return nil, err
	}
	d, _, err := channel.Get("classic", false)
	return func() error {
		var err error
		if c.trouble == "slow" { // An ack is applied before its fsync only if the entry before it was.
			err = channel.Publish("", "dead", false, false, amqp091.Publishing{})
		}
		err = errors.Join(err, d.Ack(false))
		r.wait(100 * time.Millisecond) // A standalone broker applies the ack meanwhile.
		if c.closes == "channel" {
			return errors.Join(err, channel.Close())
		}
		return errors.Join(err, connection.Close())
	}, err
}

func (c closingAck) begin(r *run, h *host) (mend func()) {
	if c.trouble == "slow" {
		return lateBind{trouble: "slow"}.begin(r, h)
	}
	heal := lateBind{trouble: "cut"}.begin(r, h)
	r.wait(2 * time.Second) // The broker notices that it has no leader.
	if c.trouble == "long cut" {
		return heal
	}
	r.background.Go(func() {
		r.wait(time.Second)
		heal()
	})
	return func() {}
}
