package memory

import "time"

const (
	// period is how often the program is looked at while it is busy, and calm for how many
	// periods it is to have allocated little before memory is given back: until then a broker
	// has dropped what it keeps for a while.
	period = time.Second
	calm   = 5
	// little is how many bytes a program that is calm allocates in a period.
	little = 3 << 20
	// worth is how much more than after the last time it has to hold, and a quarter: a
	// collection costs as much as there is in memory.
	worth = 6 << 20
)

// action is what follows from a look.
type action int

const (
	wait     action = iota // look again after a period
	giveBack               // then sleep
	sleep                  // until garbage was collected
)

// governor decides. Its zero value is for a program that has just begun.
type governor struct {
	allocated uint64 // at the last look
	calms     int    // looks in a row at little
	rest      uint64 // what the program held when it last gave memory back, or less
}

// look decides after a period. A starved program allocates little too, but is not calm: a
// collection would stop it for a large part of a second.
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
