package stage

import (
	"slices"
	"time"
)

// Pace makes publishers send few messages between the faults, and many right before them. Most of a run's CPU
// time goes into messages, and those that no fault meets find little. The zero value changes no pause.
type Pace struct {
	// Faults are the world's times at which faults are due, in order.
	Faults []time.Duration
	// Lead is about the time from a publish to its promise.
	Lead time.Duration
	// Stretch multiplies the publishers' pauses.
	Stretch int
}

// Gap returns the bounds of a publisher's next pause, given its longest pause at the full rate.
func (a *Actor) Gap(longest time.Duration) (low, high time.Duration) {
	if a.Phase() >= Calm && !a.progressed.Load() { // The run waits for this publisher.
		return 0, longest
	}
	pace, now := a.Pace, a.World.Now()
	longest *= time.Duration(max(pace.Stretch, 1))
	next, _ := slices.BinarySearch(pace.Faults, now+2*pace.Lead)
	if next == len(pace.Faults) || pace.Faults[next] > now+longest || a.Chance(2) {
		return 0, longest
	}
	left := pace.Faults[next] - now
	return left - pace.Lead, left
}
