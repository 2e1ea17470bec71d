package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// site is a model of a cluster. Broker i leads group i, and the next two brokers mirror it.
type site struct {
	brokers  int
	families []family
	// unitTime is the leader's CPU time for a unit of work, and mirrors is the part of it that a mirror needs.
	unitTime, mirrors float64
	noise             *rand.Rand // nil for exact measurements
}

type family struct {
	load.Family
	group entry.GroupID
}

// newSite returns brokers with one processor each. Group 1 has a queue for each amount of work.
func newSite(brokers int, work ...float64) *site {
	s := &site{brokers: brokers, unitTime: 100e-6, mirrors: 0.7}
	for i, w := range work {
		s.families = append(s.families, family{load.Family{Queues: []entry.QueueID{entry.QueueID(i + 1)}, Work: w}, 1})
	}
	return s
}

func times(n int, work float64) []float64 { return slices.Repeat([]float64{work}, n) }

func (s *site) blur(x float64) float64 {
	if s.noise == nil {
		return x
	}
	return x * (0.97 + 0.06*s.noise.Float64())
}

func (s *site) measure() Cluster {
	c := Cluster{Replicas: map[entry.GroupID][]string{}, Pinned: map[entry.GroupID]bool{}, Stays: map[entry.QueueID]bool{}}
	for i := range s.brokers {
		id := entry.GroupID(i + 1)
		c.Reports = append(c.Reports, Report{Broker: fmt.Sprint("b", id), Processors: 1, DiskRoom: 1 << 40, Groups: []load.Group{{ID: id}}})
		for next := range 3 {
			c.Replicas[id] = append(c.Replicas[id], fmt.Sprint("b", (i+next)%s.brokers+1))
		}
	}
	for _, f := range s.families {
		g := &c.Reports[f.group-1].Groups[0]
		for next, share := range []float64{1, s.mirrors, s.mirrors} {
			c.Reports[(int(f.group)-1+next)%s.brokers].Cores += f.Work * s.unitTime * share
		}
		f.Work = s.blur(f.Work)
		g.Families = append(g.Families, f.Family)
		if isFlood(f.Family) {
			g.Delay = 3 * time.Millisecond
		}
	}
	for i := range c.Reports {
		c.Reports[i].Cores = min(s.blur(c.Reports[i].Cores), 1)
	}
	return c
}

// apply returns the number of queues that have moved.
func (s *site) apply(moves []Move) (moved int) {
	for _, m := range moves {
		for i := range s.families {
			if slices.Contains(m.Queues, s.families[i].Queues[0]) {
				s.families[i].group = m.To
			}
		}
		moved += len(m.Queues)
	}
	return moved
}

// describe returns a plan in the form "1>2:[5 6]".
func describe(moves []Move) string {
	var parts []string
	for _, m := range moves {
		parts = append(parts, fmt.Sprintf("%d>%d:%v", m.From, m.To, m.Queues))
	}
	return strings.Join(parts, " ")
}

func TestQueuesMoveOnlyIfThatHelps(t *testing.T) {
	busy, flooded := func() *site { return newSite(3, 3000, 3000, 3000) }, func() *site {
		s := newSite(3, 40_000, 20, 20)
		s.unitTime = 2e-6
		return s
	}
	first := func(c *Cluster) *load.Group { return &c.Reports[0].Groups[0] }
	for name, test := range map[string]struct {
		site   *site
		change func(*Cluster)
		want   string
	}{
		"a light load":               {newSite(3, 2000, 2000, 2000), nil, ""},
		"a busy leader":              {busy(), nil, "1>2:[1] 1>3:[2]"},
		"one busy queue":             {newSite(3, 9000), nil, ""},
		"one busy queue among small": {newSite(3, append(times(20, 10), 4500, 4500)...), nil, "1>2:[21]"},
		"the leader's survey":        {busy(), func(c *Cluster) { c.Strained = "b1" }, "1>2:[1] 1>3:[2]"},
		"a mirror's survey":          {busy(), func(c *Cluster) { c.Strained = "b2" }, ""},
		"an alarm":                   {busy(), func(c *Cluster) { c.Reports[2].HasAlarm = true }, ""},
		"an upgrade":                 {busy(), func(c *Cluster) { c.Reports[1].Release = "next" }, ""},
		"a silent broker":            {busy(), func(c *Cluster) { c.Reports = c.Reports[:2] }, ""},
		"a group without a leader":   {busy(), func(c *Cluster) { c.Reports[1].Groups = nil }, ""},
		"a pinned group":             {busy(), func(c *Cluster) { c.Pinned[1] = true }, ""},
		"a pinned destination":       {busy(), func(c *Cluster) { c.Pinned[2] = true }, "1>3:[1]"},
		"a queue that stays":         {busy(), func(c *Cluster) { c.Stays[1] = true }, "1>2:[2] 1>3:[3]"},
		"a large state":              {busy(), func(c *Cluster) { first(c).Families[0].StateBytes = 1 << 20 }, "1>2:[2] 1>3:[3]"},
		"a large backlog":            {busy(), func(c *Cluster) { first(c).Families[1].Bytes = 1 << 30 }, "1>2:[1] 1>3:[3]"},
		"others without room":        {busy(), func(c *Cluster) { c.Reports[1].Cores, c.Reports[2].Cores = 0.88, 0.88 }, ""},
		"a leader busy with logins":  {newSite(3, 100, 100, 100), func(c *Cluster) { c.Reports[0].Cores = 1 }, ""},
		"a family": {newSite(3, 4500, 4500), func(c *Cluster) {
			first(c).Families[0].Queues = []entry.QueueID{1, 7}
		}, "1>2:[1 7]"},
		"a busy loop": {busy(), func(c *Cluster) {
			first(c).Loop = 0.9
			for i := range c.Reports {
				c.Reports[i].Processors = 8
			}
		}, "1>2:[1] 1>3:[2]"},
		"a starved loop":         {newSite(3, 1000, 1000, 1000), func(c *Cluster) { first(c).Loop = 1 }, ""},
		"a flood":                {flooded(), nil, "1>2:[1]"},
		"a flood that stays":     {flooded(), func(c *Cluster) { c.Stays[1] = true }, "1>2:[2 3]"},
		"a harmless flood":       {flooded(), func(c *Cluster) { first(c).Delay = 0 }, ""},
		"a flood while starved":  {flooded(), func(c *Cluster) { c.Reports[0].IsStarved = true }, ""},
		"a flood beside no work": {flooded(), func(c *Cluster) { first(c).Families = first(c).Families[:1] }, ""},
	} {
		c := test.site.measure()
		if test.change != nil {
			test.change(&c)
		}
		if got := describe(Plan(c)); got != test.want {
			t.Errorf("%s: the plan is %q, want %q", name, got, test.want)
		}
	}
}

func TestBacklogsGoToBrokersWithRoom(t *testing.T) {
	for brokers, want := range map[int]string{3: "", 6: "1>4:[1 2]"} {
		s := newSite(brokers, times(4, 0)...)
		for i := range s.families {
			s.families[i].Bytes = 10 << 30
		}
		c := s.measure()
		for i := range c.Reports {
			c.Reports[i].DiskRoom = 70 << 30
		}
		for i := range 3 {
			c.Reports[i].DiskRoom = 30 << 30
		}
		for _, id := range []entry.GroupID{2, 3, 5, 6} {
			c.Pinned[id] = true
		}
		if got := describe(Plan(c)); got != want {
			t.Errorf("with %d brokers the plan is %q, want %q", brokers, got, want)
		}
	}
}

func TestOnePlanPutsAllBrokersToWork(t *testing.T) {
	for _, brokers := range []int{3, 6, 9} {
		s := newSite(brokers, times(18, 550)...)
		s.apply(Plan(s.measure()))
		reports, even := s.measure().Reports, 18*550*s.unitTime*(1+2*s.mirrors)/float64(brokers)
		for _, r := range reports {
			if r.Cores > 1.15*even {
				t.Errorf("among %d brokers, %s uses %.2f cores, want about %.2f", brokers, r.Broker, r.Cores, even)
			}
		}
	}
}

func TestStraysGoHomeUnlessTheyAreBusy(t *testing.T) {
	for work, want := range map[float64]string{0: "2>1:[2] 3>1:[3]", 500: "2>1:[2] 3>1:[3]", 2000: ""} {
		s := newSite(3, work, work, work)
		s.families[1].group, s.families[2].group = 2, 3
		c := s.measure()
		if moves := Plan(c); len(moves) > 0 {
			t.Errorf("without an order the plan is %q, want none", describe(moves))
		}
		c.Strays = []Strays{{Home: 1, Queues: []Stray{{2, 2}, {3, 3}}}}
		if got := describe(Plan(c)); got != want {
			t.Errorf("with %v units of work for each queue the plan is %q, want %q", work, got, want)
		}
	}
}

// The brokers' true costs differ from those that Plan assumes, each measurement is off by some percent, and no queue rests.
func TestAnySteadyLoadSettles(t *testing.T) {
	const phases, settling, rounds = 4, 20, 40
	for seed := range testsupport.Size[uint64](100, 20) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newSite([]int{3, 3, 5, 9}[random.IntN(4)], times(1+random.IntN(30), 0)...)
		s.noise, s.mirrors, s.unitTime = random, 0.2+0.7*random.Float64(), []float64{5e-6, 20e-6, 100e-6}[random.IntN(3)]
		for phase := range phases {
			peak := []float64{100, 3000, 30_000}[random.IntN(3)]
			for i := range s.families {
				s.families[i].Work = peak * random.Float64() * random.Float64()
			}
			visited, late := make(map[[2]int]bool), 0
			for round := range rounds {
				moves := Plan(s.measure())
				for _, m := range moves {
					for _, q := range m.Queues {
						visited[[2]int{int(q), int(m.From)}] = true
						if visited[[2]int{int(q), int(m.To)}] && round >= settling {
							t.Fatalf("seed %d, phase %d, round %d: queue %d returns to group %d: %s", seed, phase, round, q, m.To, m.Reason)
						}
					}
				}
				if s.apply(moves) > 0 && round >= settling {
					late++
				}
			}
			if late > 1 { // Noise may lift one strain over its threshold late.
				t.Errorf("seed %d, phase %d: %d plans have moved queues after %d rounds, want the cluster settled", seed, phase, late, settling)
			}
		}
	}
}
