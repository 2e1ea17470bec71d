package simulation

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
)

// longestFloodPause is the time that a flooding publisher may wait for a confirm. It covers an election, and the
// resending of a full window.
const longestFloodPause = 3 * time.Second

// flood is a publisher that always has a full window of unconfirmed messages.
type flood struct {
	window, size int
	exchange     string
}

// The leader is killed, starts again, catches up and takes its group back. -sim.seeds plays more seeds.
func TestAFloodOutlastsTheRestartOfItsLeader(t *testing.T) {
	skipInPart(t)
	floods := []flood{{200, 100, ""}, {100, 2 << 10, "amq.direct"}, {16, 128 << 10, ""}}
	for seed := *firstSeed; seed < *firstSeed+max(*seeds, 1); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			p := plan{founders: 3, groups: 1, publishTimeout: time.Minute, syncTime: 30 * time.Millisecond, distance: 60 * time.Millisecond}
			p.configure = func(c *broker.Config) { c.Machine.Scale = broker.Scale{} }
			playScene(t, seed, p, func(r *run) {
				r.World.EndStalls()
				r.playPhases(r.prepare, r.preferFirstBroker, func() error { return floods[seed%3].outlastRestart(r) })
			})
		})
	}
}

func (f flood) outlastRestart(r *run) error {
	leader, at := r.hosts[0], r.hosts[1+r.IntN(2)]
	_, channel, err := r.openAt(at)
	if err = errors.Join(err, r.Declare("flooded", nil)); err != nil {
		return err
	}
	err = errors.Join(channel.QueueBind("flooded", "flooded", "amq.direct", false, nil), channel.Confirm(false))
	if err = errors.Join(err, r.ackAll(r.hosts[2], "flooded", 2*f.window)); err != nil {
		return err
	}
	var ending, ended atomic.Bool
	r.background.Go(func() {
		defer ended.Store(true)
		if err := f.publish(r, channel, &ending); err != nil {
			r.Failf("the flood at %s: %v", at.Name, err)
		}
	})
	r.Rest(300*time.Millisecond, time.Second)
	r.Fault("b1 is killed")
	leader.stayDown(r.Between(0, 2*time.Second))
	leader.kill()
	r.wait(time.Second)
	err = r.await("b1 to lead again", func() error { return errors.Join(r.checkHealth(), r.checkLeads(leader, 2)) })
	r.wait(time.Second)
	ending.Store(true)
	return errors.Join(err, r.within(longestFloodPause, "the last confirms", func() error {
		if !ended.Load() {
			return errors.New("the publisher still waits")
		}
		return nil
	}))
}

func (f flood) publish(r *run, channel *amqp091.Channel, ending *atomic.Bool) error {
	message := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, f.size)}
	var unconfirmed []*amqp091.DeferredConfirmation
	for last := r.World.Now(); ; last = r.World.Now() {
		for len(unconfirmed) < f.window && !ending.Load() {
			confirm, err := channel.PublishWithDeferredConfirm(f.exchange, "flooded", false, false, message)
			if err != nil {
				return err
			}
			unconfirmed = append(unconfirmed, confirm)
		}
		if len(unconfirmed) == 0 {
			return nil
		}
		isStored := unconfirmed[0].Wait()
		if pause := r.World.Now() - last; !isStored || pause > longestFloodPause {
			return fmt.Errorf("the answer after %v is a confirm: %v, want one within %v", pause, isStored, longestFloodPause)
		}
		unconfirmed = unconfirmed[1:]
	}
}
