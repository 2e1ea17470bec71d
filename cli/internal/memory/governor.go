package memory

import "time"

const (
	// period is the sampling interval while the program is busy. Memory is released after quietPeriods
	// consecutive quiet intervals. By then a broker has dropped its short-lived caches.
	period       = time.Second
	quietPeriods = 5
	// quietBytes is the allocation limit, in bytes, up to which a period counts as quiet.
	quietBytes = 3 << 20
	// Memory is released only if the process has grown by 25% plus minGrowth bytes since the last
	// release. The threshold is proportional because a garbage collection costs more on a larger heap.
	minGrowth = 6 << 20
)

// action is the governor's decision after a sample.
type action int

const (
	wait    action = iota // sample again after a period
	release               // release memory, then sleep
	sleep                 // wait for the next garbage collection
)

// governor decides when to release memory. The zero value is ready to use.
type governor struct {
	allocated uint64 // total bytes allocated at the last sample
	quiet     int    // consecutive quiet periods
	baseline  uint64 // fewest bytes held since the last release
}

// observe processes one sample. A program that is starved of CPU allocates as little as an idle one.
// But a starved program does not count as quiet, because a garbage collection would stop it for a
// large part of a second.
func (g *governor) observe(u usage, starved bool) action {
	allocated := u.allocated - g.allocated
	g.allocated, g.baseline = u.allocated, min(g.baseline, u.held)
	if allocated > quietBytes || starved {
		g.quiet = 0
		return wait
	}
	if g.quiet++; g.quiet < quietPeriods {
		return wait
	}
	g.quiet = 0
	if u.held < g.baseline+g.baseline/4+minGrowth {
		return sleep
	}
	return release
}

func (g *governor) released(after usage) { g.allocated, g.baseline = after.allocated, after.held }

// freed makes memory that is no longer used count as growth does.
func (g *governor) freed(bytes uint64) { g.baseline -= min(bytes, g.baseline) }
