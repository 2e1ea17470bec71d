package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// plan is what a seed decides before its run begins.
type plan struct {
	founders, joiners int
	founding          string // broker.Config.Founders
	groups            int    // at first
	grows             bool   // the cluster chooses the number of groups
	badDisk           int    // the index of the only host whose disk may be damaged or lost
	publishTimeout    time.Duration
	syncTime          time.Duration // the longest usual one
	distance          time.Duration // the round trip between two brokers, besides the world's own delays
	gap               time.Duration // the longest time between two faults
	storm             time.Duration // how long the phase Stormy lasts
	stretch           int           // see stage.Pace
	observed          bool          // events, the firehose and a trace are on
	movesQueues       bool          // see stage.Stage.MovesQueues
	placesByLoad      bool          // the default placement; otherwise the queues go to the groups in turn
	troupes           []stage.Troupe
	configure         func(*broker.Config) // changes each broker's settings; may be nil
	// A run has only some kinds of faults. With all of them, each would be too rare to meet itself.
	faults []fault
	aims   []aim
	script []incident
}

// Every quietEvery-th seed has no faults, because only then must the queues' totals balance.
const quietEvery = 50

const observedEvery = 4

// In every distantEvery-th seed the brokers are far apart, so that mirrors confirm well before their leaders.
const distantEvery = 3

// In a third of the seeds the queues move all the time, and faults aim at those moves. That third is independent of the
// other kinds of seeds.
const movingEvery = 3

// In two of five seeds, the queues have the default placement.
func placesByLoad(seed uint64) bool { return seed%5 >= 3 }

func drawPlan(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 2))
	p := plan{
		founders:       oneOf(random, 1, 3, 3, 3, 3, 3, 3, 5),
		groups:         oneOf(random, 2, 3),
		publishTimeout: oneOf(random, stage.ShortTimeout, 30*time.Second),
		syncTime:       oneOf(random, time.Millisecond, 8*time.Millisecond, 30*time.Millisecond),
		gap:            oneOf(random, 2*time.Second, 3*time.Second, 5*time.Second),
		stretch:        oneOf(random, 1, 4, 4, 8, 8, 8, 8, 8),
		storm:          *stormLength,
		observed:       seed%observedEvery == 0,
		movesQueues:    (seed+seed/movingEvery)%movingEvery == 1 || *alwaysMoves,
		placesByLoad:   placesByLoad(seed),
		grows:          random.IntN(2) == 0,
	}
	if seed%distantEvery == 0 {
		p.distance = 10 * time.Millisecond
	}
	if p.founders == 3 {
		p.joiners = oneOf(random, 0, 0, 0, 1, 1, 2)
	}
	switch {
	case *onlyFaults != "":
		p.faults = named(faults, *onlyFaults, faultName)
		for _, f := range p.faults {
			p.founders = max(p.founders, f.needs)
		}
	case seed%quietEvery != 0:
		p.drawFaults(random)
	}
	if len(p.faults) == 0 {
		p.joiners = 0
		p.stretch = 1
	}
	if p.grows {
		p.groups = p.founders
	}
	p.badDisk = random.IntN(p.founders)
	p.drawAims(random)
	p.script = drawScript(seed, p)
	p.troupes = troupes
	if *onlyTroupes != "" {
		p.troupes = named(troupes, *onlyTroupes, troupeName)
	}
	return p
}

// drawFaults chooses a third of the kinds, and at least one that can aim.
func (p *plan) drawFaults(random *rand.Rand) {
	for len(p.sudden()) == 0 {
		p.faults = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return f.needs > p.founders || random.IntN(3) > 0 })
	}
}

// drawAims chooses about half of the aims that the plan's brokers and the flags allow.
func (p *plan) drawAims(random *rand.Rand) {
	if len(p.sudden()) == 0 {
		return
	}
	for _, a := range aims {
		chosen := random.IntN(2) == 0
		if *onlyAims != "" {
			chosen = lists(*onlyAims, a.name)
		}
		if *onlyFaults != "" && len(a.causes) > 0 {
			a.causes = named(a.causes, *onlyFaults, func(name string) string { return name })
			chosen = chosen && len(a.causes) > 0
		}
		if chosen && (p.founders > 1 || len(a.steps) > 0) {
			p.aims = append(p.aims, a)
		}
	}
	if p.movesQueues && *onlyAims == "" { // Half of the aimed faults then wait for a move. The movers cause those.
		atMoves := moveAim
		atMoves.causes = nil
		p.aims = append(p.aims, slices.Repeat([]aim{atMoves}, max(len(p.aims), 1))...)
	}
}

// sudden returns the plan's faults that can aim at a step.
func (p plan) sudden() []fault {
	return slices.DeleteFunc(slices.Clone(p.faults), func(f fault) bool { return !f.sudden })
}

// roundTrip returns about the longest time from a publish to its confirm, without faults.
func (p plan) roundTrip() time.Duration { return p.syncTime + p.distance + 3*time.Millisecond }

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// named returns the elements that a flag names.
func named[T any](all []T, flag string, name func(T) string) []T {
	return slices.DeleteFunc(slices.Clone(all), func(element T) bool { return !lists(flag, name(element)) })
}

func lists(flag, name string) bool { return slices.Contains(strings.Split(flag, ","), name) }

// checkNames returns an error unless a flag lists only names of the elements, and the further known names.
func checkNames[T any](all []T, flag string, name func(T) string, known ...string) error {
	for _, element := range all {
		known = append(known, name(element))
	}
	for wanted := range strings.SplitSeq(flag, ",") {
		if flag != "" && !slices.Contains(known, wanted) {
			return fmt.Errorf("unknown name %q: want some of %s", wanted, strings.Join(known, ","))
		}
	}
	return nil
}

func faultName(f fault) string         { return f.name }
func aimName(a aim) string             { return a.name }
func troupeName(t stage.Troupe) string { return t.Name }

func haveSameName(a, b aim) bool { return a.name == b.name }

func joinNames[T any](all []T, name func(T) string) string {
	var names []string
	for _, element := range all {
		names = append(names, name(element))
	}
	return strings.Join(names, ",")
}

func (p plan) String() string {
	groups := fmt.Sprint(p.groups, " groups")
	if p.grows {
		groups += " that grow"
	}
	if p.placesByLoad {
		groups += ", default placement"
	}
	if p.movesQueues {
		groups += ", moving queues"
	}
	return fmt.Sprintf("%d+%d brokers, %s, publish timeout %v, syncs up to %v, pauses times %d, faults up to %v apart: %s; aims: %s",
		p.founders, p.joiners, groups, p.publishTimeout, p.syncTime, max(p.stretch, 1), p.gap,
		joinNames(p.faults, faultName), joinNames(slices.CompactFunc(slices.Clone(p.aims), haveSameName), aimName))
}
