package messaging

import "sync/atomic"

// prefetch owns a channel's limits on unacked deliveries, and lets further deliveries pass when the client settles some.
type prefetch struct {
	outbox *output

	perConsumer atomic.Uint32  // for consumers created from now on
	global      atomic.Uint32  // a copy of shared.limit, which needs no lock
	shared      sharedPrefetch // guarded by the outbox's lock
	awaitsRoom  atomic.Bool    // the writer holds deliveries back until the client settles others
	freed       int            // deliveries settled since the last call of free; belongs to the channel's owner
}

// SetPrefetch limits the unacked deliveries of each consumer that the channel creates later. The
// number 0 means no limit.
func (ch *Channel) SetPrefetch(n uint32) { ch.prefetch.perConsumer.Store(n) }

// SetSharedPrefetch limits the unacked deliveries of all the channel's consumers together, from now
// on. The number 0 means no limit.
func (ch *Channel) SetSharedPrefetch(n uint32) {
	ch.prefetch.setShared(n, &ch.unacked)
	for _, b := range ch.groups {
		b.group.Limit(ch.id, n)
	}
}

// setShared changes the shared limit. The channel's unacked deliveries count against it.
func (p *prefetch) setShared(n uint32, held *unacked) {
	p.outbox.Lock()
	defer p.outbox.Unlock()
	// Store it under the lock. Otherwise a new delivery could see the limit 0, and overtake those that are still
	// waiting because of the old limit.
	p.global.Store(n)
	// shared.sent, the number of unsettled deliveries, is not kept up to date while there is no limit. So a first limit
	// must count them. That count lacks those still in the outbox, so the client may get that many beyond the limit.
	if p.shared.limit == 0 && n > 0 {
		p.shared.sent = held.ofConsumers()
	}
	p.shared.set(int(n), p.outbox)
}

// free tells the shared prefetch how many deliveries were settled since the last call. It also wakes a writer that
// holds deliveries back because of a consumer's own prefetch.
func (p *prefetch) free() {
	if p.awaitsRoom.Load() {
		p.awaitsRoom.Store(false)
		p.outbox.RetryHeldBack()
	}
	n := p.freed
	p.freed = 0
	if n == 0 || p.global.Load() == 0 {
		return
	}
	p.freeShared(n)
}

// freeShared makes room for n more deliveries within the shared limit. Safe from any goroutine.
func (p *prefetch) freeShared(n int) {
	p.outbox.Lock()
	defer p.outbox.Unlock()
	p.shared.settled(n, p.outbox)
}
