package queue

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A broker routes its clients' publishes by its own copy of the topology, under a lease: see
// route_lease.go in package metadata. A broker whose clock stands still doesn't see its lease end. So a
// publish names that lease, and a group refuses it once the lease is revoked.
//
// Brokers understand the ops of this file from format level 5 on.

// RouteLease names the lease under which a broker has routed a publish. The zero value names none.
type RouteLease struct {
	// Holder identifies the broker. It is not 0.
	Holder uint32
	// Epoch is an index in the topology's log. The broker had applied all entries up to it.
	Epoch uint64
}

// AppendRouted appends the op Routed. It precedes all other ops of an enqueue. If the lease is revoked, the
// enqueue's result is Revoked, and no queue gets the message.
func AppendRouted(dst []byte, lease RouteLease) []byte {
	return lease.append(append(dst, byte(Routed)))
}

// AppendRoutedByName is like AppendRouted, for a publish that names its queue. No binding can add another queue,
// so the enqueue is refused only if its queue is gone too: a new queue may have that name.
func AppendRoutedByName(dst []byte, lease RouteLease) []byte {
	return lease.append(append(dst, byte(RoutedByName)))
}

// hasOutdatedRoute reports whether an enqueue must be refused for its lease.
func (m *Machine) hasOutdatedRoute(op *Op) bool {
	return m.leaseFloors.isRevoked(op.lease) && (!op.byName || m.lacksQueues(op))
}

// AppendRevoke appends the op Revoke, which revokes the holder's leases with a lower epoch than the given one.
func AppendRevoke(dst []byte, below RouteLease) []byte {
	return below.append(append(dst, byte(Revoke)))
}

// AppendCheckLease appends the op CheckLease. It changes nothing, and its result is Revoked if the lease is.
func AppendCheckLease(dst []byte, lease RouteLease) []byte {
	return lease.append(append(dst, byte(CheckLease)))
}

func (m *Machine) checkLease(ordinal int, op *Op, fx *Effects) {
	if m.leaseFloors.isRevoked(op.lease) {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: Revoked})
	}
}

func (l RouteLease) append(dst []byte) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(l.Holder)), l.Epoch)
}

func readRouteLease(r *varint.Reader) RouteLease {
	lease := RouteLease{Holder: uint32(r.AtMost(math.MaxUint32)), Epoch: r.Uvarint()}
	if lease.Holder == 0 {
		r.Fail("holder of a lease")
	}
	return lease
}

// leaseFloors has the lowest valid epoch of each holder that has had a lease revoked.
type leaseFloors map[uint32]uint64

func (f leaseFloors) revoke(below RouteLease) {
	if below.Epoch > f[below.Holder] {
		f[below.Holder] = below.Epoch
	}
}

func (f leaseFloors) isRevoked(lease RouteLease) bool {
	return lease.Holder != 0 && lease.Epoch < f[lease.Holder]
}

func (f leaseFloors) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(out.flush(b), uint64(len(f)))
	for _, holder := range slices.Sorted(maps.Keys(f)) {
		b = binary.AppendUvarint(out.flush(b), uint64(holder))
		b = binary.AppendUvarint(b, f[holder])
	}
	return b
}

func (f leaseFloors) restore(in *blockReader) {
	previous := uint64(0)
	for range in.uvarint() {
		holder, epoch := in.atMost(math.MaxUint32), in.uvarint()
		if in.failed() || holder <= previous || epoch == 0 {
			in.fail("revoked lease")
			return
		}
		f[uint32(holder)], previous = epoch, holder
	}
}
