package topology

import "github.com/mirrormq/mirrormq/internal/model/matching"

// IsDeadEnd reports whether the named exchange exists, and has neither a binding nor an alternate exchange with
// one. Such an exchange routes no message, whatever the message's keys and headers are. An exchange of
// RecentHistoryKind is never a dead end, because it routes to its history queue.
func (s *State) IsDeadEnd(vhost, name string) bool {
	v := s.vhosts[vhost]
	// The default exchange, named "", is no dead end: it routes by queue name, without bindings.
	if v == nil || name == "" || v.exchanges[name] == nil {
		return false
	}
	// Follow the chain of alternate exchanges. The loop also visits the exchanges that it adds to the set. The set
	// takes each exchange only once, so a circular chain ends too.
	var seen matching.SmallSet[*exchange]
	seen.Add(v.exchanges[name])
	for i := 0; i < seen.Len(); i++ {
		x := seen.At(i)
		if len(x.out) > 0 || x.history != "" { // x has bindings or a history queue.
			return false
		}
		if alternate := v.exchanges[x.alternate]; x.alternate != "" && alternate != nil {
			seen.Add(alternate)
		}
	}
	return true
}
