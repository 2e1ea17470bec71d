package listeners

import "github.com/mirrormq/mirrormq/internal/model/protocolconf"

// Rows returns the descriptions of the broker's listeners. Unlike Describe, it includes the suspended ones.
func (s *Set) Rows() (rows []protocolconf.Listener) {
	for _, l := range s.bound.All() {
		rows = append(rows, l.kind.row())
	}
	return rows
}
