package messaging

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// unprovedRoute is the route of a publish that is submitted although the topology may be outdated. The zero value stands
// for a route that needs no check.
type unprovedRoute struct {
	route *route
	proof *freshness.Proof // nil if the publish names its queue
}

// unprovedRoutes holds those of a submission, which must be checked before its answer.
type unprovedRoutes struct {
	named, ahead routeList
	// admission belongs to the first proof of the routes in ahead, and proof is the last one.
	admission uint64
	proof     *freshness.Proof
}

func (u *unprovedRoutes) add(r unprovedRoute) {
	if r.proof == nil {
		u.named.add(r.route)
		return
	}
	if u.proof != r.proof && u.isProved() { // A long transaction need not keep all its routes.
		*u = unprovedRoutes{named: u.named}
	}
	u.ahead.add(r.route)
	u.admission, u.proof = cmp.Or(u.admission, r.proof.Admission()), r.proof
}

// size estimates the bytes of the routes that no cache may hold any more. Each message may have one of its own.
func (u *unprovedRoutes) size() int { return routeBytes * len(u.ahead.earlier) }

// isProved reports whether the routes that went ahead are known to have been current.
func (u *unprovedRoutes) isProved() bool { return u.proof == nil || u.proof.Kept(u.admission) }

// checkAhead waits for the proof. If this broker was skipped, only a route that has really changed is errOutdated. Most
// changes concern other queues, and must not fail a publish.
func (u *unprovedRoutes) checkAhead(s *submitter, evenIfPartitioned bool) error {
	s.awaitDone(&refresh{done: u.proof.Done(), since: time.Now()}, evenIfPartitioned)
	if u.isProved() {
		return nil
	}
	if !base.IsClosed(u.proof.Done()) || u.ahead.any(s, leadsElsewhere) {
		return errOutdated
	}
	return nil
}

// checkNames must follow if the group has lost a queue, because a new one may have its name. The message was then meant for
// that one, and must not be confirmed. It returns errOutdated in that case, or if the refresh fails.
func (u *unprovedRoutes) checkNames(s *submitter) error {
	patience := gateway.CallTimeout
	if s.service.isPartitioned() {
		patience = shortPatience
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if s.service.metadata.Refresh(ctx) != nil || u.named.any(s, isReplaced) {
		return errOutdated
	}
	return nil
}

// isReplaced reports whether a route's name belongs to another queue now.
func isReplaced(state *topology.State, vhost string, r *route) bool {
	now, _, _ := state.RouteMessage(vhost, nil, topology.Message{Key: r.key}, nil) // A lost vhost has no queue.
	return len(now) > 0 && !r.reaches(now[0])
}

// leadsElsewhere reports whether a route has other queues now. A message's headers are gone by then, so a route that
// depends on them counts as changed if any of its exchanges has.
func leadsElsewhere(state *topology.State, vhost string, r *route) bool {
	if r.isOfMessage {
		return !r.basis.IsCurrent()
	}
	now, varies, err := state.RouteMessage(vhost, r.exchange, topology.Message{Key: r.key}, nil)
	isNew := func(q *topology.Queue) bool { return !r.reaches(q) }
	return err != nil || varies || len(now) != int(r.fanout) || slices.ContainsFunc(now, isNew)
}

// routeList holds routes. Another goroutine than the reader may use only their fields that never change.
type routeList struct {
	last    *route // spares the usual submission an allocation
	earlier []*route
}

// add ignores nil.
func (l *routeList) add(r *route) {
	if r == nil || r == l.last {
		return
	}
	if l.last != nil {
		l.earlier = append(l.earlier, l.last)
	}
	l.last = r
}

// any reports whether a condition holds for one of the routes. REQUIRES: the list is not empty.
func (l *routeList) any(s *submitter, condition func(state *topology.State, vhost string, r *route) bool) (found bool) {
	s.service.metadata.View(func(state *topology.State) {
		holds := func(r *route) bool { return condition(state, s.outbox.client.vhost, r) }
		found = holds(l.last) || slices.ContainsFunc(l.earlier, holds)
	})
	return found
}
