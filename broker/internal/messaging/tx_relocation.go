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

// followRelocations redirects a transaction's publishes to the current groups of their queues. The commit calls it.
// It does nothing unless some relocation has taken a step since the first publish. Otherwise it rebuilds the parts:
//
//  1. A first pass over all old parts takes the publishes whose queue is not in the part's group any more.
//  2. A second pass takes the other publishes.
//  3. If a queue is about to change its group, it is "held", and its publishes must pause. followRelocations then
//     waits for the relocation's next step, and starts over.
//
// The two passes keep a relocated queue's publishes in order. For example, a transaction publishes A to a queue in
// group 2, and B to queue Q in group 1. Q is then relocated to group 2, and the transaction publishes C to Q:
//
//	old parts   group 2: A, C   group 1: B
//	new part    group 2: B, A, C
//
// A single pass would give A, C, B, so Q would get C before B.
func (tx *transaction) followRelocations(c *Connection) {
	for tx.relocations != c.service.metadata.Relocations() && len(tx.parts) > 0 {
		tx.relocations = c.service.metadata.Relocations()
		parts, held := tx.parts, false
		tx.parts = nil
		for _, relocated := range []bool{true, false} {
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

// redirect copies one publish from an old part to the new parts of the groups that have its queues. Each new part also
// takes over the old part's requirements, such as its ack quorum.
//
// A publish may name several queues, of which only some were relocated. So each pass handles a share of them: those
// that have left the old part's group if "relocated" is set, and the others if not. redirect reports whether a queue
// of that share is held.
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
