package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// HasDemand reports whether a queue has no ready message but has a consumer, of priority 0 or more,
// that could receive one. Only then does a federated queue take messages from its upstreams. Links
// consume with a negative priority, so that the demand of one link never starts another link.
func (d *Dispatcher) HasDemand(q entry.QueueID) bool {
	dq := d.find(q)
	if dq == nil || dq.ready() > 0 || dq.state.settings.Paused {
		return false
	}
	// serviceQueue has one list of consumers for each priority, highest first.
	for _, l := range dq.serviceQueue {
		if l.priority < 0 {
			break
		}
		for c := l.first; c != nil; c = c.next {
			if c.canReceive() && !c.channel.full() {
				return true
			}
		}
	}
	return false
}
