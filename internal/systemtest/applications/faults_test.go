package applications

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// pauseTime is longer than the cluster keeps a paused broker's exclusive queues and its unacked
// messages, but shorter than most clients wait for a heartbeat.
const pauseTime = 7 * time.Second

// Each fault strikes the broker to which the worker is connected at that time. But for the pause, it
// lasts until the programs work again without that broker.
func TestEveryConfirmedJobGetsDone(t *testing.T) {
	for _, f := range []framework{osloQuorum, osloMirrored, celery, celeryQuorum, aioPika, watermill, nest, cloudAMQP, moleculer} {
		t.Run(f.name, func(t *testing.T) {
			s := startSite(t, f)
			s.startBoth()
			s.outlast(testcluster.Killed)
			s.pause()
			s.outlast(drained(t))
			s.outlast(testcluster.Unheard)
			s.expectAllDone()
		})
	}
}

// strike injects a fault into the worker's broker while a job is on its way, and returns that broker.
func (s *site) strike(fault testcluster.Fault) *testcluster.Broker {
	s.t.Helper()
	victim := s.workersBroker()
	s.await("an answer to the last job", s.isAnswered, s.sender)
	s.offer()
	s.must(fault.Strike(s.t.Context(), s.Cluster, victim))
	return victim
}

func (s *site) mend(fault testcluster.Fault, victim *testcluster.Broker) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	defer cancel()
	s.must(fault.Mend(ctx, s.Cluster, victim))
	s.must(victim.AwaitReady(ctx))
}

func (s *site) outlast(fault testcluster.Fault) {
	s.t.Helper()
	victim := s.strike(fault)
	s.awaitFlow("while " + victim.Name + " is " + fault.Name)
	s.mend(fault, victim)
	s.awaitFlow("with " + victim.Name + " back")
}

func (s *site) pause() {
	s.t.Helper()
	victim := s.strike(testcluster.Paused)
	begun := time.Now()
	s.awaitUnderLoad("the end of the pause", func() bool { return time.Since(begun) >= pauseTime })
	s.mend(testcluster.Paused, victim)
	s.awaitFlow("after a pause of " + victim.Name)
}

// workersBroker returns the broker that holds the worker's connection.
func (s *site) workersBroker() (found *testcluster.Broker) {
	s.t.Helper()
	queue := cmp.Or(s.framework.queue, "jobs")
	wait.Until(s.t, "one broker with consumers of "+queue, func() error {
		var consumers []struct {
			Queue   struct{ Name string }
			Channel struct{ Node string } `json:"channel_details"`
		}
		if err := api(s.Brokers[0]).Get(s.t.Context(), "/api/consumers", &consumers); err != nil {
			return err
		}
		holders := map[*testcluster.Broker]bool{}
		for _, c := range consumers {
			for _, b := range s.Brokers {
				if c.Queue.Name == queue && strings.HasSuffix(c.Channel.Node, b.Name) {
					holders[b] = true
					found = b
				}
			}
		}
		if len(holders) != 1 {
			return fmt.Errorf("the consumers are %+v", consumers)
		}
		return nil
	})
	return found
}

// drained returns the fault that kolla-ansible causes before it restarts a broker.
func drained(t *testing.T) testcluster.Fault {
	upgrade := func(verb string) func(context.Context, *testcluster.Cluster, *testcluster.Broker) error {
		return func(ctx context.Context, c *testcluster.Cluster, b *testcluster.Broker) error {
			c.Timeline.Note("rabbitmq-upgrade %s at %s", verb, b.Name)
			command := exec.CommandContext(ctx, systemtest.Binary(t), verb)
			command.Args[0] = "rabbitmq-upgrade"
			command.Env = append(command.Environ(), "MIRRORMQ_API=http://guest:guest@"+b.HTTP)
			if output, err := command.CombinedOutput(); err != nil {
				return fmt.Errorf("rabbitmq-upgrade %s: %w\n%s", verb, err, output)
			}
			return nil
		}
	}
	return testcluster.Fault{Name: "drained", Strike: upgrade("drain"), Mend: upgrade("revive")}
}
