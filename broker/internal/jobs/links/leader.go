package links

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

const (
	// reassignAfter is how long a broker must be unreachable before its links go to other brokers.
	reassignAfter = 15 * time.Second
	// inheritedLease is how long a new leader waits before it takes links away from unreachable
	// brokers. The previous leader may have renewed those brokers' leases right up to the election.
	inheritedLease = leaseTime + 3*time.Second
	// rebalanceAfter is how long all brokers' standings (available, absent and so on) must stay the
	// same before running links move to even out the load. Without the delay, a broker that comes and
	// goes would keep links moving.
	rebalanceAfter = 10 * time.Second
)

// leader holds what the topology's leader remembers about the brokers during one term. It reads no
// clock.
type leader struct {
	term    uint64
	elected time.Time
	// removed holds the former members that still have links, with the time at which the leader
	// noticed each removal.
	removed map[string]time.Time
	brokers map[string]standing
	changed time.Time // when the field brokers last changed
}

// decide returns the changes to commit. term and unreachable come from Replica.
func (l *leader) decide(now time.Time, term uint64, v *view, unreachable map[string]time.Time) []change {
	if term != l.term {
		*l = leader{term: term, elected: now, removed: make(map[string]time.Time)}
	}
	if term == 0 || v.members == nil {
		return nil
	}
	if brokers := l.standings(now, v, unreachable); !maps.Equal(brokers, l.brokers) {
		l.brokers, l.changed = brokers, now
	}
	return assign(v.wanted, v.assigned, l.brokers, now.Sub(l.changed) >= rebalanceAfter)
}

func (l *leader) standings(now time.Time, v *view, unreachable map[string]time.Time) map[string]standing {
	lostSince := func(since time.Time) standing {
		if since.IsZero() {
			since = l.elected
		}
		if now.Sub(since) >= reassignAfter && now.Sub(l.elected) >= inheritedLease {
			return expired
		}
		return absent
	}
	brokers := make(map[string]standing)
	for _, m := range v.members.Brokers {
		switch since, isLost := unreachable[m.Name]; {
		case m.State == memberlist.Removed:
			continue
		case isLost:
			brokers[m.Name] = lostSince(since)
		case m.State != memberlist.Active || slices.Contains(v.withdrawn, m.Name):
			brokers[m.Name] = leaving
		default:
			brokers[m.Name] = available
		}
		delete(l.removed, m.Name)
	}
	for _, a := range v.assigned {
		if _, listed := brokers[a.Broker]; !listed {
			if l.removed[a.Broker].IsZero() {
				l.removed[a.Broker] = now
			}
			brokers[a.Broker] = lostSince(l.removed[a.Broker])
		}
	}
	return brokers
}
