package simulation

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// A move waits for every member. A broker that has left the members while it was partitioned still has clients, and
// sends their publishes to the queue's former group.
//
// Regression: that group took the queue for deleted, and the publish was confirmed.
func TestAPublishThatHasMissedAMoveIsNotLost(t *testing.T) {
	leavings := map[string]func(*sites, *host) error{"switched": (*sites).switchWithout, "removed": (*sites).removeByForce}
	for name, leave := range leavings {
		for _, asks := range []string{"confirms", "commits", "numbers"} {
			t.Run(name+"/"+asks, func(t *testing.T) {
				p := sitesPlan(1)
				p.groups, p.publishTimeout = 2, 10*time.Minute
				playScene(t, 1, p, func(r *run) {
					s := newSites(r, 1, 0)
					r.playPhases(r.prepare, s.startStandbys, func() error { return s.publishAcrossMove(asks, leave) })
				})
			})
		}
	}
}

func (s *sites) publishAcrossMove(asks string, leave func(*sites, *host) error) error {
	late, client := s.active[2], lateBind{older: "durable", asks: asks}
	_, publisher, err := s.openAt(late)
	if err != nil {
		return err
	}
	if err := client.preparePublisher(publisher); err != nil {
		return err
	}
	answer, err := s.strand(late, func(body string) bool { return client.publish(publisher, body)() })
	if err != nil {
		return err
	}
	if err := leave(s, late); err != nil {
		return err
	}
	if err := s.moveWithoutRemnant("older"); err != nil {
		return err
	}
	late.slowness.Store(int64(3 * time.Second)) // Its publish must be quicker than its topology.
	s.reveal(late)
	_, life := late.now()
	life.process.Resume()

	want := 1
	if <-answer {
		want++
	}
	var counts queueCounts
	err = s.APIAt(s.active[0].Broker, http.MethodGet, "queues/%2F/older", nil, &counts)
	if err == nil && int(counts.Messages) < want {
		return fmt.Errorf("the queue has %d of %d confirmed messages", counts.Messages, want)
	}
	return err
}

// strand partitions and pauses a broker whose publish has a proved route, but has not reached the queue's group. A
// broker that ran on would notice the partition, and close its clients' connections.
func (s *sites) strand(late *host, publish func(body string) (isConfirmed bool)) (answer <-chan bool, err error) {
	leader := s.active[0]
	var q apitypes.Queue
	if err := s.APIAt(leader.Broker, http.MethodGet, "queues/%2F/older", nil, &q); err != nil {
		return nil, err
	}
	err = s.await(leader.Name+" to lead the queue's group", func() error {
		return s.APIAt(leader.Broker, http.MethodPost, "cluster/transfer", stage.Object{"group": q.Group, "to": leader.Name}, nil)
	})
	if err != nil || !publish("before") {
		return nil, cmp.Or(err, errors.New("a healthy broker has not confirmed a message"))
	}
	s.wait(time.Second) // The first publish has made the broker ask for its admission.
	s.World.Cut(late.Host, leader.Host)
	answers := make(chan bool, 1)
	go func() { answers <- publish("late") }()
	s.wait(20 * time.Millisecond)
	s.hide(late)
	_, life := late.now()
	life.process.Pause()
	return answers, nil
}

func (s *sites) switchWithout(*host) error { return s.switchSites() }

func (s *sites) removeByForce(h *host) error {
	h.leaves.Store(true)
	return s.await("the removal", func() error {
		return s.APIAt(s.active[0].Broker, http.MethodPost, "cluster/remove", stage.Object{"broker": h.Name}, nil)
	})
}

// moveWithoutRemnant returns once the former group has had the time to drop the frozen queue.
func (s *sites) moveWithoutRemnant(queue string) error {
	at := s.active[0].Broker
	var q apitypes.Queue
	if err := s.await("the queue's group", func() error { return s.APIAt(at, http.MethodGet, "queues/%2F/"+queue, nil, &q) }); err != nil {
		return err
	}
	err := s.await("the move", func() error {
		return s.APIAt(at, http.MethodPost, "cluster/move", stage.Object{"vhost": "/", "queue": queue, "group": 3 - q.Group}, nil)
	})
	s.wait(time.Second)
	return err
}
