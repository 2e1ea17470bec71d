package messaging

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// protocolCounts holds a broker's counts for each protocol. The key is the protocol's label in the metrics.
type protocolCounts map[string]figures.Protocol

// add adds the counters of a connection.
func (all protocolCounts) add(c *Connection, sum *totals) {
	p := all[c.countsAs]
	p.Counters.Add(&sum.counts)
	p.Published.Add(&sum.published)
	all[c.countsAs] = p
}

// countedByProtocol returns the open connections, and the counters of the ended ones by protocol.
func (r *connections) countedByProtocol() ([]*Connection, protocolCounts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.mu.open)), maps.Clone(r.mu.endedByProtocol)
}

// CountProtocols returns the counts of each protocol that has had a client, by its label. O(channels).
func (s *Service) CountProtocols() map[string]figures.Protocol {
	open, all := s.connections.countedByProtocol()
	for _, c := range open {
		all.add(c, new(c.counters.totals()))
		p := all[c.countsAs]
		p.Consumers += c.consumers.countConsumers()
		for _, ch := range c.channels.open() {
			counts, _, _ := c.counters.figuresOf(ch)
			// A channel counts as a publisher if it has published, or if the stream protocol has declared it as one.
			if _, declared := ch.sink.(PublisherSink); declared || counts.Publish > 0 {
				p.Publishers++
			}
		}
		all[c.countsAs] = p
	}
	return all
}
