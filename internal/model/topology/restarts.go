package topology

import "encoding/binary"

// As in RabbitMQ, non-durable (transient) exchanges are deleted when the whole cluster restarts. Each starting
// broker may submit that deletion, but it must happen only once. So the state counts the restarts.

// Restarts returns the number of whole-cluster restarts that deleted the non-durable exchanges.
func (s *State) Restarts() uint64 { return s.restarts }

// HasTransient reports whether there are exchanges that aren't durable. O(exchanges).
func (s *State) HasTransient() bool {
	for _, h := range s.vhosts {
		for _, x := range h.exchanges {
			if !x.Durable {
				return true
			}
		}
	}
	return false
}

type forgetTransient struct{ restarts uint64 }

func (o forgetTransient) apply(s *State, fx *Effects) OpResult {
	if o.restarts < s.restarts {
		return OpResult{Code: Exists}
	}
	deleteTransient{}.apply(s, fx)
	s.restarts = o.restarts + 1
	return OpResult{}
}

// AppendForgetTransient deletes all non-durable exchanges, and counts a restart. Pass the current value of
// State.Restarts. Only the first op with that value takes effect, so a later op can't delete exchanges that clients
// have declared in the meantime.
func AppendForgetTransient(dst []byte, restarts uint64) []byte {
	return binary.AppendUvarint(append(dst, byte(opForgetTransient)), restarts)
}
