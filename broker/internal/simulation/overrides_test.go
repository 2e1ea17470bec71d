package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const heldPath = "queues/%2F/held"

// heldArguments would drop most of the queue's messages, and soon the queue itself.
var heldArguments = amqp091.Table{"x-max-length": int32(1), "x-expires": int32(5000)}

func TestOverridesAndAPauseOutlastAFailoverAMoveARestartAndAPromotion(t *testing.T) {
	playScene(t, 0, sitesPlan(1), func(r *run) {
		s := newSites(r, 1, 0)
		check := func() error { return r.expectHeld(s.active[0], 3) }
		checkPromoted := func() error { return r.expectHeld(s.active[0], 6) } // The inherited messages don't count towards the limit.
		r.playPhases(r.prepare, s.startStandbys, r.holdQueue, check, s.killHeldLeader, check, s.moveHeld, check, s.restartSite, check,
			s.awaitStandbys, s.promoteStandby, checkPromoted, func() error { return r.resumeHeld(s.active[0]) })
	})
}

func (r *run) holdQueue() error {
	at := r.hosts[0].Broker
	return errors.Join(
		r.Declare("held", stage.Object(heldArguments)),
		r.APIAt(at, http.MethodPatch, heldPath+"/overrides", stage.Object{"max-length": 3}, nil),
		r.APIAt(at, http.MethodPut, heldPath+"/pause", nil, nil))
}

func (r *run) heldAt(h *host) (q apitypes.Queue, err error) {
	err = r.APIAt(h.Broker, http.MethodGet, heldPath, nil, &q)
	return q, err
}

// expectHeld demands that the unused queue stays, takes its old declaration, keeps that many messages, and delivers none.
func (r *run) expectHeld(at *host, want int) error {
	r.wait(10 * time.Second)
	conn, ch, err := r.openAt(at)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	deliveries, err := ch.Consume("held", "", true, false, false, false, nil)
	for range 5 {
		err = errors.Join(err, ch.Publish("", "held", false, false, amqp091.Publishing{}))
	}
	r.wait(time.Second)
	q, declareError := ch.QueueDeclare("held", true, false, false, false, heldArguments)
	_, got, getError := ch.Get("held", true)
	if err = errors.Join(err, declareError, getError); err != nil {
		return err
	}
	select {
	case <-deliveries:
		got = true
	default:
	}
	if got || q.Messages != want || q.Consumers != 1 {
		return fmt.Errorf("the queue has %+v (delivered: %v), want %d messages, a consumer and no delivery", q, got, want)
	}
	return nil
}

func (s *sites) killHeldLeader() error {
	q, err := s.heldAt(s.active[0])
	if err != nil {
		return err
	}
	s.hostNamed(q.Node).stayDown(10 * time.Second)
	s.hostNamed(q.Node).kill()
	return s.awaitServingSite()
}

func (s *sites) awaitServingSite() (err error) {
	for _, h := range s.active {
		err = errors.Join(err, s.awaitServing(h)())
	}
	return err
}

func (s *sites) moveHeld() error {
	before, err := s.heldAt(s.active[0])
	if err != nil {
		return err
	}
	to := 1 + int(before.Group)%s.plan.groups
	return s.await("the move", func() error {
		if q, err := s.heldAt(s.active[0]); err != nil || int(q.Group) == to {
			return err
		}
		s.send(s.active[0], "move", stage.Object{"vhost": "/", "queue": "held", "group": to})
		return errors.New("the queue is in its former group")
	})
}

func (s *sites) restartSite() error {
	for _, h := range s.active {
		h.losePower()
	}
	return s.awaitServingSite()
}

func (s *sites) promoteStandby() error {
	for _, h := range s.active {
		h.burn()
	}
	s.active = s.standby
	err := s.await("the promotion", func() error {
		return s.APIAt(s.active[0].Broker, http.MethodPost, "cluster/promote", stage.Object{}, nil)
	})
	return errors.Join(err, s.awaitServingSite())
}

// resumeHeld demands that a consumer which has waited through the pause gets the messages.
func (r *run) resumeHeld(at *host) error {
	conn, ch, err := r.openAt(at)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	deliveries, err := ch.Consume("held", "", true, false, false, false, nil)
	if err = errors.Join(err, r.APIAt(at.Broker, http.MethodDelete, heldPath+"/pause", nil, nil)); err != nil {
		return err
	}
	for i := range 6 {
		select {
		case <-deliveries:
		case <-time.After(time.Minute):
			return fmt.Errorf("the resumed queue has delivered %d messages, want 6", i)
		}
	}
	return nil
}
