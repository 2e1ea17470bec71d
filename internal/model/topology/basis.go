package topology

import "sync/atomic"

// A publisher caches its routes, and must notice when the topology changes one of them. A single version for the
// whole topology would invalidate all routes whenever a client declares a queue. So each part has a counter of its
// own, called a stamp. A route remembers the values of the stamps that it depends on, and is valid while they stay.

// A stamp counts the changes of one part of the State that routes depend on:
//
//	exchange.stamp   the exchange gains or loses a binding, or is deleted
//	Queue.stamp      the queue is deleted
//	vhost.additions  the vhost gains a queue or an exchange
//	State.stamp      an op may have changed routes in any other way, or the State is replaced
//
// Stamps are atomic, so that publishers read them without the State's lock. Each stamp is allocated on its own, so
// that a cached route does not keep a deleted object in memory. No checkpoint stores stamps.
type stamp = atomic.Uint64

// stampsItsChanges reports whether an op itself raises the stamps of all that it changes. These are the ops that
// clients send all the time. For the other ops, State.carryOut raises State.stamp, which invalidates all routes and is
// always safe. The only exceptions are a few ops that can't change a route, such as those on MQTT's sessions, which
// raise no stamp at all.
func stampsItsChanges(o op) bool {
	switch o.(type) {
	case declareQueue, deleteQueue, deleteLostQueue, deleteOwned, bind, unbind, declareExchange, deleteExchange:
		return true
	}
	return false
}

// Basis records the parts of the topology from which a route was computed. The publisher passes it in Message.Basis,
// and routing fills it. Every route depends on State.stamp, which rises with each change of the queues' groups and
// policies, the users' rights, the members or the format level. So a Basis notices those changes too. One goroutine
// owns a Basis.
type Basis struct {
	readings []reading // nil until a route is recorded; such a Basis never holds
	version  uint64    // the last version at which the readings were current
}

// reading is a stamp, with the value that it had when the route was computed.
type reading struct {
	stamp *stamp
	value uint64
}

// note records the value of a stamp. b may be nil.
func (b *Basis) note(s *stamp) {
	if b == nil {
		return
	}
	if b.readings == nil {
		b.readings = make([]reading, 0, 2) // Most routes depend on the State and on one exchange or queue.
	}
	b.readings = append(b.readings, reading{s, s.Load()})
}

// Holds reports whether the route is still right. It needs no lock. The parameter is the caller's version of the
// whole topology, and is only a shortcut. If it is the same as at the last successful call, nothing has changed, and
// Holds costs one comparison. Otherwise Holds loads each recorded stamp.
// REQUIRES: version is a counter that rises after each entry with Effects.Changed, and after State.Replace.
func (b *Basis) Holds(version uint64) bool {
	if version != b.version {
		if !b.IsCurrent() {
			return false
		}
		b.version = version
	}
	return b.readings != nil
}

// IsCurrent is like Holds, but always reads the stamps. It doesn't write to b, so goroutines other than the owner
// may call it too.
func (b *Basis) IsCurrent() bool {
	for _, r := range b.readings {
		if r.stamp.Load() != r.value {
			return false
		}
	}
	return b.readings != nil
}

// Size returns the bytes that b has allocated: 16 for each reading.
func (b *Basis) Size() int { return 16 * cap(b.readings) }

// noteQueue records the result of looking a queue up by its name. q is nil if there was none. The route then
// depends on the vhost's additions, because a later declaration may create the queue.
func (b *Basis) noteQueue(v *vhost, q *Queue) {
	if q == nil {
		b.note(v.additions)
	} else {
		b.note(q.stamp)
	}
}
