package applications

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// Watermill nacks a message forever if one of its headers is not text. So a message that returns from
// a stopping worker must not gain a count.
func TestWatermillWorkersStopWhileThereIsWork(t *testing.T) {
	s := startSite(t, watermill)
	s.worker = s.start("worker") // It declares the queue.
	s.stopWorker()
	s.sender = s.start("sender")
	s.fill(600)
	var done []string
	for stops := 0; stops < 30 && len(done) < 500; stops++ {
		s.worker = s.start("worker")
		s.await(fmt.Sprintf("a job to be done after %d stops", stops), func() bool { return len(s.worker.reported("done")) > 0 }, s.worker)
		s.stopWorker()
		done = append(done, s.worker.reported("done")...)
	}
	s.worker = s.start("worker")
	s.expectAllDone(done...)
}

func (s *site) stopWorker() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), wait.Patience)
	defer cancel()
	s.must(s.worker.Stop(ctx))
}

func TestIdleClientsWithAShortHeartbeatStayConnected(t *testing.T) {
	s := startSite(t, cloudAMQP)
	idler := s.start("idler")
	s.await("the end of the idle time", func() bool { return idler.has("done", "idling") }, idler)
	if lost := idler.reported("failed"); len(lost) > 0 {
		t.Errorf("the clients have lost %d connections, want none", len(lost))
	}
}

// aio-pika ignores basic.cancel, and Celery exits if its channel is closed. Both must go on, whether
// the slow job ends just after its timeout, with a late ack, or lasts until it has timed out again.
func TestWorkersGoOnAfterAJobOutlastsTheConsumerTimeout(t *testing.T) {
	for _, f := range []framework{aioPika, celery} {
		for timeouts, name := range map[int]string{1: "once", 2: "twice"} {
			t.Run(f.name+"-"+name, func(t *testing.T) {
				s := startSite(t, f, "--consumer-timeout", "3s")
				s.startBoth()
				s.sender.offer("slow")
				s.awaitUnderLoad("the consumer to time out "+name, func() bool { return s.consumerTimeouts() >= timeouts })
				s.must(os.WriteFile(filepath.Join(s.dir, "finish"), nil, 0o644))
				s.awaitFlow("after the slow job")
				s.expectAllDone()
			})
		}
	}
}

var timeoutsMetric = regexp.MustCompile(`(?m)^mirrormq_consumer_timeouts_total\S* (\d+)$`)

// consumerTimeouts returns how often consumers have timed out.
func (s *site) consumerTimeouts() (sum int) {
	s.t.Helper()
	for _, b := range s.Brokers {
		var metrics string
		s.must(api(b).Get(s.t.Context(), "/metrics", &metrics))
		for _, match := range timeoutsMetric.FindAllStringSubmatch(metrics, -1) {
			count, err := strconv.Atoi(match[1])
			s.must(err)
			sum += count
		}
	}
	return sum
}

func TestOpenStacksCastsWaitWhileEachBrokerIsKilled(t *testing.T) {
	for _, f := range []framework{osloQuorum, osloMirrored} {
		t.Run(f.name, func(t *testing.T) {
			s := startSite(t, f)
			s.worker = s.start("worker")
			s.workersBroker() // The queue exists once it has a consumer.
			s.worker.Kill()
			s.sender = s.start("caster")
			s.fill(20)
			for _, b := range s.Brokers {
				s.Kill(b)
				s.mend(testcluster.Killed, b)
			}
			s.worker = s.start("worker")
			s.expectAllDone()
		})
	}
}

// Each node of Moleculer knows only one broker here. While the worker's broker is down, the caller declares the
// worker's queue again, in the memory of its own broker. So the second kill ends that queue under a worker that stays
// connected. Moleculer ignores the end of a link, and attaches again only on a new connection.
func TestMoleculerGoesOnAfterItsQueueEndsWithAnotherBroker(t *testing.T) {
	s := startSite(t, moleculer)
	workers, callers := s.Brokers[0], s.Brokers[1]
	s.urls = []string{workers.URL()}
	s.worker = s.start("worker")
	s.urls = []string{callers.URL()}
	s.sender = s.start("sender")
	s.awaitFlow("at the start")
	for _, victim := range []*testcluster.Broker{workers, callers} {
		s.Kill(victim)
		failures := len(s.sender.reported("failed"))
		s.awaitUnderLoad("two calls to fail", func() bool { return len(s.sender.reported("failed")) >= failures+2 })
		s.mend(testcluster.Killed, victim)
		s.awaitFlow("with " + victim.Name + " back")
	}
	s.expectAllDone()
}
