package linkstate

import (
	"errors"
	"maps"
	"slices"
)

// These are the errors of State.Assign.
var (
	ErrOutdated = errors.New("linkstate: the assignment has changed meanwhile")
	errMissing  = errors.New("linkstate: no assignment to delete")
)

// State owns the assignments of links, and the list of brokers that take no links.
type State struct {
	assigned  map[LinkID]Assignment
	withdrawn map[string]bool
	version   uint64 // local to this replica
}

// New returns a state without assignments.
func New() *State {
	return &State{assigned: make(map[LinkID]Assignment), withdrawn: make(map[string]bool)}
}

// Version returns a number that rises when the result of Assignments or Withdrawn changes.
func (s *State) Version() uint64 { return s.version }

// Assignments returns a copy of all assignments.
func (s *State) Assignments() map[LinkID]Assignment { return maps.Clone(s.assigned) }

// Withdrawn returns the sorted names of the brokers that take no links.
func (s *State) Withdrawn() []string { return slices.Sorted(maps.Keys(s.withdrawn)) }

// Assignment returns a link's assignment, or the zero value.
func (s *State) Assignment(id LinkID) Assignment { return s.assigned[id] }

// Len returns the number of assignments.
func (s *State) Len() int { return len(s.assigned) }

// Assign replaces a link's assignment, or deletes it if next.Broker is "". A late decision must not replace a newer
// one. So the parameter "replaces" must be the number of the current assignment, or 0 if there is none.
func (s *State) Assign(id LinkID, replaces uint64, next Assignment) error {
	switch old, there := s.assigned[id]; {
	case old.Number != replaces:
		return ErrOutdated
	case next.Broker != "":
		s.assigned[id] = next
	case !there:
		return errMissing
	default:
		delete(s.assigned, id)
	}
	s.version++
	return nil
}

// SetWithdrawn records whether a broker refuses links.
func (s *State) SetWithdrawn(broker string, withdrawn bool) (changed bool) {
	switch {
	case s.withdrawn[broker] == withdrawn:
		return false
	case withdrawn:
		s.withdrawn[broker] = true
	default:
		delete(s.withdrawn, broker)
	}
	s.version++
	return true
}

// Clear forgets all assignments and withdrawn brokers. It doesn't raise Version, so a reader would miss the change.
// Call it only before s has readers.
func (s *State) Clear() {
	clear(s.assigned)
	clear(s.withdrawn)
}

// Replace prepares s, which was restored from a checkpoint, to replace the old state. It raises Version above the
// old state's, so that readers notice the change.
func (s *State) Replace(old *State) { s.version += old.version + 1 }
