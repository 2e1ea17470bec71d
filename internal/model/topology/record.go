package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// swapRecord is a compare-and-swap on a hidden parameter: see parameters.State.Record.
type swapRecord struct {
	old   parameters.Parameter
	value string
}

func (o swapRecord) apply(s *State, fx *Effects) OpResult {
	stored, there := s.parameters.Get(&o.old)
	if !there || stored.Value != o.old.Value {
		return OpResult{Code: Missing, Name: o.old.Name}
	}
	stored.Value = o.value
	fx.noteParameter(&o.old)
	return s.storeParameter(&o.old, stored)
}

// AppendSwapRecord replaces the value of a record or of a trace's parameter, or deletes it if value is "".
// The parameter keeps its owner and revision, so a link that it defines does not restart. The
// result is Missing if the parameter no longer has the value old.Value.
func AppendSwapRecord(dst []byte, old parameters.Parameter, value string) []byte {
	return varint.AppendBytes(appendParameter(dst, opSwapRecord, &old), value)
}
