package simulation

import (
	"errors"
	"math"
	"net/http"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/trips"
)

// ownDelays covers the fsyncs and the world's turns, in round trips. One more message on the way would add 0.5.
const ownDelays = 0.35

// countRoundTrips returns the round trips between brokers that each step takes, at its leader and at the worse of the
// other brokers. A step in bulk counts them for each trips.Window.
func countRoundTrips(t *testing.T) costs {
	c := costs{}
	p := plan{founders: 3, groups: 1, publishTimeout: 30 * time.Second, syncTime: time.Millisecond, distance: 60 * time.Millisecond}
	playScene(t, 1, p, func(r *run) {
		r.playPhases(r.prepare, func() (err error) {
			for _, h := range r.hosts {
				err = errors.Join(err, r.countTrips(h, c))
			}
			return err
		})
	})
	return c
}

func (r *run) countTrips(at *host, c costs) error {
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
		leader := queue.Leader
		if step.Name == "declare an exclusive queue" {
			leader = status.Groups[0].Leader
		}
		name := step.Name + ", elsewhere"
		if leader == at.Name {
			name = step.Name + ", at the leader"
		}
		measured := float64(took) / float64(r.plan.distance) / float64(max(step.Messages/trips.Window, 1))
		oneWays := math.Ceil(2 * max(measured-ownDelays, 0))
		c[name] = max(c[name], oneWays/2)
	}
	return nil
}
