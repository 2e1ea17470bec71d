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

// Regression: the group deleted the queue before its leader's topology had it. The queue stayed listed for minutes.
func TestAQueueThatExpiresDuringItsDeclareLeavesTheTopology(t *testing.T) {
	for paused := range 3 { // One of them leads the topology, so the declare waits for an election.
		playLate(t, 3, func(r *run) error { return r.declareBriefQueue(r.hosts[paused], r.hosts[(paused+1)%3]) })
	}
}

func (r *run) declareBriefQueue(paused, at *host) error {
	_, l := paused.now()
	r.Fault("%s is paused", paused.Name)
	l.process.Pause()
	declared := stage.Object{"durable": true, "arguments": stage.Object{"x-expires": 1, "x-queue-leader-locator": "client-local"}}
	err := r.APIAt(at.Broker, http.MethodPut, "queues/%2F/brief", declared, nil)
	l.process.Resume()
	r.wait(10 * time.Second)
	var queues []struct{ Name string }
	err = errors.Join(err, r.APIAt(at.Broker, http.MethodGet, "queues/%2F", nil, &queues))
	for _, q := range queues {
		if q.Name == "brief" {
			return errors.New("the expired queue is still listed")
		}
	}
	return err
}

// Regression: the queue counted as unused, and ended with its confirmed messages under a connected consumer.
func TestAQueueWithExpiryWaitsForAnAbsentBroker(t *testing.T) {
	playAbsences(t, func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare("brief", true, false, false, false, amqp091.Table{"x-expires": int32(1000)})
		return err
	})
}

// Regression: the queue ended with its broker's session, or when a later consumer left.
func TestAnAutoDeleteQueueInMemoryWaitsForAnAbsentBroker(t *testing.T) {
	playAbsences(t, func(ch *amqp091.Channel) error {
		_, err := ch.QueueDeclare("brief", false, true, false, false, nil)
		return err
	})
}

func playAbsences(t *testing.T, declare func(*amqp091.Channel) error) {
	for name, absence := range absences {
		t.Run(name+" mirror", func(t *testing.T) {
			playApart(t, outlasting(name), func(r *run, mirror, leader *host) error { return r.expireDuring(absence, mirror, leader, declare) })
		})
		t.Run(name+" leader", func(t *testing.T) {
			playApart(t, outlasting(name), func(r *run, mirror, leader *host) error { return r.expireDuring(absence, leader, mirror, declare) })
		})
	}
}

// expireDuring demands that a consumer's queue outlasts 20 s of its broker's absence, but not two minutes.
// Meanwhile another consumer comes and goes.
func (r *run) expireDuring(absence func(*run, *host) func(), victim, other *host, declare func(*amqp091.Channel) error) error {
	_, consumer, err := r.openAt(victim)
	_, publisher, publisherError := r.openAt(other)
	if err = errors.Join(err, publisherError); err != nil {
		return err
	}
	err = declare(publisher)
	deliveries, consumeError := consumer.Consume("brief", "", false, false, false, false, nil)
	end := absence(r, victim)
	r.wait(20 * time.Second)
	_, visitError := publisher.Consume("brief", "visitor", false, false, false, false, nil)
	err = errors.Join(err, visitError, publisher.Cancel("visitor", false))
	err = errors.Join(err, consumeError, publisher.Publish("", "brief", false, false, amqp091.Publishing{Body: []byte("kept")}))
	end()
	if err != nil {
		return err
	}
	if d := <-deliveries; string(d.Body) != "kept" {
		return errors.New("the queue has expired under its consumer, want a delivery")
	}

	r.wait(30 * time.Second)
	end = absence(r, victim)
	defer end()
	r.wait(2 * time.Minute)
	_, err = publisher.QueueDeclarePassive("brief", true, false, false, false, nil)
	if refusal, ok := errors.AsType[*amqp091.Error](err); !ok || refusal.Code != amqp091.NotFound {
		return fmt.Errorf("after an absence of two minutes, a passive declare got %v, want 404", err)
	}
	return nil
}
