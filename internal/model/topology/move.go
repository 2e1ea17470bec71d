package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A move of messages is stored as a parameter that has an owner and the component MoveComponent. The
// parameter's value also holds the move's progress.

// Moves returns the parameters of all moves, sorted by vhost and name. O(vhosts + parameters).
func (s *State) Moves() (list []Parameter) {
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		var names []string
		for key := range s.vhosts[vhost].parameters {
			if key.component == MoveComponent {
				names = append(names, key.name)
			}
		}
		slices.Sort(names)
		for _, name := range names {
			list = append(list, s.Move(vhost, name))
		}
	}
	return list
}

// Move returns the parameter of a move. The value is "" if the move does not exist.
func (s *State) Move(vhost, name string) Parameter {
	p := Parameter{Vhost: vhost, Component: MoveComponent, Name: name}
	stored := s.parametersOf(&p)[p.key()]
	p.Value, p.Owner = stored.value, stored.owner
	return p
}

type updateMove struct {
	old   Parameter
	value string
}

func (o updateMove) apply(s *State, fx *Effects) OpResult {
	stored, there := s.parametersOf(&o.old)[o.old.key()]
	if !there || stored.value != o.old.Value {
		return OpResult{Code: Missing, Name: o.old.Name}
	}
	stored.value = o.value
	fx.noteParameter(&o.old)
	return s.storeParameter(&o.old, stored)
}

// AppendUpdateMove replaces the value of a move's or a trace's parameter, or deletes it if value is "".
// The parameter keeps its owner and revision, so the link that runs the move does not restart. The
// result is Missing if the parameter no longer has the value old.Value. REQUIRES: LinkLevel.
func AppendUpdateMove(dst []byte, old Parameter, value string) []byte {
	return varint.AppendBytes(appendParameter(dst, opUpdateMove, &old), value)
}
