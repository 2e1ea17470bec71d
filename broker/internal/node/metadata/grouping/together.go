package grouping

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/balance"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A new queue has no bindings yet, so its vhost is the best guess at the queues that will share its messages.

// fullGroup is how many queues of a vhost a group takes before the next group does. A group's checkpoint, and the pause
// after the loss of its leader, grow with its queues. So a large vhost still fills all groups evenly.
const fullGroup = 1000

// joinsVhost reports whether a queue belongs with the other queues of its vhost.
func (a *Assigner) joinsVhost(q *topology.Queue) bool {
	return !a.isEven && !q.IsStream() && queueargs.LeaderLocator(q) == nil
}

// homeAmong returns the group for a vhost's next queue: the one with most of the vhost's queues that is not full, and
// else the first of the emptiest. The result doesn't depend on the declaring broker, so an application's instances
// agree on it.
func homeAmong(groups []entry.GroupID, ofVhost, inAll func(entry.GroupID) int) entry.GroupID {
	return slices.MinFunc(groups, func(a, b entry.GroupID) int {
		return cmp.Or(
			cmp.Compare(ofVhost(a)/fullGroup, ofVhost(b)/fullGroup),
			cmp.Compare(ofVhost(b), ofVhost(a)),
			cmp.Compare(inAll(a), inAll(b)),
		)
	})
}

// strays lists the chosen queues that are apart from most queues of their vhost. It leaves out the vhosts that don't fit
// into one group. It takes O(queues) time.
func (a *Assigner) strays(s *topology.State, isChosen func(*topology.Queue) bool) (all []balance.Strays) {
	registry, groups := s.Registry(), byLeader(a.layout)
	if a.isEven || len(groups) == 1 {
		return nil
	}
	byVhost := make(map[string]*balance.Strays)
	for _, q := range registry.Unsorted() {
		if q.InMemory() {
			continue
		}
		vhost := byVhost[q.Vhost]
		if vhost == nil {
			vhost = &balance.Strays{Home: wholeHome(registry, q.Vhost, groups)}
			byVhost[q.Vhost] = vhost
		}
		if vhost.Home != 0 && q.Group != vhost.Home && a.joinsVhost(q) && isChosen(q) {
			vhost.Queues = append(vhost.Queues, balance.Stray{ID: q.ID, Group: q.Group})
		}
	}
	for _, vhost := range base.InKeyOrder(byVhost) {
		if len(vhost.Queues) > 0 {
			all = append(all, *vhost)
		}
	}
	return all
}

// wholeHome returns the group for all queues of a vhost, or 0 if they are too many.
func wholeHome(r *topology.Registry, vhost string, groups []entry.GroupID) entry.GroupID {
	ofVhost, total := func(g entry.GroupID) int { return r.VhostQueuesIn(vhost, g) }, 0
	for _, g := range groups {
		total += ofVhost(g)
	}
	if total >= fullGroup {
		return 0
	}
	return homeAmong(groups, ofVhost, r.QueuesIn)
}

// Strays counts the queues that were declared apart from the others of their vhost, as by an older release, and have
// never moved. It takes O(queues) time.
func (a *Assigner) Strays() (n int) {
	a.topology.View(func(s *topology.State) {
		hasNeverMoved := func(q *topology.Queue) bool { return q.Arrival == 0 && !s.Registry().IsPinned(q.ID) }
		for _, vhost := range a.strays(s, hasNeverMoved) {
			n += len(vhost.Queues)
		}
	})
	return n
}

// byLeader returns the queue groups in the order of their preferred leaders. Most clients try the first broker first, so
// the first queues get their leader there.
func byLeader(layout *placement.Layout) []entry.GroupID {
	rank := func(g entry.GroupID) uint64 { return layout.NumberOf(layout.BrokersOf(g)[0]) }
	return slices.SortedStableFunc(layout.QueueGroups(), func(a, b entry.GroupID) int { return cmp.Compare(rank(a), rank(b)) })
}
