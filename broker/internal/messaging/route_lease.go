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
	if r, lease := rt.findByName(exchange, key); r != nil {
		return r, routeLease{RouteLease: lease}, nil
	}
	lease := rt.service.routeLease()
	r, err := rt.find(exchange, key)
	if lease.lasts {
		return r, lease, err
	}
	mayBeDurable := err != nil || r.varies || r.movable > 0 // A missing exchange may be new.
	switch {
	case err == nil && r.namesItsQueue() && ch.needsNoLease(&r.targets[0]):
		lease = rt.awaitLease(briefly)
	case mayBeDurable && ch.mode.Load() != modePlain:
		lease = rt.awaitLease(evenIfCutOff)
	default:
		lease = rt.awaitLease(untilCutOff)
	}
	r, err = rt.find(exchange, key)
	return r, lease, err
}

// findByName returns a route that names a durable queue, if the topology is as it was at the last lease. That
// lease then serves however old it is, which saves its renewals. Otherwise the result is nil.
func (rt *router) findByName(exchange, key []byte) (*route, queue.RouteLease) {
	lease, isUnchanged := rt.service.metadata.LastRouteLease()
	if len(exchange) > 0 || !isUnchanged {
		return nil, lease
	}
	r, err := rt.find(exchange, key)
	if err != nil || !r.namesItsQueue() || !r.targets[0].canRefuse(r.targets[0].quorum) {
		return nil, lease
	}
	return r, lease
}

// noteKeys takes the routing keys in the headers of the publish that is arriving, before they are routed.
func (ch *Channel) noteKeys(more []string) {
	in := &ch.incoming
	in.byName = in.route.namesItsQueue() && len(more) == 0
	if len(more) > 0 && !in.lease.lasts { // The publish may not have waited yet.
		in.lease = ch.conn.router.awaitLease(untilCutOff)
	}
}

func (s *Service) routeLease() (l routeLease) {
	l.RouteLease, l.lasts = s.metadata.RouteLease()
	return l
}

// namesItsQueue reports whether a route is one that no binding can add a queue to.
func (r *route) namesItsQueue() bool { return len(r.exchange) == 0 && r.fanout == 1 }

// needsNoLease judges the target of a route that names its queue. That queue may still have been replaced, so its
// group must check the lease: see queue.AppendRoutedByName. A broker that is cut off keeps its own queues in memory.
func (ch *Channel) needsNoLease(t *target) bool {
	s := ch.conn.service
	return t.canRefuse(t.quorum) || t.buffer.id == s.metadata.MemoryGroup() && s.isCutOff()
}

// canRefuse reports whether the answer to a publish with the given quorum waits for a group that knows revocations.
func (t *target) canRefuse(quorum replicate.Quorum) bool {
	return t.buffer.id < entry.Volatile && !t.buffer.submitter.service.quorums.Load().BeforeCommit(quorum)
}

// awaitLease gives up after the publish timeout. The publishes that the reader has read together share that time.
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

func (rt *router) hasWaited() bool { return !rt.unleasedSince.IsZero() }

// renewPatience lets the next publish without a lease wait for the whole publish timeout.
func (rt *router) renewPatience() { rt.unleasedSince = time.Time{} }

// isCutOff reports whether the other brokers may have added queues and bindings that this broker
// doesn't know.
func (s *Service) isCutOff() bool { return s.config.Cluster.LacksMajority(entry.Topology) }

// isBlind reports whether the publish that is arriving may miss a queue.
func (ch *Channel) isBlind() bool {
	in, s := &ch.incoming, ch.conn.service
	if in.lease.lasts {
		return len(in.route.targets) == 0 && s.FormatLevel() < topology.RouteLeaseLevel && s.isCutOff()
	}
	return !in.byName || !ch.needsNoLease(&in.route.targets[0])
}

// appendOrigin appends the ops that precede the enqueue of the publish that is arriving.
func (ch *Channel) appendOrigin(ops []byte, r *route, t *target) []byte {
	ops = ch.appendLease(ops, t)
	return append(ch.conn.publisher.appendProducer(ops, &ch.incoming.options, r, t), r.deduplicated...)
}

// appendLease names the publish's lease to a group, so that the group can refuse the publish. Only a confirm lets
// a group refuse a publish that has a queue. For a transaction, see checkLease.
func (ch *Channel) appendLease(ops []byte, t *target) []byte {
	in := &ch.incoming
	switch mode := ch.mode.Load(); {
	case in.lease.Holder == 0, mode == modePlain && in.lease.lasts, !t.canRefuse(t.required(in.options.MinQuorum)):
		return ops
	case in.byName:
		return queue.AppendRoutedByName(ops, in.lease.RouteLease)
	case mode == modeConfirm:
		return queue.AppendRouted(ops, in.lease.RouteLease)
	default:
		return ops
	}
}

// checkLease makes the commit fail if the transaction has used a binding under a revoked lease. The groups apply
// their parts all the same, because they must not apply the acks without the publishes.
func (tx *transaction) checkLease() {
	for i := range tx.parts {
		if p := &tx.parts[i]; tx.lease.Holder != 0 && p.buffer.id < entry.Volatile {
			p.ops = queue.AppendCheckLease(p.ops, tx.lease)
		}
	}
}
