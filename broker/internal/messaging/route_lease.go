package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This broker's topology may lack a binding that another broker has already confirmed. So a publish is routed
// under a route lease, and waits if the broker has none: see route_lease.go in package metadata.
//
// A broker that is cut off gets no lease, and routes by the topology that it has. Such a publish is blind, unless a
// group will judge its route: see isBlind. The broker promises nothing for a blind publish.

// routeLease is the lease under which a publish was routed.
type routeLease struct {
	queue.RouteLease
	lasts bool
}

// awaitLease must precede the routing of each publish.
func (rt *router) awaitLease() (l routeLease) {
	metadata := rt.service.metadata
	l.RouteLease, l.lasts = metadata.RouteLease()
	if !l.lasts && !rt.service.isCutOff() {
		rt.submitter.waitFor(func() { l.RouteLease, l.lasts = metadata.AwaitRouteLease() })
	}
	return l
}

// isCutOff reports whether the other brokers may have added queues and bindings that this broker
// doesn't know.
func (s *Service) isCutOff() bool { return s.config.Cluster.LacksMajority(entry.Topology) }

// namesLease reports whether the publish that is arriving names its lease to a target, so that the group can
// refuse it. That needs a client that learns of the refusal.
func (ch *Channel) namesLease(t *target) bool {
	in := &ch.incoming
	if in.lease.Holder == 0 || ch.mode.Load() == modePlain || t.buffer.id >= entry.Volatile {
		return false
	}
	return !ch.conn.service.quorums.Load().BeforeCommit(t.required(in.options.MinQuorum))
}

// appendOrigin appends the ops that precede the enqueue of the publish that is arriving.
func (ch *Channel) appendOrigin(ops []byte, r *route, t *target) []byte {
	in := &ch.incoming
	if ch.namesLease(t) {
		ops = queue.AppendRouted(ops, in.lease.RouteLease)
	}
	return append(ch.conn.publisher.appendProducer(ops, &in.options, r, t), r.deduplicated...)
}

// isBlind reports whether the publish that is arriving may miss a queue without anybody noticing. The
// argument is true if the publish names its only queue.
func (ch *Channel) isBlind(byName bool) bool {
	in, s := &ch.incoming, ch.conn.service
	switch {
	case len(in.route.targets) == 0:
		return !in.lease.lasts || s.FormatLevel() < topology.RouteLeaseLevel && s.isCutOff()
	case in.lease.lasts, byName:
		return false
	case s.isCutOff() && !s.config.Cluster.HasAllCopies():
		return true // The brokers that revoke a lease may not reach the groups that this broker reaches.
	}
	for i := range in.route.targets {
		if ch.namesLease(&in.route.targets[i]) {
			return false
		}
	}
	return true
}
