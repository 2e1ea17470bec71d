package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// A distant broker learns late of a move, so its basic.get may reach the queue's former group.
func TestAGetFollowsItsMovingQueue(t *testing.T) {
	for after := time.Duration(0); after < 900*time.Millisecond; after += 60 * time.Millisecond {
		t.Run(after.String(), func(t *testing.T) {
			playLate(t, 2, func(r *run) error { return r.getDuringMove("classic", after) })
		})
	}
}

func (r *run) getDuringMove(queue string, after time.Duration) error {
	distant := r.hosts[2]
	message := stage.Object{"routing_key": queue, "properties": stage.Object{}, "payload": "work", "payload_encoding": "string"}
	if err := r.APIAt(distant.Broker, http.MethodPost, "exchanges/%2F/amq.default/publish", message, nil); err != nil {
		return err
	}
	socket, err := r.DialAt(distant.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := openChannel(socket)
	if err != nil {
		return err
	}
	for _, h := range r.hosts[:2] {
		r.World.SetDistance(h.Host, distant.Host, 50*time.Millisecond)
		r.World.SetDistance(distant.Host, h.Host, 50*time.Millisecond)
	}
	moved := make(chan error, 1)
	go func() { moved <- r.moveToOtherGroup(queue) }()
	r.wait(after)
	_, foundDuring, err := channel.Get(queue, true)
	if err := errors.Join(err, <-moved); err != nil {
		return err
	}
	r.wait(time.Second)
	_, foundAfter, err := channel.Get(queue, true)
	if err == nil && (!foundDuring || foundAfter) {
		return fmt.Errorf("the message came during the move: %t, and after it: %t; want it only during the move", foundDuring, foundAfter)
	}
	return err
}
