package messaging

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A transaction encodes each publish for the group that has the queue at that time. The queue may be relocated
// before the commit, and the publish would then go to the wrong group. So the commit first decodes the buffered
// publishes, and sorts them into new parts, one part for each group.

// followRelocations redirects a transaction's publishes to the current groups of their queues. It does nothing
// unless some relocation has taken a step since the first publish. A queue that is about to change its group is
// "held": its publishes must pause. followRelocations then waits, and starts over.
func (tx *transaction) followRelocations(c *Connection) {
	for tx.relocations != c.service.metadata.Relocations() && len(tx.parts) > 0 {
		tx.relocations = c.service.metadata.Relocations()
		parts, held := tx.parts, false
		tx.parts = nil
		// A relocated queue's publishes may be in two parts: older ones in the part of its former group, and newer ones
		// in the part of its present group. To keep their order, the first pass takes only the publishes whose queue
		// has changed its group, and the second pass takes the others.
		for _, relocated := range []bool{true, false} { // Publishes made before a relocation come first.
			for i := range parts {
				p := &parts[i]
				for _, ops := range append(p.full, p.ops) {
					err := queue.EachPublish(ops, func(o *queue.PublishOp) { held = tx.redirect(c, p, o, relocated) || held })
					if err != nil {
						c.log.Error("publishes of a transaction can't be read", "err", err)
					}
				}
			}
		}
		if held && c.submitter.AwaitRelocation(tx.relocations) {
			tx.relocations = 0 // Force another check.
		}
	}
}

// redirect appends a publish to the transaction's part for each group that now has one of the
// publish's queues. If relocated is set, redirect handles only the queues that changed group.
// Otherwise it handles only the queues that did not. It reports whether one of the handled queues is
// about to be relocated.
func (tx *transaction) redirect(c *Connection, from *txPart, o *queue.PublishOp, relocated bool) (held bool) {
	if relocated && tx.fansOut {
		// The transaction has publishes to several queues, so the new group may also get this publish for another
		// queue. If both copies named their producer, the group would drop one copy as a duplicate.
		o.DropProducer()
	}
	to := make(map[*groupBuffer][]entry.QueueID)
	for _, id := range o.Queues {
		// For a deleted queue, CurrentRecord returns its argument, so that queue counts as not relocated.
		q := c.service.routing.CurrentRecord(&topology.Queue{ID: id, Group: from.buffer.id})
		if (q.Group != from.buffer.id) != relocated {
			continue
		}
		b := c.submitter.buffer(q.Group)
		if b == nil { // This broker can't reach the new group.
			b = from.buffer
		}
		to[b] = append(to[b], id)
		held = held || q.Next != 0
	}
	for _, b := range slices.SortedFunc(maps.Keys(to), func(a, b *groupBuffer) int { return cmp.Compare(a.id, b.id) }) {
		p := tx.part(b)
		p.quorum = c.service.quorums.Load().Stronger(p.quorum, from.quorum)
		p.delays = p.delays || from.delays
		p.needsQueue = p.needsQueue || from.needsQueue
		// A relocation may have brought all queues of this publish into one group.
		p.hasSolePublish = p.hasSolePublish || from.hasSolePublish || relocated
		if len(p.ops) >= txEntryBytes {
			p.full, p.ops = append(p.full, p.ops), nil
		}
		p.ops = o.Append(p.ops, to[b])
	}
	return held
}
