package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// leadTopology hands the topology to a broker.
func (r *run) leadTopology(h *host) error {
	return r.await(h.Name+" to lead the topology", func() error {
		return r.APIAt(h.Broker, http.MethodPost, "cluster/transfer", stage.Object{"group": 0, "to": h.Name}, nil)
	})
}

// Regression: b3 still counted all in-memory queues of b2 as deleted, and confirmed the messages for a new one.
func TestANewQueueOfAReturnedBrokerGetsItsConfirmedMessages(t *testing.T) {
	playLate(t, 1, func(r *run) error {
		returned, unaware := r.hosts[1], r.hosts[2] // b1 takes the queue group over from b2.
		_, publisher, err := r.openAt(unaware)
		if err = cmp.Or(err, r.leadTopology(r.hosts[0])); err != nil {
			return err
		}
		returned.stayDown(15 * time.Second)
		returned.kill()
		r.World.Cut(unaware.Host, returned.Host) // They meet only once b1 relays.
		r.wait(14 * time.Second)
		for !returned.serves() {
			r.wait(10 * time.Millisecond)
		}
		_, owner, err := r.openAt(returned)
		if err != nil {
			return err
		}
		_, err = owner.QueueDeclare("new", false, false, false, false, nil)
		err = errors.Join(err, publisher.Confirm(false))
		confirm, publishError := publisher.PublishWithDeferredConfirm("", "new", false, false, amqp091.Publishing{})
		if err = errors.Join(err, publishError); err != nil {
			return err
		}
		isConfirmed := confirm.Wait()
		if _, isThere, err := owner.Get("new", true); !isConfirmed || !isThere {
			return fmt.Errorf("the message is confirmed: %t, and in its queue: %t (error: %v); want both", isConfirmed, isThere, err)
		}
		return nil
	})
}

// Regression: only b4 could win, and it needed the vote of b1, which had never heard of it. Three of four brokers stayed unready.
func TestABrokerThatHasMissedAJoinHelpsToElectTheNewMember(t *testing.T) {
	p := plan{founders: 3, joiners: 1, groups: 1, publishTimeout: 2 * time.Second, syncTime: time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		unaware, other, lost, joined := r.hosts[0], r.hosts[1], r.hosts[2], r.hosts[3]
		majority := []*host{unaware, other, joined}
		reconnect := func(h *host) {
			for _, later := range majority[slices.Index(majority, h)+1:] {
				r.World.Heal(h.Host, later.Host)
			}
		}
		change := func(at *host) error {
			return r.APIAt(at.Broker, http.MethodPut, "vhosts/"+at.Name, stage.Object{}, nil)
		}
		getAhead := func() error {
			r.World.Cut(joined.Host, other.Host)
			r.World.Cut(lost.Host, other.Host)
			r.World.Cut(lost.Host, joined.Host)
			if change(joined) == nil {
				return errors.New("a partitioned leader has committed a change")
			}
			return nil
		}
		r.playPhases(
			do((*host).switchOn, unaware, other, lost), r.awaitHealth,
			do(r.hide, unaware), do((*host).switchOn, joined), r.awaitServing(joined),
			func() error { return r.leadTopology(joined) }, getAhead, do(reconnect, majority...),
			func() error { return r.await("a leader", func() error { return change(unaware) }) },
		)
	})
}
