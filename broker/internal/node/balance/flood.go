package balance

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
)

const (
	// A family is a flood from floodWork on: 5,000 small messages or 20 MiB a second. It is quiet up to quietWork.
	floodWork = 10_000
	quietWork = floodWork / 20
	// FloodBytes is less than the bytes of a flood's entries in a second.
	FloodBytes = 128 << 10
	// floodDelay is the load.Group.Delay from which the quiet queues suffer.
	floodDelay = time.Millisecond
)

func isFlood(f load.Family) bool { return f.Work >= floodWork }
func isQuiet(f load.Family) bool { return f.Work > 0 && f.Work <= quietWork }

// nearsFlood and nearsQuiet leave room for the noise of the next measurement.
func nearsFlood(f load.Family) bool { return f.Work >= floodWork/2 }
func nearsQuiet(f load.Family) bool { return f.Work > 0 && f.Work <= 2*quietWork }

// admit notes that a group has a family, or will get it.
func (g *group) admit(f load.Family) {
	g.hasFlood = g.hasFlood || nearsFlood(f)
	g.hasQuiet = g.hasQuiet || nearsQuiet(f)
}

// suits reports whether a family can join a group, without bringing a flood and a quiet queue together.
func (g *group) suits(f load.Family) bool {
	meetsQuiet, meetsFlood := nearsFlood(f) && g.hasQuiet, nearsQuiet(f) && g.hasFlood
	return !g.isPinned && !meetsQuiet && !meetsFlood
}

// endFlood parts the floods of a group from its quiet queues. The side with fewer queues leaves, if it can.
func (m *model) endFlood(from *group) []Move {
	floods, quiet := from.side(isFlood), from.side(isQuiet)
	if len(floods) == 0 || len(quiet) == 0 || from.Delay < floodDelay || from.leader.IsStarved {
		return nil
	}
	sides := [][]load.Family{floods, quiet}
	if queuesIn(quiet) < queuesIn(floods) {
		slices.Reverse(sides)
	}
	for _, side := range sides {
		if to := m.refuge(from, side); to != nil {
			var moves []Move
			for _, f := range side {
				moves = withMove(moves, Move{f.Queues, from.ID, to.ID, "a busy queue delayed quiet ones"})
			}
			return moves
		}
	}
	return nil
}

func (g *group) side(is func(load.Family) bool) []load.Family {
	return slices.DeleteFunc(slices.Clone(g.Families), func(f load.Family) bool { return !is(f) })
}

func queuesIn(families []load.Family) (n int) {
	for _, f := range families {
		n += len(f.Queues)
	}
	return n
}

// refuge returns the least busy group that can take all the families, or nil.
func (m *model) refuge(from *group, families []load.Family) (best *group) {
	mustStay := func(f load.Family) bool { return !m.mayMove(f) || f.Bytes > maxBacklog }
	if queuesIn(families) > maxMoved || slices.ContainsFunc(families, mustStay) {
		return nil
	}
	for _, to := range m.groups {
		suitsAll := !slices.ContainsFunc(families, func(f load.Family) bool { return !to.suits(f) })
		if to != from && suitsAll && (best == nil || to.work < best.work) {
			best = to
		}
	}
	return best
}
