package messaging

import (
	"cmp"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// This broker's topology may lack a binding that another broker has already confirmed. So a publish is routed
// under a route lease, and waits if the broker has none: see route_lease.go in package metadata.
//
// A publish that gets no lease is routed by the topology that the broker has. It is blind, and the broker
// promises nothing for it: see isBlind.

// shortPatience is how long a publish waits for a lease that it can do without, or when its connection closes.
const shortPatience = time.Second

// leaseWait says how long a publish waits for a lease. No wait outlasts the publish timeout.
type leaseWait uint8

const (
	briefly leaseWait = iota // for shortPatience, unless this broker is cut off
	untilCutOff
	evenIfCutOff
)

// routeLease is the lease under which a publish was routed.
type routeLease struct {
	queue.RouteLease
	lasts bool
}

// findUnderLease is like router.find, but waits for a lease. A broker that is cut off waits only with a publish
// that gets an answer, and that would wait for its queues' majority anyway.
func (ch *Channel) findUnderLease(exchange, key []byte) (*route, routeLease, error) {
	rt := &ch.conn.router
	lease := rt.service.routeLease()
	r, err := rt.find(exchange, key)
	if lease.lasts {
		return r, lease, err
	}
	wait := untilCutOff
	switch {
	case err != nil:
	case ch.needsNoLease(r):
		wait = briefly
	case ch.mode.Load() != modePlain && (r.movable > 0 || r.varies):
		wait = evenIfCutOff
	}
	lease = rt.awaitLease(wait)
	r, err = rt.find(exchange, key)
	return r, lease, err
}

func (s *Service) routeLease() (l routeLease) {
	l.RouteLease, l.lasts = s.metadata.RouteLease()
	return l
}

// needsNoLease reports whether a route names its only queue, so that no binding can add another. The queue may
// still have been replaced. So it must be in this broker's memory, or its group must check the expired lease.
func (ch *Channel) needsNoLease(r *route) bool {
	if len(r.exchange) > 0 || r.fanout != 1 {
		return false
	}
	t := &r.targets[0]
	return t.buffer.id == ch.conn.service.metadata.MemoryGroup() || ch.mode.Load() != modePlain && t.canRefuse(t.quorum)
}

// canRefuse reports whether the answer to a publish with the given quorum waits for a group that knows revocations.
func (t *target) canRefuse(quorum replicate.Quorum) bool {
	return t.buffer.id < entry.Volatile && !t.buffer.submitter.service.quorums.Load().BeforeCommit(quorum)
}

// awaitLease returns the latest lease after the wait. The publishes that the reader has read together share one wait.
func (rt *router) awaitLease(wait leaseWait) routeLease {
	s := rt.service
	l := s.routeLease()
	if l.lasts {
		return l
	}
	since := cmp.Or(rt.unleasedSince, time.Now())
	mustWait := func() bool {
		switch waited := time.Since(since); {
		case l.lasts, wait != evenIfCutOff && s.isCutOff():
			return false
		case waited >= shortPatience && (wait == briefly || rt.submitter.outbox.isClosing()):
			return false
		default:
			return s.config.PublishTimeout <= 0 || waited < s.config.PublishTimeout
		}
	}
	if !mustWait() {
		return l
	}
	rt.submitter.waitFor(func() {
		for mustWait() {
			s.metadata.AwaitRenewal()
			l = s.routeLease()
		}
	})
	rt.unleasedSince = since
	if l.lasts {
		rt.renewPatience()
	}
	return l
}

// renewPatience lets the next publish without a lease wait for the whole publish timeout.
func (rt *router) renewPatience() { rt.unleasedSince = time.Time{} }

// isCutOff reports whether the other brokers may have added queues and bindings that this broker
// doesn't know.
func (s *Service) isCutOff() bool { return s.config.Cluster.LacksMajority(entry.Topology) }

// isBlind reports whether the publish that is arriving may miss a queue. It takes the route of the publish's
// own key, and whether the headers have more keys.
func (ch *Channel) isBlind(ofKey *route, moreKeys bool) bool {
	in, s := &ch.incoming, ch.conn.service
	if len(in.route.targets) == 0 {
		return !in.lease.lasts || s.FormatLevel() < topology.RouteLeaseLevel && s.isCutOff()
	}
	return !in.lease.lasts && (moreKeys || !ch.needsNoLease(ofKey))
}

// namesLease reports whether the publish that is arriving names its lease to a target, so that the group can
// refuse it. That needs a confirm that waits for the group's verdict. A transaction asks once: see checkLease.
func (ch *Channel) namesLease(t *target) bool {
	in := &ch.incoming
	return in.lease.Holder != 0 && ch.mode.Load() == modeConfirm && t.canRefuse(t.required(in.options.MinQuorum))
}

// appendOrigin appends the ops that precede the enqueue of the publish that is arriving.
func (ch *Channel) appendOrigin(ops []byte, r *route, t *target) []byte {
	in := &ch.incoming
	if ch.namesLease(t) {
		ops = queue.AppendRouted(ops, in.lease.RouteLease)
	}
	return append(ch.conn.publisher.appendProducer(ops, &in.options, r, t), r.deduplicated...)
}

// checkLease makes the commit fail if the lease of the transaction's first publish is revoked. The groups apply
// their parts all the same, because they must not apply the acks without the publishes.
func (tx *transaction) checkLease() {
	for i := range tx.parts {
		if p := &tx.parts[i]; tx.lease.Holder != 0 && p.buffer.id < entry.Volatile {
			p.ops = queue.AppendCheckLease(p.ops, tx.lease)
		}
	}
}
