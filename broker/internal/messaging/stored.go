package messaging

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// Some answers promise that all earlier publishes and settlements are stored, although these were submitted
// without a promise: STOMP's receipt for DISCONNECT, for example. The completion of their submissions does
// not prove that. A submission is provisional if it has completed before its fsync (see early.go), or at an
// ack quorum below the majority. AwaitStored then sends an empty submission after it. A group's log has no
// gaps, so that one completes only when all earlier ones are on the disks of a majority.

// isProvisional reports whether a power failure may still undo a submission that has succeeded. An outcome
// has no index if it only reports a weak quorum.
func isProvisional(o *raftgroup.Outcome) bool { return o.Err == nil && (o.Early || o.Index == 0) }

// AwaitStored flushes, and waits until all publishes and settlements so far are on the disks of a majority,
// and the writer has taken their confirms. It returns false if some may be lost since the last call, or if the
// connection closes first. A publish that a queue refuses does not count as lost: see TakeRefused.
//
// It costs one fsync, or two if an earlier submission was provisional.
func (c *Connection) AwaitStored() (all bool) {
	c.promises = true
	c.Flush()
	c.promises = false
	if !c.AwaitConfirms() {
		return false
	}
	for _, b := range c.takeProvisional() {
		barrier := gateway.Submission{Ops: raftgroup.TakeOps(), WantsConfirm: true}
		b.submit(&submission{Submission: barrier}, &c.slot, &c.tally)
	}
	c.WaitFor(func() { all = c.outbox.awaitStored() })
	return all
}

// AwaitConfirms flushes, and waits until the writer has taken the confirms and nacks of all publishes so far.
// It promises nothing about other publishes, or about settlements. It returns false if the connection closes first.
func (c *Connection) AwaitConfirms() (done bool) {
	c.Flush()
	c.WaitFor(func() { done = c.outbox.awaitCompleted() })
	return done
}

// TakeRefused reports whether a publish was refused since the last call, and no nack has told its client.
// Either a queue refused it, or it had no route, and this broker is cut off, so that its routes may be outdated.
// Call AwaitStored first.
func (c *Connection) TakeRefused() bool {
	blind := c.unrouted && c.service.isCutOff()
	c.unrouted = false
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	refused := c.outbox.mu.refused
	c.outbox.mu.refused = false
	return refused || blind
}

// takeProvisional returns the buffers that had provisional submissions since the last call, ordered by group.
func (c *Connection) takeProvisional() (buffers []*groupBuffer) {
	c.groupBuffers.Lock()
	defer c.groupBuffers.Unlock()
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	for _, b := range c.groupBuffers.byID {
		if b.provisional {
			b.provisional = false
			buffers = append(buffers, b)
		}
	}
	slices.SortFunc(buffers, func(a, b *groupBuffer) int { return cmp.Compare(a.id, b.id) })
	return buffers
}

// awaitCompleted waits until nothing is in flight, and the writer has taken all confirms. It returns false
// if the connection closes first.
func (o *outbox) awaitCompleted() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.mu.submissions.Count+o.mu.deadLetters.Count+len(o.mu.confirms) > 0 {
		if o.mustNotWait() {
			return false
		}
		o.room.Wait()
	}
	return true
}

// awaitStored is like awaitCompleted, but also returns false if a submission has failed since the last call.
func (o *outbox) awaitStored() bool {
	if !o.awaitCompleted() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	failed := o.mu.failed
	o.mu.failed = false
	return !failed
}

// refusesUnconfirmed reports whether a group has refused a publish that none of the ranges covers. Both
// arguments are in the order of the submission's ops.
func refusesUnconfirmed(ranges []confirmRange, results []queue.OpResult) bool {
	for i := range results {
		op := results[i].Op
		for len(ranges) > 0 && ranges[0].op+int(ranges[0].last-ranges[0].first) < op {
			ranges = ranges[1:]
		}
		if isRefusal(&results[i]) && (len(ranges) == 0 || ranges[0].op > op) {
			return true
		}
	}
	return false
}
