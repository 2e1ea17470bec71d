package parameters

import (
	"maps"
	"slices"
	"strings"
)

// A record is a hidden parameter that the broker keeps for its own work: for a move of messages, a shovel's
// position, or a static shovel (one from a broker's configuration). All three have the component RecordComponent,
// although that constant's value, "mirrormq-move", mentions only moves. Package links gives them their meaning.

// Records returns the records of all vhosts, sorted by vhost and name. O(vhosts + parameters).
func (s *State) Records() (list []Parameter) {
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		var names []string
		for key := range s.vhosts[vhost] {
			if key.component == RecordComponent {
				names = append(names, key.name)
			}
		}
		slices.Sort(names)
		for _, name := range names {
			list = append(list, s.Record(vhost, name))
		}
	}
	return list
}

// Record returns a parameter of RecordComponent. The value is "" if it does not exist.
func (s *State) Record(vhost, name string) Parameter {
	p := Parameter{Vhost: vhost, Component: RecordComponent, Name: name}
	stored := s.tableOf(&p)[p.key()]
	p.Value, p.Owner = stored.Value, stored.Owner
	return p
}

// PositionPrefix begins the names of the records that hold a shovel's position in a stream.
const PositionPrefix = "mirrormq-position-"

// RewindPositions gives all shovels the positions that they had in an earlier state.
func (s *State) RewindPositions(earlier *State) {
	isPosition := func(key parameterKey, _ Stored) bool {
		return key.component == RecordComponent && strings.HasPrefix(key.name, PositionPrefix)
	}
	for vhost, in := range s.vhosts {
		maps.DeleteFunc(in, isPosition)
		for key, stored := range earlier.vhosts[vhost] {
			if isPosition(key, stored) {
				in[key] = stored
			}
		}
	}
}
