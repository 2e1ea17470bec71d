package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

const keptMessages = 20

// consumeBacklog declares a queue with confirmed messages, and starts the consumer "worker", which holds the first one.
func (r *run) consumeBacklog(at *host, queue string, autoDelete bool) (*stage.Socket, *amqp091.Channel, error) {
	socket, err := r.DialAt(at.Broker, stage.AMQP)
	if err != nil {
		return nil, nil, err
	}
	_, ch, err := openPatient(socket.Conn)
	if err != nil {
		return nil, nil, err
	}
	_, err = ch.QueueDeclare(queue, true, autoDelete, false, false, nil)
	err = errors.Join(err, ch.Tx(), ch.Qos(1, 0, false))
	for range keptMessages {
		err = errors.Join(err, ch.Publish("", queue, false, false, amqp091.Publishing{}))
	}
	err = errors.Join(err, ch.TxCommit())
	deliveries, consumeError := ch.Consume(queue, "worker", false, false, false, false, nil)
	<-deliveries
	return socket, ch, errors.Join(err, consumeError)
}

// expectBacklog demands that a queue still has the messages of consumeBacklog, once its consumer has ended.
func (r *run) expectBacklog(at *host, queue string) error {
	r.wait(5 * time.Second)
	_, ch, err := r.openAt(at)
	if err != nil {
		return err
	}
	q, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if err != nil || q.Messages != keptMessages {
		return fmt.Errorf("the queue has %d messages (error: %v), want all %d confirmed ones", q.Messages, err, keptMessages)
	}
	return nil
}

// moveAway puts 50 ms between a broker and the others, so that it takes each step of a move late.
func (r *run) moveAway(distant *host) {
	for _, h := range r.hosts {
		if h != distant {
			r.World.SetDistance(h.Host, distant.Host, 50*time.Millisecond)
			r.World.SetDistance(distant.Host, h.Host, 50*time.Millisecond)
		}
	}
}

func deleteIfUnused(connection *amqp091.Connection, queue string) (isDeleted bool, err error) {
	ch, err := connection.Channel()
	if err != nil {
		return false, err
	}
	_, err = ch.QueueDelete(queue, true, false, false)
	if refusal, ok := errors.AsType[*amqp091.Error](err); ok && refusal.Code == amqp091.PreconditionFailed {
		return false, nil
	}
	return err == nil, err
}

// Regression: neither group counted the consumer while it followed its queue.
func TestIfUnusedSparesAMovingQueueWithAConsumer(t *testing.T) {
	for consumer := range 3 { // One of them leads no group, so that only the consumer is late.
		t.Run(fmt.Sprint("consumer at broker ", consumer+1), func(t *testing.T) {
			playLate(t, 2, func(r *run) error { return r.deleteThroughoutMove(r.hosts[consumer], r.hosts[(consumer+1)%3]) })
		})
	}
}

func (r *run) deleteThroughoutMove(consumer, other *host) error {
	_, worker, err := r.consumeBacklog(consumer, "work", false)
	deleter, _, deleterError := r.openAt(other)
	if err = errors.Join(err, deleterError); err != nil {
		return err
	}
	r.moveAway(consumer)
	moved := make(chan error, 1)
	go func() { moved <- r.moveToOtherGroup("work") }()
	for began := time.Now(); time.Since(began) < 2*time.Second; r.wait(5 * time.Millisecond) {
		if isDeleted, err := deleteIfUnused(deleter, "work"); isDeleted || err != nil {
			return errors.Join(fmt.Errorf("if-unused has deleted a queue with a consumer: %t, want 406", isDeleted), err, <-moved)
		}
	}
	if err := errors.Join(<-moved, worker.Close()); err != nil {
		return err
	}
	if err := r.expectBacklog(consumer, "work"); err != nil {
		return err
	}
	isDeleted, err := deleteIfUnused(deleter, "work")
	if err == nil && !isDeleted {
		err = errors.New("if-unused is refused after the consumer's end, want the deletion")
	}
	return err
}

func TestAnUnusedQueueIsDeletedAtEachMomentOfItsMove(t *testing.T) {
	playLate(t, 2, func(r *run) error {
		r.moveAway(r.hosts[2])
		for after := time.Duration(0); after < 900*time.Millisecond; after += 100 * time.Millisecond {
			for _, at := range r.hosts[1:] {
				if err := r.deleteUnusedDuringMove(at, after); err != nil {
					return fmt.Errorf("at %s, %v after the move's start: %w", at.Name, after, err)
				}
			}
		}
		return nil
	})
}

func (r *run) deleteUnusedDuringMove(at *host, after time.Duration) error {
	_, ch, err := r.openAt(at)
	if err = errors.Join(err, r.Declare("idle", nil)); err != nil {
		return err
	}
	moved := make(chan error, 1)
	go func() { moved <- r.moveToOtherGroup("idle") }()
	r.wait(after)
	_, err = ch.QueueDelete("idle", true, true, false)
	<-moved // The move fails if the deletion comes first.
	if err != nil {
		return err
	}
	return expectNoQueue(ch, "idle")
}

func expectNoQueue(ch *amqp091.Channel, queue string) error {
	_, err := ch.QueueDeclarePassive(queue, true, false, false, false, nil)
	if refusal, ok := errors.AsType[*amqp091.Error](err); !ok || refusal.Code != amqp091.NotFound {
		return fmt.Errorf("a passive declare got %v, want 404", err)
	}
	return nil
}

// Regression: the new group's timer ran out before the consumer had followed the queue.
func TestAMovingQueueDoesNotExpireUnderItsConsumer(t *testing.T) {
	playLate(t, 2, func(r *run) error {
		_, worker, err := r.consumeBacklog(r.hosts[2], "work", false)
		if err != nil {
			return err
		}
		policy := stage.Object{"pattern": "^work$", "definition": stage.Object{"expires": 20}}
		err = r.APIAt(r.hosts[0].Broker, http.MethodPut, "policies/%2F/brief", policy, nil)
		r.moveAway(r.hosts[2])
		err = errors.Join(err, r.moveToOtherGroup("work"))
		r.wait(5 * time.Second)
		q, countError := worker.QueueDeclarePassive("work", true, false, false, false, nil)
		const ready = keptMessages - 1 // The consumer holds one.
		if err = errors.Join(err, countError); err != nil || q.Messages != ready {
			return fmt.Errorf("the moved queue has %d ready messages (error: %v), want %d", q.Messages, err, ready)
		}
		_, other, err := r.openAt(r.hosts[0])
		if err = errors.Join(err, worker.Close()); err != nil {
			return err
		}
		r.wait(70 * time.Second)
		return expectNoQueue(other, "work")
	})
}

// Regression: only a consumer that the leader had given up got the time to turn out lost.
func TestAnAutoDeleteQueueWaitsIfItsClientGivesUpOnAReturnedBroker(t *testing.T) {
	patient := func(c *broker.Config) { c.UnackedGrace = time.Minute }
	for name, absence := range absences {
		t.Run(name+" mirror", func(t *testing.T) {
			playApart(t, patient, func(r *run, mirror, leader *host) error { return r.giveUpAfter(absence, mirror, leader) })
		})
		t.Run(name+" leader", func(t *testing.T) {
			playApart(t, patient, func(r *run, mirror, leader *host) error { return r.giveUpAfter(absence, leader, mirror) })
		})
	}
}

func (r *run) giveUpAfter(absence func(*run, *host) func(), victim, other *host) error {
	socket, _, err := r.consumeBacklog(victim, "work", true)
	if err != nil {
		return err
	}
	end := absence(r, victim)
	r.wait(8 * time.Second)
	end()
	r.wait(3 * time.Second)
	return errors.Join(socket.Close(), r.expectBacklog(other, "work"))
}
