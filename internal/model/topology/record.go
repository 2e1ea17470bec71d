package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A record is a hidden parameter that the broker keeps for its own work. Moves of messages, the positions of shovels and
// static shovels have the component RecordComponent, whose stored name is older than the last two. Package links
// gives them their meaning. Traces have a component of their own.

// Records returns the records of all vhosts, sorted by vhost and name. O(vhosts + parameters).
func (s *State) Records() (list []Parameter) {
	for _, vhost := range slices.Sorted(maps.Keys(s.vhosts)) {
		var names []string
		for key := range s.vhosts[vhost].parameters {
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
	stored := s.parametersOf(&p)[p.key()]
	p.Value, p.Owner = stored.value, stored.owner
	return p
}

type swapRecord struct {
	old   Parameter
	value string
}

func (o swapRecord) apply(s *State, fx *Effects) OpResult {
	stored, there := s.parametersOf(&o.old)[o.old.key()]
	if !there || stored.value != o.old.Value {
		return OpResult{Code: Missing, Name: o.old.Name}
	}
	stored.value = o.value
	fx.noteParameter(&o.old)
	return s.storeParameter(&o.old, stored)
}

// AppendSwapRecord replaces the value of a record or of a trace's parameter, or deletes it if value is "".
// The parameter keeps its owner and revision, so a link that it defines does not restart. The
// result is Missing if the parameter no longer has the value old.Value.
func AppendSwapRecord(dst []byte, old Parameter, value string) []byte {
	return varint.AppendBytes(appendParameter(dst, opSwapRecord, &old), value)
}
