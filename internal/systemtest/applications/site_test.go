package applications

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/systemtest/testcluster"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var keep = flag.String("keep", "", "keep the output of the brokers and the programs below this directory")

const (
	// pace is the shortest time between two jobs of a steady load.
	pace = 200 * time.Millisecond
	// startTime limits a program's start. The first one compiles hundreds of Python's modules.
	startTime = 3 * time.Minute
)

// site is three brokers and the programs of one framework. Only the test's goroutine may use it.
type site struct {
	*testcluster.Cluster
	t         *testing.T
	framework framework
	dir       string
	urls      []string

	worker, sender *program
	// newest is the number of the newest job, which the sender got at the time offered.
	newest  int
	offered time.Time
}

// startSite starts three brokers with further flags, and no program.
func startSite(t *testing.T, f framework, flags ...string) *site {
	t.Helper()
	systemtest.Suite(t)
	t.Parallel()
	s := &site{t: t, framework: f, dir: t.TempDir()}
	if *keep != "" {
		s.dir = filepath.Join(*keep, strings.ReplaceAll(t.Name(), "/", "-")+"-"+strconv.Itoa(os.Getpid()))
	}
	s.Cluster = testcluster.SetUp(t, testcluster.Config{Dir: s.dir, Brokers: 3, ByLoad: true, Args: append(flags, f.flags...)})
	if f.policy != "" {
		s.must(api(s.Brokers[0]).Call(t.Context(), http.MethodPut, "/api/policies/%2F/framework", f.policy, nil))
	}
	if !f.failsOver {
		s.urls = []string{startBalancer(t, s.Brokers)}
		return s
	}
	for _, b := range s.Brokers {
		s.urls = append(s.urls, b.URL())
	}
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	testsupport.Must(s.t, err)
}

func api(b *testcluster.Broker) systemtest.API { return systemtest.API{URL: "http://" + b.HTTP} }

// start starts a program, and waits until it is ready.
func (s *site) start(role string) *program {
	s.t.Helper()
	command := s.framework.command(s.t, s.dir, role)
	command.Env = append(command.Environ(), "AMQP_URLS="+strings.Join(s.urls, ","))
	command.Dir = s.dir
	p := startProgram(s.t, role, command)
	s.awaitWithin(startTime, "the start of the "+role, func() bool { return p.has("ready", "") }, p)
	return p
}

// startBoth starts the worker and the sender, and waits until they work.
func (s *site) startBoth() {
	s.t.Helper()
	s.worker = s.start("worker")
	s.sender = s.start("sender")
	s.awaitFlow("at the start")
}

// await waits until a condition holds. It ends the test if one of the programs exits.
func (s *site) await(what string, holds func() bool, programs ...*program) {
	s.t.Helper()
	s.awaitWithin(wait.Patience, what, holds, programs...)
}

func (s *site) awaitWithin(limit time.Duration, what string, holds func() bool, programs ...*program) {
	s.t.Helper()
	wait.Within(s.t, limit, what, wait.True(func() bool {
		for _, p := range programs {
			if p.State() != nil {
				s.t.Fatalf("the %s has ended with %v, want %s", p.role, p.State(), what)
			}
		}
		return holds()
	}))
}

// silenceGrace is how long the programs may have to wait for a queue in the memory of a silent broker.
const silenceGrace = 65 * time.Second

// awaitUnderLoad sends one job after the other until a condition holds.
func (s *site) awaitUnderLoad(what string, holds func() bool) {
	s.t.Helper()
	s.awaitWithin(silenceGrace+wait.Patience, what, func() bool {
		if s.isAnswered() && time.Since(s.offered) >= pace {
			s.offer()
		}
		return holds()
	}, s.worker, s.sender)
}

// offer passes the next job to the sender.
func (s *site) offer() {
	s.newest++
	s.offered = time.Now()
	s.sender.offer(strconv.Itoa(s.newest))
}

// isAnswered reports whether the sender has finished with the newest job.
func (s *site) isAnswered() bool {
	job := strconv.Itoa(s.newest)
	return s.newest == 0 || s.sender.has("confirmed", job) || s.sender.has("failed", job)
}

// awaitFlow waits until five new jobs in a row are confirmed, done and, if they are broadcast, heard.
func (s *site) awaitFlow(when string) {
	s.t.Helper()
	first, begun := s.newest+1, time.Now()
	s.awaitUnderLoad("five new jobs in a row to be confirmed, done and heard "+when, func() bool {
		row := 0
		for number := first; number <= s.newest && row < 5; number++ {
			job := strconv.Itoa(number)
			row++
			if !s.sender.has("confirmed", job) || !s.worker.has("done", job) || (s.framework.broadcasts && !s.worker.has("heard", job)) {
				row = 0
			}
		}
		return row == 5
	})
	s.Timeline.Note("jobs flow %s, up to job %d", when, s.newest)
	s.t.Logf("%s: five jobs in a row after %.1f s", when, time.Since(begun).Seconds())
}

// fill sends jobs as fast as the sender takes them, and demands that all are confirmed.
func (s *site) fill(jobs int) {
	s.t.Helper()
	for range jobs {
		s.offer()
	}
	s.await("an answer to each job", s.isAnswered, s.sender)
	if failed := s.sender.reported("failed"); len(failed) > 0 {
		s.t.Fatalf("the jobs %v have failed, want all confirmed", failed)
	}
}

// expectAllDone waits until the worker has done every confirmed job, except those that earlier workers did.
func (s *site) expectAllDone(doneEarlier ...string) {
	s.t.Helper()
	s.await("an answer to the last job", s.isAnswered, s.sender)
	confirmed := s.sender.reported("confirmed")
	wait.Until(s.t, "every confirmed job to be done", func() error {
		undone := slices.DeleteFunc(slices.Clone(confirmed), func(job string) bool {
			return s.worker.has("done", job) || slices.Contains(doneEarlier, job)
		})
		if len(undone) > 0 {
			return fmt.Errorf("%s%d of %d confirmed jobs are not done: %v", systemtest.BrokenPromise, len(undone), len(confirmed), undone)
		}
		return nil
	})
	s.t.Logf("all %d confirmed jobs are done; the sender saw %d errors", len(confirmed), len(s.sender.reported("failed")))
}
