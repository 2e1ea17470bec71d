package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
)

// plan is what a seed decides before its run begins.
type plan struct {
	founders, joiners int
	founding          string // broker.Config.Founders
	groups            int
	publishTimeout    time.Duration
	syncTime          time.Duration // the longest usual one
	gap               time.Duration // the longest time between two faults
	storm             time.Duration // how long the phase Stormy lasts
	observed          bool          // events, the firehose and a trace are on
	troupes           []stage.Troupe
	// A run has only some kinds of faults. With all of them, each would be too rare to meet itself.
	faults []fault
}

// Every quietEvery-th seed has no faults, because only then must the queues' totals balance.
const quietEvery = 50

const observedEvery = 4

func drawPlan(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 2))
	p := plan{
		founders:       oneOf(random, 1, 3, 3, 3, 3, 3, 3, 5),
		groups:         oneOf(random, 2, 3),
		publishTimeout: oneOf(random, stage.ShortTimeout, 30*time.Second),
		syncTime:       oneOf(random, time.Millisecond, 8*time.Millisecond, 30*time.Millisecond),
		gap:            oneOf(random, 2*time.Second, 4*time.Second, 8*time.Second),
		storm:          *stormLength,
		observed:       seed%observedEvery == 0,
	}
	if p.founders == 3 {
		p.joiners = random.IntN(2)
	}
	for _, f := range faults {
		if random.IntN(3) == 0 && f.needs <= p.founders {
			p.faults = append(p.faults, f)
		}
	}
	if seed%quietEvery == 0 {
		p.joiners = 0
		p.faults = nil
	}
	if *onlyFaults != "" {
		p.faults = named(faults, *onlyFaults, faultName)
		for _, f := range p.faults {
			p.founders = max(p.founders, f.needs)
		}
		if len(p.faults) == 0 {
			p.joiners = 0
		}
	}
	p.troupes = troupes
	if *onlyTroupes != "" {
		p.troupes = named(troupes, *onlyTroupes, troupeName)
	}
	return p
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

// named returns the elements that a flag names.
func named[T any](all []T, flag string, name func(T) string) []T {
	return slices.DeleteFunc(slices.Clone(all), func(element T) bool { return !slices.Contains(strings.Split(flag, ","), name(element)) })
}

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
func troupeName(t stage.Troupe) string { return t.Name }

func (p plan) String() string {
	var names []string
	for _, f := range p.faults {
		names = append(names, f.name)
	}
	return fmt.Sprintf("%d+%d brokers, %d groups, publish timeout %v, syncs up to %v, faults up to %v apart: %s",
		p.founders, p.joiners, p.groups, p.publishTimeout, p.syncTime, p.gap, strings.Join(names, ","))
}
