package links

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/linkstate"
)

// standing is a broker's state, which decides what the topology's leader may do with the broker's links.
type standing uint8

const (
	// absent: the broker is unreachable, but its lease may still be valid. It keeps its links.
	absent standing = iota
	// available: the broker takes links.
	available
	// leaving: the broker is reachable but drained or withdrawn. It gives up its links.
	leaving
	// expired: the broker has been unreachable for so long that it has stopped its links.
	expired
)

// wanted is a link that needs a broker.
type wanted struct {
	id     linkstate.LinkID
	finite bool // see Spec.Finite
}

// change replaces a link's assignment. Its fields are the arguments of topology.AppendAssignLink.
type change struct {
	id       linkstate.LinkID
	replaces uint64
	broker   string
	revoked  bool
}

// assign returns the next steps towards an even spread of the links over the available brokers. It is
// a pure function. With rebalance unset, it takes no link from an available broker.
//
// A link never goes straight from one broker to another. First, assign revokes the assignment. Then the
// old broker deletes the assignment, or assign replaces the assignment if that broker is still expired.
// Revoking comes first even for an expired broker, because that broker may come back while the change
// is being committed.
func assign(links []wanted, assigned map[linkstate.LinkID]linkstate.Assignment, brokers map[string]standing, rebalance bool) (changes []change) {
	load := loadOf(links, assigned, brokers)
	needed := make(map[linkstate.LinkID]bool, len(links))
	for _, l := range links {
		needed[l.id] = true
		switch a, has := assigned[l.id]; {
		case len(load) == 0: // No other broker could run the link.
		case !has || (a.Revoked && brokers[a.Broker] == expired):
			changes = append(changes, change{id: l.id, replaces: a.Number, broker: load.take()})
		case a.Revoked:
			rebalance = false // Don't rebalance yet: the loads will change when this link gets its new broker.
		case brokers[a.Broker] == expired || brokers[a.Broker] == leaving:
			changes = append(changes, change{l.id, a.Number, a.Broker, true})
		}
	}
	// A broker that is alive deletes the assignments of deleted links itself.
	for _, id := range base.Sorted(maps.Keys(assigned), linkstate.LinkID.Compare) {
		switch a := assigned[id]; {
		case needed[id] || brokers[a.Broker] != expired:
		case a.Revoked:
			changes = append(changes, change{id: id, replaces: a.Number})
		default:
			changes = append(changes, change{id, a.Number, a.Broker, true})
		}
	}
	if rebalance && len(changes) == 0 && len(load) > 0 {
		return load.even(links, assigned)
	}
	return changes
}

// load holds the number of links of each available broker.
type load map[string]int

func loadOf(links []wanted, assigned map[linkstate.LinkID]linkstate.Assignment, brokers map[string]standing) load {
	counts := make(load)
	for name, s := range brokers {
		if s == available {
			counts[name] = 0
		}
	}
	for _, l := range links {
		if a, has := assigned[l.id]; has && !a.Revoked && brokers[a.Broker] == available {
			counts[a.Broker]++
		}
	}
	return counts
}

// order sorts brokers by load, and then by name.
func (l load) order(a, b string) int { return cmp.Or(cmp.Compare(l[a], l[b]), cmp.Compare(a, b)) }

func (l load) least() string { return slices.MinFunc(slices.Collect(maps.Keys(l)), l.order) }

// take adds a link to the broker that has the fewest, and returns that broker.
func (l load) take() string {
	name := l.least()
	l[name]++
	return name
}

// even balances the loads so that they will differ by at most one. It revokes as few links as possible.
func (l load) even(links []wanted, assigned map[linkstate.LinkID]linkstate.Assignment) (changes []change) {
	movable := make(map[string][]linkstate.LinkID)
	for _, link := range links {
		if broker := assigned[link.id].Broker; !link.finite && l[broker] > 0 {
			movable[broker] = append(movable[broker], link.id)
		}
	}
	for len(movable) > 0 {
		from := slices.MaxFunc(slices.Collect(maps.Keys(movable)), l.order)
		if l[from]-l[l.least()] <= 1 {
			break
		}
		id := movable[from][0]
		changes = append(changes, change{id, assigned[id].Number, from, true})
		l[from]--
		l.take()
		if movable[from] = movable[from][1:]; len(movable[from]) == 0 {
			delete(movable, from)
		}
	}
	return changes
}
