package memory

import "time"

const (
	// period is the sampling interval while the program is busy. calm is the number of consecutive
	// quiet periods before memory is released. By then a broker has dropped its short-lived caches.
	period = time.Second
	calm   = 5
	// little is the most that a program allocates in a quiet period, in bytes.
	little = 3 << 20
	// Memory is released only if it has grown by a quarter plus worth bytes since the last release.
	// The threshold scales because the cost of a collection grows with the heap.
	worth = 6 << 20
)

// action is the governor's decision after a sample.
type action int

const (
	wait     action = iota // sample again after a period
	giveBack               // release memory, then sleep
	sleep                  // wait for the next garbage collection
)

// governor decides when to release memory. The zero value is ready to use.
type governor struct {
	allocated uint64 // total bytes allocated at the last sample
	calms     int    // consecutive quiet periods
	rest      uint64 // fewest bytes held since the last release
}

// look processes one sample. A program that is starved of CPU also allocates little, but does not
// count as quiet: a collection would stop it for a large part of a second.
func (g *governor) look(u usage, starved bool) action {
	lately := u.allocated - g.allocated
	g.allocated, g.rest = u.allocated, min(g.rest, u.held)
	if lately > little || starved {
		g.calms = 0
		return wait
	}
	if g.calms++; g.calms < calm {
		return wait
	}
	g.calms = 0
	if u.held < g.rest+g.rest/4+worth {
		return sleep
	}
	return giveBack
}

func (g *governor) gaveBack(after usage) { g.allocated, g.rest = after.allocated, after.held }
