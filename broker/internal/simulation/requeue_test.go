package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// A consumer requeues one message again and again, so each fault meets requeues that the log lacks.
func TestALoopOfRequeuesNeverDoublesItsMessage(t *testing.T) {
	const queue, syncTime = "classic", 20 * time.Millisecond
	for name, fault := range map[string]func(r *run, leader, consumer *host){
		"the leader is killed":   func(_ *run, leader, _ *host) { leader.kill() },
		"the leader loses power": func(_ *run, leader, _ *host) { leader.losePower() },
		"the lanes break":        func(r *run, leader, consumer *host) { r.bus.Break(leader.Host, consumer.Host) },
	} {
		scene := func(r *run) error {
			r.World.EndStalls()
			leader, err := r.leaderOfQueue(queue)
			if err != nil {
				return err
			}
			consumer := r.hostsBut(leader)[0]
			loop, err := r.beginRequeueLoop(consumer, queue)
			if err != nil {
				return err
			}
			for _, h := range r.hosts {
				h.slowness.Store(int64(syncTime))
			}
			const rounds = 40
			began := r.World.Now()
			if err := loop.requeue(rounds); err != nil {
				return err
			}
			if took := r.World.Now() - began; took > rounds*syncTime/2 {
				return fmt.Errorf("%d requeues took %v, want them not to wait for syncs of %v", rounds, took, syncTime)
			}
			fault(r, leader, consumer)
			return errors.Join(loop.expectNothing(), loop.requeue(rounds), loop.expectNothing())
		}
		t.Run(name, func(t *testing.T) { playLate(t, 1, scene) })
	}
}

func (r *run) leaderOfQueue(name string) (*host, error) {
	var queue struct{ Leader string }
	if err := r.API(http.MethodGet, "queues/%2F/"+name, nil, &queue); err != nil {
		return nil, err
	}
	return r.hostNamed(queue.Leader), nil
}

// requeueLoop is a consumer without a prefetch limit that holds its queue's only message.
type requeueLoop struct {
	deliveries <-chan amqp091.Delivery
	held       amqp091.Delivery
}

func (r *run) beginRequeueLoop(at *host, queue string) (*requeueLoop, error) {
	channel, err := r.openChannelAt(at)
	if err != nil {
		return nil, err
	}
	deliveries, err := channel.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	if err := channel.Publish("", queue, false, false, amqp091.Publishing{Body: []byte("work")}); err != nil {
		return nil, err
	}
	return &requeueLoop{deliveries, <-deliveries}, nil
}

func (l *requeueLoop) requeue(times int) error {
	for range times {
		if err := l.held.Reject(true); err != nil {
			return err
		}
		if l.held = <-l.deliveries; !l.held.Redelivered {
			return errors.New("the requeued message has not come again with the redelivered flag")
		}
	}
	return nil
}

func (l *requeueLoop) expectNothing() error {
	select {
	case <-l.deliveries:
		return errors.New("BROKEN PROMISE: the consumer has ended, or has got the message that it holds")
	case <-time.After(3 * time.Second):
		return nil
	}
}
