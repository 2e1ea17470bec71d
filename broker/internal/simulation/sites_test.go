package simulation

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

var siteSeeds = flag.Int("sim.sites", 0, "play this many seeds of each scene with a standby site")

// eachSiteSeed plays the first seeds of a scene.
func eachSiteSeed(t *testing.T, usual int, play func(t *testing.T, seed uint64)) {
	if testing.Short() {
		usual = min(usual, 1)
	}
	for seed := range uint64(cmp.Or(*siteSeeds, usual)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { play(t, seed) })
	}
}

// sitesPlan retains more of the log than other runs, because a standby always lacks a round trip of it.
func sitesPlan(joiners int) plan {
	return plan{
		founders: 3, joiners: joiners, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond,
		configure: func(c *broker.Config) { c.Machine.Scale.RetainBytes = 192 << 10 },
	}
}

// sites is a run with an active site and a standby site.
type sites struct {
	*run
	active, standby []*host
}

// newSites gives each active broker another distance to the standbys, so that the groups' logs arrive at different times.
func newSites(r *run, standbys int, spread time.Duration) *sites {
	n := r.plan.founders
	s := &sites{run: r, active: r.hosts[:n:n], standby: r.hosts[n : n+standbys]}
	for i, a := range s.active {
		for _, b := range s.standby {
			oneWay := 20*time.Millisecond + time.Duration(i)*spread
			r.World.SetDistance(a.Host, b.Host, oneWay)
			r.World.SetDistance(b.Host, a.Host, oneWay)
		}
	}
	return s
}

func (s *sites) startStandbys() error {
	for _, h := range s.standby {
		h.standsBy.Store(true)
		h.switchOn()
	}
	return s.awaitStandbys()
}

func (s *sites) awaitStandbys() error {
	return s.await("the standbys to catch up", func() error {
		v, err := s.status(s.active[0])
		if err != nil || len(v.Switching) > 0 || len(v.Standbys) != len(s.standby) {
			return fmt.Errorf("%s sees %+v (error: %v)", s.active[0].Name, v.Sites, err)
		}
		for i, b := range v.Standbys {
			if !slices.Contains(s.standby, s.hostNamed(b.Name)) || !b.Running || b.CatchingUp || b.Lags(2*time.Second) || s.standby[i].serves() {
				return fmt.Errorf("%s sees %+v", s.active[0].Name, b)
			}
		}
		return nil
	})
}

// eachLine calls f for the hosts of each pair across the sites.
func (s *sites) eachLine(f func(a, b string)) {
	for _, a := range s.active {
		for _, b := range s.standby {
			f(a.Host, b.Host)
		}
	}
}

// The clients of all protocols work through a switch and back, and the ledger judges them as in any other run.
func TestAPlannedSwitchLosesNothing(t *testing.T) {
	eachSiteSeed(t, 2, func(t *testing.T, seed uint64) {
		if seed > 0 {
			skipInPart(t)
		}
		standbys := 3 - 2*int(seed%2)
		p := sitesPlan(standbys)
		drawn := drawPlan(seed + 1)
		p.troupes, p.stretch, p.storm = drawn.troupes, drawn.stretch, drawn.storm
		playScene(t, seed, p, func(r *run) {
			s := newSites(r, standbys, 10*time.Millisecond)
			r.playPhases(r.prepare, s.startStandbys, r.cast, s.switchWithFault, s.switchWithFault, r.clear, r.calm, r.end)
		})
	})
}

// One probe serves a pod in both roles, so a switch needs no other values for the chart.
func TestTheProbePassesAStandbyButNoBrokerWithoutAMajority(t *testing.T) {
	playScene(t, 0, sitesPlan(1), func(r *run) {
		s := newSites(r, 1, 0)
		r.playPhases(r.prepare, s.startStandbys, s.checkProbe)
	})
}

func (s *sites) checkProbe() error {
	probe := func(h *host) error { return s.Request(h.Broker, "", http.MethodGet, "/readyz?or=standby", nil, nil) }
	err := errors.Join(probe(s.active[0]), probe(s.standby[0]),
		expectRefusal("a load balancer's probe of the standby", s.readiness(s.standby[0]), "is a standby"))
	s.active[1].burn()
	s.active[2].burn()
	s.wait(10 * time.Second)
	return errors.Join(err, probe(s.standby[0]), expectRefusal("the probe of a broker without a majority", probe(s.active[0]), "no majority"))
}

func TestASwitchIsCalledOffIfItsLostBrokerIsRemoved(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playScene(t, seed, sitesPlan(1), func(r *run) {
			s := newSites(r, 1, 10*time.Millisecond)
			r.playPhases(r.prepare, s.startStandbys, s.beginSwitch, s.loseNewSite, s.removeNewSite)
		})
	})
}

func TestASwitchIsCalledOffIfItsStandbyIsLostBeforeItJoins(t *testing.T) {
	eachSiteSeed(t, 1, func(t *testing.T, seed uint64) {
		playScene(t, seed, sitesPlan(1), func(r *run) {
			s := newSites(r, 1, 10*time.Millisecond)
			r.playPhases(r.prepare, s.startStandbys, s.beginSwitch, s.loseStandbyAtOnce, s.removeNewSite)
		})
	})
}

// loseStandbyAtOnce cuts the standby's power for good, while the news of the switch is still on its way there.
func (s *sites) loseStandbyAtOnce() error {
	s.standby[0].burn()
	s.wait(10 * time.Second)
	if v, err := s.status(s.active[0]); err != nil || len(v.Switching) != 4 || len(v.Standbys) != 1 {
		return fmt.Errorf("want a switch that waits for a standby, got %+v (error: %v)", v.Sites, err)
	}
	return nil
}

// loseNewSite cuts the standby's power for good, as soon as the former site drains.
func (s *sites) loseNewSite() error {
	h := s.standby[0]
	isDraining := func(b apitypes.Broker) bool { return b.State == string(memberlist.Draining) }
	for end := s.World.Now() + time.Minute; s.World.Now() < end; s.wait(5 * time.Millisecond) {
		if v, _ := s.status(s.active[0]); slices.ContainsFunc(v.Brokers, isDraining) {
			h.removed.Store(true)
			h.losePower()
			return nil
		}
	}
	return errors.New("the former site has never drained")
}

func (s *sites) removeNewSite() error {
	b1 := s.active[0]
	err := s.await("the removal", func() error {
		return s.APIAt(b1.Broker, http.MethodPost, "cluster/remove", stage.Object{"broker": s.standby[0].Name}, nil)
	})
	if err != nil {
		return err
	}
	isInactive := func(b apitypes.Broker) bool { return b.State != string(memberlist.Active) }
	err = s.await("the former site to be active again", func() error {
		v, err := s.status(b1)
		if err != nil || len(v.Switching) > 0 || v.RebalancesLeft > 0 || len(v.Brokers) != 3 || slices.ContainsFunc(v.Brokers, isInactive) {
			return fmt.Errorf("%s sees %+v (error: %v)", b1.Name, v, err)
		}
		return nil
	})
	return errors.Join(err, s.Declare("after", stage.Object{}))
}

func (s *sites) beginSwitch() error {
	s.Fault("the sites switch")
	return s.await("the switch to begin", func() error {
		return s.APIAt(s.active[0].Broker, http.MethodPost, "cluster/switch", stage.Object{}, nil)
	})
}

func (s *sites) swapRoles() {
	s.active, s.standby = s.standby, s.active
	for _, h := range s.hosts {
		h.standsBy.Store(slices.Contains(s.standby, h))
	}
}

// switchSites returns as soon as the new active site reports the switch's end.
func (s *sites) switchSites() error {
	if err := s.beginSwitch(); err != nil {
		return err
	}
	return s.awaitSwitch()
}

func (s *sites) awaitSwitch() error {
	s.swapRoles()
	return s.await("the switch to end", func() error {
		v, err := s.status(s.active[0])
		if err != nil || len(v.Switching) > 0 || len(v.Standbys) == 0 || !slices.Contains(s.standby, s.hostNamed(v.Standbys[0].Name)) {
			return fmt.Errorf("%s sees %+v (error: %v)", s.active[0].Name, v.Sites, err)
		}
		return nil
	})
}

func (s *sites) switchWithFault() error {
	if err := s.beginSwitch(); err != nil {
		return err
	}
	s.Rest(0, 3*time.Second)
	blow := s.blowAt(stage.Pick(s.Actor, s.hosts))
	stage.Pick(s.Actor, []func(){blow.kill, blow.cutPower, blow.cutAllPower, blow.isolate, s.cutLine})()
	s.swapRoles()
	return errors.Join(s.awaitStandbys(), s.awaitHealth())
}

func (s *sites) cutLine() {
	s.Fault("the line between the sites is cut")
	s.eachLine(s.World.Cut)
	const longest = 5 * time.Second
	for _, h := range s.hosts { // During a switch, both sites have clients and leaders.
		s.Ledger.Partitioned(h.Name, s.World.Now()+longest)
	}
	s.Rest(3*time.Second, longest)
	s.eachLine(s.World.Heal)
}

func (h *host) loseDisk() {
	h.stayDown(2 * time.Second)
	h.needsDisk.Store(true)
	h.losePower()
}
