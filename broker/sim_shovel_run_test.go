//go:build !race

package broker

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// simShovelCount is the number of shovels with which a run begins.
const simShovelCount = 7

// simSeedsPerShovelRun scales -sim.seeds down. A run with random faults covers minutes of simulated
// time, and takes about a second.
const simSeedsPerShovelRun = 50

// withShovels plays a run without clients. The callback gets a cluster in which all shovels run.
// Afterwards all faults end, and each shovel must be running on exactly one broker.
func withShovels(t *testing.T, seed uint64, brokers int, play func(*simulation)) {
	plan := simPlan{name: "shovels", brokers: brokers, founders: brokers, replicas: 3, groups: 1, slow: 2 * time.Millisecond, checkpoint: 2 << 10, keep: 1, usual: "majority"}
	inBubble(t, seed, plan, func(s *simulation) {
		s.processor.hold()
		defer s.processor.end()
		s.shovels = &simShovels{s: s, running: make(map[string]*simProcess)}
		for _, b := range s.brokers {
			b.upgraded = true
			s.after(s.between(0, 300*time.Millisecond), b.start)
		}
		s.until(time.Minute, "the cluster has formed", s.settled)
		s.playFor(2 * time.Second)
		for i := range simShovelCount {
			s.shovels.put(s.brokers[0].process, fmt.Sprint("s", i), simShovel)
		}
		s.playFor(time.Second)
		s.awaitShovels(0, s.brokers)
		play(s)
		s.calm = true
		s.network.heal()
		for _, b := range s.brokers {
			b.heal()
		}
		s.until(time.Minute, "all brokers are connected", s.settled)
		s.playFor(5 * time.Second) // Changes that were in flight arrive.
		s.awaitShovels(30*time.Second, s.brokers)
		starts := s.shovels.starts
		s.playFor(12 * time.Second)
		if s.shovels.starts != starts || s.shovels.spreadOver(s.brokers) != "" {
			s.fatalf("shovels still move in a healthy cluster, want them to stay")
		}
	})
}

func (s *simulation) awaitShovels(limit time.Duration, on []*simBroker) {
	s.until(limit, "each shovel runs once", func() string { return s.shovels.spreadOver(on) })
}

// topologyLeader returns the topology's leader if the argument "leads" is true, and another broker
// otherwise. It also returns the rest of the brokers.
func (s *simulation) topologyLeader(leads bool) (*simBroker, []*simBroker) {
	leader, _ := s.brokers[0].process.broker.gateways.Get(entry.Topology).Known()
	i := slices.IndexFunc(s.brokers, func(b *simBroker) bool { return (b.name == leader) == leads })
	return s.brokers[i], slices.Delete(slices.Clone(s.brokers), i, i+1)
}

func (s *simulation) isolate(b *simBroker) {
	for _, other := range s.brokers {
		if other != b {
			s.network.cutLink(b, other)
		}
	}
}

func TestSimulatedShovelsLeaveALostBrokerInTime(t *testing.T) {
	for seed, c := range []struct{ leads, crashes bool }{{true, true}, {true, false}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withShovels(t, uint64(seed), 3, func(s *simulation) {
				lost, others := s.topologyLeader(c.leads)
				starts, own := s.shovels.starts, s.shovels.on(lost)
				s.isolate(lost)
				if c.crashes {
					lost.crash() // It restarts, still partitioned, with a topology that assigns shovels to it.
				}
				s.playFor(10 * time.Second)
				if s.shovels.on(lost) > 0 {
					s.fatalf("%s runs shovels 10 s after it was partitioned, want none", lost.name)
				}
				s.playFor(4900 * time.Millisecond)
				if s.shovels.starts != starts {
					s.fatalf("a shovel started within 15 s of the loss of %s, want none", lost.name)
				}
				s.awaitShovels(5*time.Second, others)
				if s.shovels.starts != starts+own {
					s.fatalf("%d shovels started, want only the %d shovels that ran on %s", s.shovels.starts-starts, own, lost.name)
				}
			})
		})
	}
}

func TestSimulatedShovelsLeaveADrainedOrStoppedBrokerAtOnce(t *testing.T) {
	withShovels(t, 1, 3, func(s *simulation) {
		b, others := s.topologyLeader(false)
		b.process.changeMembers(func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Drain(m, b.name, false) })
		s.awaitShovels(2*time.Second, others)
		b.process.changeMembers(func(m *memberlist.Members) (*memberlist.Members, error) { return placement.Undrain(m, b.name) })
		s.awaitShovels(25*time.Second, s.brokers) // A new topology leader would restart the wait before shovels move.
		b, others = s.topologyLeader(true)
		b.process.stop()
		s.until(2*time.Second, "the other brokers run all shovels", func() string {
			if s.shovels.on(others[0])+s.shovels.on(others[1]) < simShovelCount {
				return fmt.Sprint(len(s.shovels.running), " shovels run, and ", b.name, " runs ", s.shovels.on(b))
			}
			return ""
		})
	})
}

// The faults last about as long as a broker's lease on its links, or as long as the leader waits
// before it reassigns those links. Bugs are most likely to show near these two limits.
func TestSimulatedShovelsNeverRunTwice(t *testing.T) {
	testsupport.Long(t)
	first, seeds := *simFirst, max(1, *simSeeds/simSeedsPerShovelRun)
	if *simSeed != 0 {
		seeds = 1
	}
	for i := range uint64(seeds) {
		seed := cmp.Or(*simSeed, first+i)
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withShovels(t, seed, 3+2*int(seed%4/3), func(s *simulation) {
				for range 12 {
					s.troubleShovels()
				}
			})
		})
	}
}

// troubleShovels injects one fault or changes one shovel, and lets time pass.
func (s *simulation) troubleShovels() {
	b := s.brokers[s.random.IntN(len(s.brokers))]
	p := b.process
	up := p != nil && !p.paused && !p.stopping
	lasts := []time.Duration{s.between(0, 3*time.Second), s.between(8*time.Second, 11*time.Second), s.between(15*time.Second, 18*time.Second)}[s.random.IntN(3)]
	if up && p.ready && s.chance(2) {
		s.shovels.put(p, fmt.Sprint("s", s.random.IntN(simShovelCount)), []string{"", simShovel, simShovel}[s.random.IntN(3)])
		s.playFor(s.between(0, 30*time.Millisecond))
	}
	switch kind := s.random.IntN(6); {
	case kind == 0 && up:
		b.crash()
	case kind == 1 && up:
		p.pause(lasts)
	case kind == 2 && up:
		p.stop()
	case kind == 3:
		s.network.trouble(b)
	default:
		s.isolate(b)
	}
	s.playFor(lasts)
	if !s.chance(4) {
		s.network.heal()
		s.playFor(s.between(0, s.between(0, 14*time.Second)))
	}
}
