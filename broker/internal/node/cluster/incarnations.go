package cluster

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
)

// peersFile, in the data directory, stores the other brokers' incarnations (the ids of their data
// directories) by name. Without this file, a broker that lost its data while this broker was down
// would be mistaken for a new broker.
const peersFile = "peers.json"

func readIncarnations(data Directory) (map[string]uint64, error) {
	incarnations := make(map[string]uint64)
	err := data.readJSON(peersFile, &incarnations)
	return incarnations, err
}

// save persists the incarnations. It fsyncs, so it must not be called under a lock or on a group's
// loop.
func (p *peers) save() {
	if err := p.store(); err != nil {
		p.logger.Error("can't save the incarnations of other brokers", "err", err)
	}
}

// store is like save, but returns the error.
func (p *peers) store() error {
	p.saving.Lock()
	defer p.saving.Unlock()
	incarnations := p.knownIncarnations()
	if maps.Equal(incarnations, p.saved) {
		return nil
	}
	if err := p.data.writeJSON(peersFile, incarnations); err != nil {
		return err
	}
	p.saved = incarnations
	return nil
}

func (p *peers) knownIncarnations() map[string]uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.mu.incarnations)
}

// record stores a broker's incarnation unless one is already known. It returns the previously known
// incarnation, or 0.
func (p *peers) record(name string, incarnation uint64) (known uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if known = p.mu.incarnations[name]; known == 0 {
		p.mu.incarnations[name] = incarnation
	}
	return known
}

// shareIncarnations sends the known incarnations to a broker. The receiver needs them if it first
// meets a third broker after that broker has lost its data. Without them, the receiver would
// mistake the third broker for a new one.
func (c *Cluster) shareIncarnations(to string) {
	for name, incarnation := range base.InKeyOrder(c.peers.knownIncarnations()) {
		if name != to {
			c.SendTo(to, gateway.ToGateway, gateway.NewIncarnation(name, incarnation))
		}
	}
}

// receiveIncarnation handles one broker's report of another broker's incarnation. The report is used
// only if this broker knows no incarnation for that name. Reports about brokers that joined after the
// cluster was created are ignored, because the member list records their incarnations.
func (c *Cluster) receiveIncarnation(from, name string, incarnation uint64) {
	if name == c.Layout.self || !slices.Contains(c.Layout.Names(), name) || c.Layout.joinedIncarnation(name) != 0 {
		return
	}
	known := c.peers.record(name, incarnation)
	switch {
	case known == 0:
		c.Spawn(c.peers.save)
	case known != incarnation && !IsReplacement(known) && !IsReplacement(incarnation):
		c.Logger.Error("two brokers disagree on a third broker's incarnation: one of the two first met the third broker after that broker had lost its data",
			"broker", name, "incarnation known here", known, "reported incarnation", incarnation, "reported by", from)
	}
}
