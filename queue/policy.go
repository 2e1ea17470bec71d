package queue

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file changes a queue's settings after a policy has changed. The group's leader (package queuegroup) proposes
// the new settings as an op Configure. Machine.applyConfigure applies that op on every replica, and lists the queue
// in Effects.Configured. On the leader, Dispatcher.settingsChanged then handles each listed queue.
// internal/model/topology/policy.go describes the steps before the op.

// AppendConfigure appends an op that replaces a queue's settings after a policy change. Some settings can't change:
// Settings.Configured lists them. The op requires format level 1 or higher.
//
// As in RabbitMQ, a new TTL applies only to future messages. Other limits apply at once. body_sizes.go says how a
// new byte limit counts the existing messages.
func AppendConfigure(dst []byte, q entry.QueueID, s Settings) []byte {
	return varint.AppendBytes(appendOp(dst, Configure, q), s.append(nil))
}

// Configured returns the settings that a queue has after an op Configure, if it had s and the op carries "next".
// The result is "next", with these exceptions:
//   - MaxPriority, SingleActive, AutoDelete, HadConsumer and Extra (fields unknown to this release) keep their values.
//   - A queue neither becomes a stream nor stops being one.
//   - QuorumPriorities is never turned off. It is turned on only if the queue has no priorities yet.
//   - Revised is never turned off.
func (s Settings) Configured(next Settings) Settings {
	next.QuorumPriorities = s.QuorumPriorities || (next.QuorumPriorities && s.MaxPriority == 0)
	next.MaxPriority, next.SingleActive, next.Extra = s.MaxPriority, s.SingleActive, s.Extra
	next.AutoDelete, next.HadConsumer = s.AutoDelete, s.HadConsumer
	next.Revised = next.Revised || s.Revised
	if next.Stream.Enabled() != s.Stream.Enabled() {
		next.Stream = s.Stream
	}
	return next
}

// applyConfigure applies a Configure op. It takes O(messages) time if the TTL changes, or if a byte limit is added
// or removed.
func (m *Machine) applyConfigure(q *queueState, op *Op, fx *Effects) error {
	next, err := op.Settings()
	if err != nil {
		return err
	}
	before := q.settings
	next = before.Configured(next)
	// Expires means that the queue has a message TTL. It is a separate flag because 0 is a valid TTL.
	if next.Expires != before.Expires || next.MessageTTL != before.MessageTTL {
		m.entries.freezeExpiries(q)
	}
	followByteLimit(q, &next)
	// Forget the deduplication keys that have no meaning under the new settings.
	q.forgetObsoleteKeys(next.Deduplication)
	q.raised.follow(&before, &next)
	q.settings = next
	// The new limits on size and age may remove a stream's oldest segments.
	if q.stream != nil {
		m.streams.trim(q, fx)
	}
	fx.Configured = append(fx.Configured, q.id)
	m.current.touch(q, fx)
	return nil
}

// freezeExpiries stores each message's current expiry time, so that a new TTL does not change that time. A time in
// q.expirations overrides the queue's TTL. REQUIRES: q still has its old settings.
func (es *liveEntries) freezeExpiries(q *queueState) {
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

// settingsChanged updates the dispatcher after a queue's settings, or the sizes that its byte limit counts, have changed.
func (d *Dispatcher) settingsChanged(q entry.QueueID) {
	dq := d.open(q)
	if dq == nil {
		return // The queue was deleted in the same entry.
	}
	// The queue may now be ordered by key, and then needs an index of its keys.
	dq.startOrder()
	// A byte limit may have been added or removed, so count the unacked bytes again. dq.owners lists the messages
	// that are not ready. Each size is stored plus 1, because a body may be empty and a table can't store 0.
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
	dq.measureInherited(d.lostUpTo)
	// If the queue refuses publishes when it is full, the leader must report the new totals to the log.
	d.reports.noteChange(dq)
}
