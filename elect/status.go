package elect

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Status describes a group's election state, for status output.
type Status struct {
	// Leader is the leader that this broker hears from, "" for none. Term is that leader's term.
	Leader string
	Term   uint64
	// Position is the end of the leader's log, from its last beat. It is zero if this broker leads.
	Position entry.Position
	// Heard is when this broker last heard from the leader. If there is no leader, Heard is when
	// leadership was lost.
	Heard time.Time
	// Round is the number of the open election round, 0 for none. Opened is when that round was opened.
	Round  uint64
	Opened time.Time
	// Positions lists the mirrors' log positions that are known in the open round, best first.
	Positions []MirrorPosition
}

// Status returns a copy of the current state.
func (e *Elector) Status() Status {
	v := Status{Leader: e.leader.name, Term: e.leader.term, Position: e.leader.position, Heard: e.leader.heardAt}
	if e.round != nil {
		v.Leader = ""
		v.Round, v.Opened = e.round.number, e.round.opened
		v.Positions = e.rankedPositions(e.lastInput)
	}
	return v
}
