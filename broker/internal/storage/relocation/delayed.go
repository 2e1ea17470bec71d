package relocation

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// delayedPass is a carrier's pass over the delayed messages of the former group. The carrier reads
// those messages page by page, because no consumer gets them.
type delayedPass struct {
	next   entry.MessageID // where the next page starts; 0 while no pass is under way
	number uint64          // identifies the queue in the former group
	// ahead is how many milliseconds the new group's clock is ahead of the former group's clock. One
	// value serves all messages, so that their due times keep their order.
	ahead int64
}

// isUnderWay reports whether the pass has more pages to read. It is true after each page that had messages.
func (p *delayedPass) isUnderWay() bool { return p.next != 0 }

// startDelayed begins a pass, and carries its first page. REQUIRES: the carrier is idle.
func (c *carrier) startDelayed(ctx context.Context, number uint64) error {
	ahead, err := c.to.Here.Ahead(ctx, c.from.Here.Time)
	if err != nil {
		return err
	}
	c.delayed = delayedPass{next: queue.FirstDelayed, number: number, ahead: ahead}
	return c.carryDelayed(ctx)
}

// carryDelayed submits the next page of delayed messages to the new group, or ends the pass.
func (c *carrier) carryDelayed(ctx context.Context) error {
	page, err := c.from.Here.Delayed(ctx, c.queue.ID, c.delayed.number, c.delayed.next)
	c.delayed.next = 0
	if err != nil {
		return err
	}
	ops, unsent := c.takeOps(), 0
	for i := range page {
		d := &page[i]
		content, err := c.content(ctx, d.ID, d.Ref, false)
		if err != nil {
			return err
		}
		if content != nil {
			ops = appendDelayed(ops, c.queue.ID, d, &c.delayed, content)
		}
		unsent++
		if len(ops) < submitBytes && i+1 < len(page) {
			continue
		}
		c.change(func() { c.mu.messages += unsent })
		carried := queue.AppendCarried(c.takeOps(), c.queue.ID, c.delayed.number, d.ID)
		if err := c.submit(ctx, ops, unsent, func() { c.remove(carried) }); err != nil {
			return err
		}
		ops, unsent, c.delayed.next = c.takeOps(), 0, d.ID+1
	}
	raftgroup.GiveOps(ops)
	return nil
}

// remove submits an op Carried to the former group. That op also covers all lower ids, so it must not
// follow a failed submission.
func (c *carrier) remove(carried []byte) {
	c.mu.Lock()
	failed := c.mu.failed
	c.mu.Unlock()
	if !failed {
		c.from.Submit(&gateway.Submission{Ops: carried, NoTimeout: true, Done: func(raftgroup.Outcome) {}})
	}
}
