package bench

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// idleDriver counts the connections to each URL. It also counts the queues that are declared and deleted.
type idleDriver struct {
	driver.Driver
	lose bool // simulate a broker that closes idle connections

	mu              sync.Mutex
	opened          map[string]int
	open            int
	queues, deleted int
}

type idleAdmin struct {
	of   *idleDriver
	used bool
}

func (d *idleDriver) OpenAdmin(url string) (driver.Admin, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.opened[url]++
	d.open++
	return &idleAdmin{of: d}, nil
}

func (a *idleAdmin) Declare(t driver.Topology) error { return a.count(&a.of.queues, t) }
func (a *idleAdmin) Delete(t driver.Topology) error  { return a.count(&a.of.deleted, t) }

func (a *idleAdmin) count(queues *int, t driver.Topology) error {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	a.used = true
	*queues += len(t.Queues)
	return nil
}

func (a *idleAdmin) Close() error {
	a.of.mu.Lock()
	defer a.of.mu.Unlock()
	a.of.open--
	if a.of.lose && !a.used {
		return errors.New("closed already")
	}
	return nil
}

// runIdle runs the idle scenario with 30 connections and 40 queues. This process stands in for both
// brokers.
func runIdle(t *testing.T, d *idleDriver) (result report.Report, took time.Duration, err error) {
	t.Helper()
	needProc(t)
	d.opened = map[string]int{}
	scenarios, err := named("idle")
	testsupport.Must(t, err)
	s := scenarios[0].Scenario
	s.Driver, s.Connections, s.Queues, s.WarmUp, s.Duration = d, 30, 40, 3*time.Second, 10*time.Second
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		result, err = Run(t.Context(), Target{Name: "b", URLs: []string{"b1", "b2"}, PIDs: []int{os.Getpid()}}, s)
		took = time.Since(start)
	})
	return result, took, err
}

func TestIdleScenarioMeasuresWithAndWithoutClients(t *testing.T) {
	d := &idleDriver{}
	r, took, err := runIdle(t, d)
	if err != nil || r.Brokers != 2 || r.Connections != 30 || r.Queues != 40 || took != 26*time.Second {
		t.Errorf("got %+v after %s (error %v), want 2 brokers, 30 connections and 40 queues after 26s", r, took, err)
	}
	for _, one := range []report.Idle{r.Alone, r.Connected} {
		if one.Anonymous <= 0 || one.RSS <= one.Anonymous || one.Percent() < 0 {
			t.Errorf("the idle usage is %+v, want memory and CPU time measured", one)
		}
	}
	if d.queues != 40 || d.deleted != 40 || d.open != 0 || d.opened["b1"] < 15 || d.opened["b2"] < 15 {
		t.Errorf("the driver counted %+v, want 40 queues declared and deleted, at least 15 connections per broker and none left open", d)
	}
}

func TestLostIdleConnectionsAreReported(t *testing.T) {
	d := &idleDriver{lose: true}
	if _, _, err := runIdle(t, d); err == nil || !strings.Contains(err.Error(), "30 of 30 idle connections were lost") || d.open != 0 {
		t.Errorf("got error %v with %d connections open, want all 30 reported lost and none open", err, d.open)
	}
}

func TestMemoryIsReadAgainAfterARest(t *testing.T) {
	needProc(t)
	for _, rest := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			s := counted(100)
			s.Driver, s.Rest = &memoryBroker{}, rest
			r, err := newRun(s)
			testsupport.Must(t, err)
			start := time.Now()
			result, err := r.play(t.Context(), Target{URLs: []string{"memory"}, PIDs: []int{os.Getpid()}})
			if took := time.Since(start); err != nil || (result.RestedRSS > 0 && result.RestedAnonymous > 0) != (rest > 0) || took < rest || took > rest+time.Second {
				t.Errorf("with a rest of %s: got %+v after %s (error %v), want the run to last as long as the rest, and its memory set only if there was a rest", rest, result, took, err)
			}
		})
	}
}

func TestOnlyIdleScenariosGetIdleConnections(t *testing.T) {
	got, err := scenarios(t, "--scenario", "cluster,idle,after-load", "--connections", "7", "--rest", "1m")
	testsupport.Must(t, err)
	var connections []int
	for _, s := range got {
		connections = append(connections, s.Connections)
		if s.Rest != time.Minute {
			t.Errorf("%s rests for %s, want 1m", s.Name, s.Rest)
		}
	}
	if !slices.Equal(connections, []int{0, 7, 0}) {
		t.Errorf("the connection counts are %v, want [0 7 0]", connections)
	}
	if _, err := scenarios(t, "--scenario", "idle", "--connections", "0"); err == nil {
		t.Error("--connections 0 was accepted, want an error")
	}
}

func TestIdleMeasuresARunningBroker(t *testing.T) {
	needProc(t)
	null, _ := startNull(t)
	var out strings.Builder
	app := &cli.App{Commands: Command("./no-such-program", atURL).Subcommands, Writer: &out}
	line := fmt.Sprintf("bench idle --connections 20 --channels 2 --settle 0 --url %s --pid %d", null.URLs[0], os.Getpid())
	if err := app.RunContext(t.Context(), strings.Fields(line)); err != nil || !strings.Contains(out.String(), "20 idle connections of 2 channels") {
		t.Errorf("got %q and error %v, want a report of 20 connections", out.String(), err)
	}
}
