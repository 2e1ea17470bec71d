package simulation

import (
	"errors"
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
)

// Regression: raft's heartbeats waited behind such a message, and its write counted as a hung disk. So each leader
// lost its group before the commit.
func TestALargeMessageCausesNoElection(t *testing.T) {
	p := plan{
		founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond,
		configure: func(c *broker.Config) { c.MaxMessageSize, c.Machine.Scale = 32<<20, broker.Scale{} },
	}
	playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, r.passLargeMessage) })
}

// passLargeMessage publishes at a mirror's broker. Each transfer takes 2.5 s, and each write half a second.
func (r *run) passLargeMessage() error {
	const size, bandwidth, diskRate = 20 << 20, 8 << 20, 40 << 20
	r.World.EndStalls()
	r.wait(5 * time.Second) // The preferred leaders take over.
	leader, err := r.leaderOfQueue("classic")
	if err != nil {
		return err
	}
	before, err := r.status(leader)
	if err != nil {
		return err
	}
	r.World.SetBandwidth(bandwidth)
	for _, h := range r.hosts {
		disk, _ := h.now()
		disk.SetRate(diskRate)
	}
	sentBefore := r.bus.Traffic().Bytes
	if err := r.publishOfSize(r.hostsBut(leader)[0], size); err != nil {
		return err
	}
	r.wait(3 * time.Second)

	after, err := r.status(leader)
	if err != nil {
		return err
	}
	for i, g := range after.Groups {
		if was := before.Groups[i].Term; g.Term != was {
			err = errors.Join(err, fmt.Errorf("group %d has gone from term %d to %d, want no election", g.ID, was, g.Term))
		}
	}
	if copies := float64(r.bus.Traffic().Bytes-sentBefore) / size; copies > 3.5 {
		err = errors.Join(err, fmt.Errorf("the body has crossed the network %.1f times, want 3", copies))
	}
	return err
}

func (r *run) publishOfSize(at *host, size int) error {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return err
	}
	if err := channel.Confirm(false); err != nil {
		return err
	}
	confirm, err := channel.PublishWithDeferredConfirm("", "classic", false, false, amqp091.Publishing{Body: make([]byte, size)})
	if err == nil && !confirm.Wait() {
		err = errors.New("the large message is nacked")
	}
	return err
}
