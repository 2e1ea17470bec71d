package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// swapRecord is a compare-and-swap on a record. A record is a hidden parameter in which the brokers keep the state
// of their own work, such as the progress of a move or a shovel's position in a stream.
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
	fx.noteIfTraceParameter(&o.old)
	return s.storeParameter(&o.old, stored)
}

// AppendSwapRecord replaces the value of a record or of a trace's parameter, or deletes it if value is "". The result
// is Missing if the parameter no longer has the value old.Value.
//
// A record may also define a link, as the record of a move does, and a link restarts when its parameter gets a new
// revision number. This op keeps the parameter's owner and revision, so a link can save its progress and keep running.
func AppendSwapRecord(dst []byte, old parameters.Parameter, value string) []byte {
	return varint.AppendBytes(appendParameter(dst, opSwapRecord, &old), value)
}
