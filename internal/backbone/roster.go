package backbone

import (
	"fmt"
	"hash/fnv"
	"maps"
	"math/bits"
	"net"
	"slices"
	"time"
)

// roster is an immutable snapshot of the cluster's brokers. A join or removal creates a new roster,
// so senders and receivers can look up peers without a lock.
type roster struct {
	numbers map[string]uint8 // every broker's number, by name
	others  []uint8          // the peers' numbers, in order
	set     uint64           // the peers' numbers, as a bit set
	// The following arrays are indexed by broker number. A removed broker's entries stay until its
	// number is reused, because handler calls in progress may need them.
	names, addresses [maxBrokers]string
	pairs            [maxBrokers]uint64 // see pairOf
}

// newRoster returns the roster for a validated Config.
func newRoster(c Config) *roster {
	r := &roster{numbers: map[string]uint8{}}
	for _, name := range slices.Sorted(maps.Keys(c.Peers)) {
		n, founder := slices.BinarySearch(c.Founders, name)
		if !founder {
			n = int(c.Slots[name])
		}
		r = r.with(c, name, uint8(n), c.Peers[name])
	}
	return r
}

// with returns a copy of the roster with a broker added or its address changed.
func (r *roster) with(c Config, name string, n uint8, address string) *roster {
	next := *r
	next.numbers = maps.Clone(r.numbers)
	next.numbers[name] = n
	next.names[n], next.addresses[n] = name, address
	if name != c.Name {
		next.pairs[n] = pairOf(c, name)
		next.setOthers(r.set | 1<<n)
	}
	return &next
}

// without returns a copy of the roster without broker n.
func (r *roster) without(n uint8) *roster {
	next := *r
	next.numbers = maps.Clone(r.numbers)
	delete(next.numbers, r.names[n])
	next.setOthers(r.set &^ (1 << n))
	return &next
}

func (r *roster) setOthers(set uint64) {
	r.set, r.others = set, make([]uint8, 0, bits.OnesCount64(set))
	for ; set != 0; set &= set - 1 {
		r.others = append(r.others, uint8(bits.TrailingZeros64(set)))
	}
}

// has reports whether n is the number of a peer.
func (r *roster) has(n uint8) bool { return r.set>>n&1 != 0 }

// peers returns the addresses by name, in the form of Config.Peers.
func (r *roster) peers() map[string]string {
	peers := make(map[string]string, len(r.numbers))
	for name, n := range r.numbers {
		peers[name] = r.addresses[n]
	}
	return peers
}

// pairOf returns a nonzero hash of the names of this broker and the other one, or 0 if both are
// founders of the cluster. The two brokers send this hash in their hellos (periodic liveness frames).
// A broker that joined later may be removed, and another broker may get its number before the
// removed broker learns of the removal. The hash distinguishes the number's old holder from the new
// one.
func pairOf(c Config, other string) uint64 {
	if slices.Contains(c.Founders, c.Name) && slices.Contains(c.Founders, other) {
		return 0
	}
	h := fnv.New64a()
	fmt.Fprintf(h, "%s\x00%s", min(c.Name, other), max(c.Name, other))
	return h.Sum64() | 1
}

// AddPeer adds a broker, whose number will be the given slot. A broker that is not a founder needs a
// free slot from len(Config.Founders) to 63; a founder that comes back needs its original slot.
// Calling AddPeer again with the same name and slot changes the address. AddPeer does not block.
// Errors wrap errConfig.
func (b *Backbone) AddPeer(name string, slot uint8, address string) error {
	b.joining.Lock()
	defer b.joining.Unlock()
	r := b.roster()
	own, founder := slices.BinarySearch(b.config.Founders, name)
	before, known := r.numbers[name]
	switch {
	case founder && int(slot) != own:
		return fmt.Errorf("%w: %s is a founder: its slot is %d, not %d", errConfig, name, own, slot)
	case !founder && (int(slot) < len(b.config.Founders) || slot >= maxBrokers):
		return fmt.Errorf("%w: slot %d of broker %s is out of range: joined brokers use slots %d to %d", errConfig, slot, name, len(b.config.Founders), maxBrokers-1)
	case known && before != slot:
		return fmt.Errorf("%w: %s has slot %d, not %d", errConfig, name, before, slot)
	case !known && (r.has(slot) || slot == b.self):
		return fmt.Errorf("%w: slot %d of %s is taken by %s", errConfig, slot, name, r.names[slot])
	}
	if b.config.NATS == "" {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return fmt.Errorf("%w: peer %s: %v", errConfig, name, err)
		}
	}
	b.rosterNow.Store(r.with(b.config, name, slot, address))
	b.members.post(event{kind: eventPeerAdded})
	return nil
}

// RemovePeer removes a broker permanently. Handler.PeerDown is called if the broker was up, and the
// broker's later frames are ignored. RemovePeer waits for running handler calls to return. It must
// therefore not be called from a handler, or while a handler waits for the caller.
func (b *Backbone) RemovePeer(name string) {
	forgotten := make(chan struct{})
	select {
	case b.members.removals <- removal{name, forgotten}:
		<-forgotten
	case <-b.members.done:
	}
}

// removal represents a call of RemovePeer. The call waits until the removal's channel is closed.
type removal struct {
	name      string
	forgotten chan struct{}
}

// remove drops all state about a broker.
func (m *membership) remove(name string) {
	b := m.b
	b.joining.Lock()
	r := b.roster()
	n, ok := r.numbers[name]
	if ok = ok && n != b.self; ok {
		b.rosterNow.Store(r.without(n))
	}
	b.joining.Unlock()
	if !ok {
		return
	}
	m.apply(n, change{down: true}, "it was removed")
	b.detours.take(n, noDetour)
	b.callbacks.Lock() // Wait for frames that are being handled. Later ones are ignored.
	for _, c := range b.conns {
		c.out.forget(n)
		c.in.forget(n)
	}
	b.callbacks.Unlock()
	m.peers[n], m.paths[n], m.packets[n] = peer{}, nil, packetCheck{}
	for _, other := range b.roster().others {
		w := m.path(other)
		w.by[n] = (time.Time{})
		if w.via == n {
			w.via = noDetour
			m.choosePath(other, time.Now())
		}
	}
}
