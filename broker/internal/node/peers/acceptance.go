package peers

import "github.com/mirrormq/mirrormq/broker/internal/node/placement"

// Acceptance sorts the other listed brokers by what a founding broker knows of them.
type Acceptance struct {
	// Agreed brokers have accepted this one, and it has accepted them. Missing lists all others.
	Agreed, Missing []string
	// Away lists the missing brokers that are not connected.
	Away []string
	// IsDoubted is true if a connected broker has not accepted this one, or is a replacement. Only a cluster
	// that exists has replacements.
	IsDoubted bool
	// IsExpected is true if a broker with data has accepted this one. So the cluster exists already.
	IsExpected bool
}

// Acceptance returns what this founding broker knows of the others.
func (t *Table) Acceptance() (a Acceptance) {
	for _, name := range t.layout.Names() {
		if name == t.layout.Self() {
			continue
		}
		p := t.get(name)
		a.IsExpected = a.IsExpected || (p.accepts && p.hasData)
		a.IsDoubted = a.IsDoubted || (!p.accepts && p.state != peerAway) || placement.IsReplacement(p.incarnation)
		if p.accepts && p.state == peerTrusted {
			a.Agreed = append(a.Agreed, name)
			continue
		}
		a.Missing = append(a.Missing, name)
		if p.state == peerAway {
			a.Away = append(a.Away, name)
		}
	}
	return a
}

// AcceptedBy records that a peer has accepted this founding broker. applied is the peer's index in the topology's log.
func (t *Table) AcceptedBy(name string, applied uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.mu.byName[name]; p != nil {
		// A peer that this broker has met with other data may have accepted it while both were empty.
		wasReplaced := p.state == peerWiped && t.mu.incarnations[name] != 0
		p.accepts, p.hasData = true, applied > 0 && !wasReplaced
	}
}
