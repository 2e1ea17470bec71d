package peers

import "github.com/mirrormq/mirrormq/broker/internal/node/placement"

// A recovery gives up the data of the brokers that a group has lost: see package recovery. If such a data directory
// returns, its replicas still believe in the group's former voters. So it counts as wiped: no broker takes its raft
// messages or its heartbeats, and peermsg.Wiped tells it to stop.

// isAbandoned reports whether a recovery has given up the data directory with the given incarnation. isKnown says
// that it is the directory which this broker has on record for the name.
func (t *Table) isAbandoned(name string, incarnation uint64, isKnown bool) bool {
	b := t.layout.Members().Named(name)
	if b == nil || b.Abandoned == 0 {
		return false
	}
	if placement.IsReplacement(incarnation) { // It is also the raft id.
		return incarnation == b.Abandoned
	}
	return isKnown
}

// IsAbandoned reports whether a broker is reachable, with data that a recovery has given up.
func (t *Table) IsAbandoned(name string) bool { return t.get(name).isAbandoned }

// ShutOutAbandoned must follow each change of the layout. It ends the trust in the brokers whose data a recovery has
// given up, and returns their names. Such a broker may have connected before this one has learned of the recovery.
func (t *Table) ShutOutAbandoned() (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, name := range t.layout.Names() {
		peer := t.mu.byName[name]
		if peer != nil && peer.state == peerTrusted && t.isAbandoned(name, peer.incarnation, true) {
			peer.state, peer.isAbandoned = peerWiped, true
			names = append(names, name)
		}
	}
	return names
}
