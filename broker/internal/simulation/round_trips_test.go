package simulation

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/trips"
)

// mostTrips holds the round trips between brokers that each step may take, at its queue's leader and elsewhere.
var mostTrips = map[string][2]float64{
	"confirm by name":                   {1, 1},
	"confirm through an exchange":       {1, 1},
	"confirm of an idempotent producer": {1, 1},
	"from a publish to its consumer":    {1, 2},
	"confirm to an own exclusive queue": {0, 0},
	"redeclare a quorum queue":          {1, 1},
	"declare a quorum queue passively":  {1, 1},
	"get from an empty quorum queue":    {1, 1},
	"redeclare a binding":               {1, 1},
	"declare an exclusive queue":        {1, 2}, // at the topology's leader, and elsewhere
	"by name, in bulk":                  {1, 1}, // for each trips.Window
	"through an exchange, in bulk":      {1, 1},
}

// ownDelays covers the fsyncs and the world's turns, in round trips. One more message on the way would add 0.5.
const ownDelays = 0.35

func TestNoStepTakesMoreRoundTrips(t *testing.T) {
	p := plan{founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond, distance: 60 * time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		r.playPhases(r.prepare, func() (err error) {
			for _, h := range r.hosts {
				err = errors.Join(err, r.countTrips(h))
			}
			return err
		})
	})
}

func (r *run) countTrips(at *host) (failures error) {
	socket, err := r.DialAt(at.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return err
	}
	var queue struct{ Leader string }
	if err := errors.Join(trips.Prepare(connection), r.APIAt(at.Broker, http.MethodGet, "queues/%2F/"+trips.Queue, nil, &queue)); err != nil {
		return err
	}
	status, err := r.status(at)
	if err != nil {
		return err
	}
	for _, step := range trips.Steps {
		took, err := step.Time(connection, 9)
		if err != nil {
			return err
		}
		most, leader := mostTrips[step.Name][1], queue.Leader
		if step.Name == "declare an exclusive queue" {
			leader = status.Groups[0].Leader
		}
		if leader == at.Name {
			most = mostTrips[step.Name][0]
		}
		if got := float64(took) / float64(r.plan.distance) / float64(max(step.Messages/trips.Window, 1)); got > most+ownDelays {
			failures = errors.Join(failures, fmt.Errorf("%s, at %s with the leader %s: %.2f round trips, want %v", step.Name, at.Name, leader, got, most))
		}
	}
	return failures
}
