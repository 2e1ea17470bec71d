package queue

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file has the last steps of applying a policy to a queue; internal/model/topology/policy.go lists the
// earlier steps. The group's leader (package queuegroup) proposes the new settings as a Configure op.
// Machine.configure applies that op on every replica. Then Dispatcher.configured updates the leader's
// dispatcher.

// AppendConfigure appends an op that replaces a queue's settings after a policy change. MaxPriority, SingleActive,
// AutoDelete and HadConsumer keep their values, and QuorumPriorities stays set. The op requires format level 1 or higher.
//
// As in RabbitMQ, a new TTL applies only to future messages. Other limits apply at once. When a
// byte limit is added, existing messages count with their whole content size, because their body
// sizes were not recorded.
func AppendConfigure(dst []byte, q entry.QueueID, s Settings) []byte {
	return varint.AppendBytes(appendOp(dst, Configure, q), s.append(nil))
}

// Configured returns what s becomes when a Configure op that carries the given settings is applied. A queue never
// becomes a stream, or stops being one. It can gain QuorumPriorities only if it has no priorities yet.
func (s Settings) Configured(next Settings) Settings {
	next.QuorumPriorities = s.QuorumPriorities || (next.QuorumPriorities && s.MaxPriority == 0)
	next.MaxPriority, next.SingleActive, next.Extra = s.MaxPriority, s.SingleActive, s.Extra
	next.AutoDelete, next.HadConsumer = s.AutoDelete, s.HadConsumer
	if next.Stream.Enabled() != s.Stream.Enabled() {
		next.Stream = s.Stream
	}
	return next
}

// configure applies a Configure op. It takes O(messages) time if the TTL changes, or if a byte limit
// is added or removed.
func (m *Machine) configure(q *queueState, op *Op, fx *Effects) error {
	next, err := op.Settings()
	if err != nil {
		return err
	}
	before := q.settings
	next = before.Configured(next)
	if next.Expires != before.Expires || next.MessageTTL != before.MessageTTL {
		m.entries.keepExpiries(q)
	}
	switch {
	case next.LimitsBytes && !before.LimitsBytes:
		q.messages.each(0, func(id uint64, r record) bool {
			q.addBodySize(id, r.size)
			return true
		})
	case !next.LimitsBytes:
		q.removeBodySizes(0, math.MaxUint64)
		q.bodySizes = nil
	}
	// Forget the deduplication keys that have no meaning under the new settings.
	q.configureKeys(next.Deduplication)
	q.settings = next
	if q.stream != nil {
		m.streams.trim(q, fx)
	}
	fx.Configured = append(fx.Configured, q.id)
	m.current.touch(q, fx)
	return nil
}

// keepExpiries stores each message's current expiry time, so that a new TTL does not change that time.
func (es *liveEntries) keepExpiries(q *queueState) {
	q.messages.each(0, func(id uint64, r record) bool {
		if q.expirations == nil {
			q.expirations = &table[int64]{pool: &q.pools.times}
		}
		if _, own := q.expirations.get(id); own {
			return true
		}
		at := es.expiry(q, id, r)
		if q.settings.Expires && r.index() == es.current.index { // The current entry's time is not in es.times yet.
			at = deadline(es.current.now, q.settings.MessageTTL)
		}
		q.expirations.put(id, at)
		return true
	})
}

// configured updates the dispatcher after a queue's settings have changed.
func (d *Dispatcher) configured(q entry.QueueID) {
	dq := d.open(q)
	if dq == nil {
		return // The queue was deleted in the same entry.
	}
	// The queue may now be ordered by key, and then needs an index of its keys.
	dq.startOrder()
	// A byte limit may have been added or removed, so count the unacked bytes again. The table stores each size
	// plus 1.
	dq.unackedSizes.deleteRange(0, math.MaxUint64, func(uint64, uint32) {})
	dq.unackedBytes = 0
	if dq.state.settings.LimitsBytes {
		dq.owners.each(0, func(id uint64, _ uint32) bool {
			size := dq.state.bodySizeOf(id)
			dq.unackedSizes.put(id, size+1)
			dq.unackedBytes += uint64(size)
			return true
		})
	}
	d.reports.noteChange(dq)
}
