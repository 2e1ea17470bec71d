package simulation

import (
	"errors"
	"net/http"
	"testing"
	"time"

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
