package testcluster

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
)

var (
	twoSites    = flag.Bool("two-sites", false, "run the test of two federated clusters")
	atLeastOnce = flag.Bool("at-least-once", false, "run the two sites without exactly-once delivery; the test must then find duplicates")
)

const (
	// cutTime is how long the sites can't reach each other.
	cutTime = time.Minute
	// takeoverTime is the promised time limit for another broker to take over a dead broker's link.
	takeoverTime = 20 * time.Second
	// unackedMessages is how many messages a link has passed but not acked when its broker is killed.
	unackedMessages = 20
	// quietTime is how long the counts must stand still at the end. A message needs milliseconds for a hop.
	quietTime = 2 * time.Second
)

// sitePair runs each step of the test on both sites.
type sitePair [2]*site

func TestTwoSitesHaveEveryMessageOnce(t *testing.T) {
	if !*twoSites {
		t.Skip("skipped: runs with -two-sites (make suite NAME=two-sites)")
	}
	var args []string
	if *atLeastOnce {
		args = []string{"--fsync", "interval"} // Such a broker sends no message identities for deduplication.
	}
	sites := sitePair{startSite(t, 0, "east", args...), startSite(t, 1, "west", args...)}
	var stops []func()
	for i, s := range sites {
		s.federateFrom(sites[1-i])
	}
	for _, s := range sites {
		l := s.awaitLink("runs", func(l apitypes.Link) bool { return l.State == apitypes.LinkRunning })
		if l.ExactlyOnce == *atLeastOnce {
			t.Fatalf("the link of %s has exactly_once %v, want the opposite", s.name, l.ExactlyOnce)
		}
	}
	for _, s := range sites {
		stops = append(stops, s.startPublisher())
	}

	// The links' brokers die while the sites are connected.
	victims, killed := sites.killWithUnacked(proxy.Passes)
	sites.reconnect()
	sites.awaitTakeover(victims, killed, func(l apitypes.Link) bool { return l.State == apitypes.LinkRunning })

	// The links' brokers die at the start of a cut.
	victims, killed = sites.killWithUnacked(proxy.Silent)
	before := [2]uint32{sites[0].confirmed.Load(), sites[1].confirmed.Load()}
	sites.awaitTakeover(victims, killed, func(apitypes.Link) bool { return true })
	sites[0].wait(cutTime - time.Since(killed))
	for i, s := range sites {
		if l, n := s.link(), s.confirmed.Load()-before[i]; l.State == apitypes.LinkRunning || n == 0 {
			t.Errorf("during the cut, %s confirmed %d messages and its link was %s; want confirms and no running link", s.name, n, l.State)
		}
	}
	sites.reconnect()

	for _, s := range sites { // The publishers continue while the links work off the backlog.
		s.awaitLink("passes messages again", func(l apitypes.Link) bool { return l.Passed > 0 })
	}
	for _, stop := range stops {
		stop()
	}
	sites.awaitQuiet()
	sites.judge()
}

// killWithUnacked holds back the links' acks until both links have passed some messages. It then
// puts the wires that carry deliveries into the given mode, and kills both links' brokers. The next
// broker of each link gets the unacked messages again.
func (p sitePair) killWithUnacked(deliveries proxy.Mode) (victims [2]*Broker, killed time.Time) {
	var links [2]apitypes.Link
	for i, s := range p {
		s.awaitLink("passes messages", func(l apitypes.Link) bool { return l.Passed > unackedMessages })
		s.setWires(proxy.Silent, proxy.Passes)
		links[i] = s.awaitLink("has a status", func(apitypes.Link) bool { return true })
	}
	for i, s := range p {
		s.awaitLink("has unacked messages", func(l apitypes.Link) bool { return l.Passed >= links[i].Passed+unackedMessages })
	}
	killed = time.Now()
	for i, s := range p {
		s.setWires(proxy.Silent, deliveries)
		victims[i] = s.killLinkBroker(links[i])
	}
	return victims, killed
}

// reconnect drops the bytes that the wires have held back, and lets new connections pass.
func (p sitePair) reconnect() {
	for _, s := range p {
		s.setWires(proxy.Broken, proxy.Broken)
		s.setWires(proxy.Passes, proxy.Passes)
	}
}

// awaitTakeover waits until each link is on another broker and meets a condition. It then restarts
// the victims.
func (p sitePair) awaitTakeover(victims [2]*Broker, killed time.Time, is func(apitypes.Link) bool) {
	for i, s := range p {
		l := s.awaitLink("is on another broker", func(l apitypes.Link) bool { return l.Node != victims[i].Name && is(l) })
		took := time.Since(killed).Round(100 * time.Millisecond)
		s.t.Logf("%s: %v after %s was killed, the link is %s on %s", s.name, took, victims[i].Name, l.State, l.Node)
		if took > takeoverTime {
			s.t.Errorf("the takeover of the link of %s took %v, want at most %v", s.name, took, takeoverTime)
		}
	}
	for i, s := range p {
		s.must(s.cluster.Restart(s.ctx, victims[i]))
	}
}

// awaitQuiet waits until the links have no backlog, and checks that their counts then stop growing.
func (p sitePair) awaitQuiet() {
	var passed [2]uint64
	for _, s := range p {
		s.until("the other site has taken all messages of "+s.name, func() bool {
			n, err := s.backlog()
			return err == nil && n == 0
		})
	}
	for i, s := range p {
		passed[i] = s.awaitLink("runs", func(l apitypes.Link) bool { return l.State == apitypes.LinkRunning }).Passed
	}
	p[0].wait(quietTime)
	for i, s := range p {
		if l := s.awaitLink("has a status", func(apitypes.Link) bool { return true }); l.Passed != passed[i] {
			s.t.Errorf(systemtest.BrokenPromise+"the link of %s went from %d to %d messages without a publisher", s.name, passed[i], l.Passed)
		}
	}
}

// judge checks that each site has each publisher's messages once and in order.
func (p sitePair) judge() {
	for _, s := range p {
		for from, numbers := range s.takeAll() {
			want := p[from].confirmed.Load()
			seen, newest, duplicated, reordered := map[uint32]bool{}, uint32(0), 0, 0
			for _, n := range numbers {
				if seen[n] {
					duplicated++
				} else if n < newest {
					reordered++
				}
				seen[n], newest = true, max(newest, n)
			}
			lost := int(want) - len(seen)
			counts := fmt.Sprintf("%s has %d messages of the %d from %s: lost %d, duplicated %d, reordered %d", s.name, len(numbers), want, p[from].name, lost, duplicated, reordered)
			if lost != 0 || duplicated+reordered > 0 {
				s.t.Error(systemtest.BrokenPromise + counts)
			} else {
				s.t.Log(counts)
			}
		}
		for _, problem := range s.cluster.Problems() {
			s.t.Error(problem)
		}
	}
}
