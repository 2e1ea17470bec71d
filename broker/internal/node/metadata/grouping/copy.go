package grouping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/queue"
)

const (
	// pageSize is how many messages the copier looks up at once.
	pageSize = 1024
	// submitBytes is the approximate size of a submission. Up to maxInFlight bytes wait for the new group's answer,
	// or one larger submission.
	submitBytes = 256 << 10
	maxInFlight = 1 << 20
	// maxRest bounds the rest after a page: see copier.rests.
	maxRest = time.Second
)

// A pass copies the messages that have come since the last pass began. Clients wait for the last one, so the time of
// each pass decides what follows it.
const (
	// quickPass is the time of a pass after which the queue is handed over.
	quickPass = 50 * time.Millisecond
	// After maxVainPasses passes that were not quicker by a tenth than the quickest so far, further ones won't help.
	// The queue is then handed over if the last pass has taken at most slowestPass.
	maxVainPasses = 4
	slowestPass   = 300 * time.Millisecond
)

var errOutrun = errors.New("its messages arrive faster than they can be copied")

// copier copies the contents of one queue's messages to its new group.
type copier struct {
	*Mover
	queue  *topology.Queue // the record at the beginning of the move
	epoch  uint64          // of the copying
	from   *queuegroup.Group
	to     *gateway.Client
	bodies Bodies

	// rests is set during the first pass, which copies the backlog. The copier then works only half of the time, so that
	// a busy cluster's other queues keep most of their rate. The later passes must be quick.
	rests bool

	copied   map[entry.MessageID]entry.MessageID // for each range of queue.Moving.IDs, by its first id: the last covered id
	ops      []byte                              // not submitted yet
	inFlight []submitted                         // oldest first
}

type submitted struct {
	size   int
	result chan error
}

// passes judges the times of a copier's passes.
type passes struct {
	quickest time.Duration
	vain     int
}

// ended takes the time of a pass. It reports whether the queue can be handed over now, or fails if it never can.
func (p *passes) ended(took time.Duration) (caughtUp bool, err error) {
	switch {
	case took <= quickPass:
		return true, nil
	case p.quickest == 0 || took < p.quickest*9/10:
		p.quickest, p.vain = took, 0
		return false, nil
	}
	p.vain++
	if p.vain >= maxVainPasses && took > slowestPass {
		return false, errOutrun
	}
	return p.vain >= maxVainPasses, nil
}

// catchUp copies until the rest is small.
func (c *copier) catchUp(ctx context.Context) error {
	if err := c.checkState(ctx); err != nil {
		return err
	}
	var all passes
	for c.rests = true; ; c.rests = false {
		began := time.Now()
		if err := c.pass(ctx); err != nil {
			return err
		}
		if err := c.awaitInFlight(ctx, 0); err != nil {
			return err
		}
		if caughtUp, err := all.ended(time.Since(began)); caughtUp || err != nil {
			return err
		}
	}
}

// pass submits the contents that the queue has got since the last pass began.
func (c *copier) pass(ctx context.Context) error {
	ranges, err := c.from.Moves.IDs(ctx, c.queue.ID)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(ranges, func(all entry.Range) bool { return all.Last > c.copied[all.First] }) {
		if err := c.awaitOldReplicas(ctx); err != nil {
			return err
		}
	}
	for _, all := range ranges {
		rest := entry.Range{First: max(all.First, c.copied[all.First]+1), Last: all.Last}
		for rest.First <= rest.Last {
			if rest.First, err = c.copyPage(ctx, rest); err != nil {
				return err
			}
		}
		base.Put(&c.copied, all.First, all.Last)
	}
	return c.submit(ctx)
}

// awaitOldReplicas waits until each replica of the old group has all messages so far. The new group drops its contents
// if the move is given up, so it must never have a message that a survivor of the old group lacks.
func (c *copier) awaitOldReplicas(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	err := c.Gateways.Get(c.queue.Group).AwaitAll(ctx)
	if err != nil {
		return cmp.Or(c.checkBrokers(), err)
	}
	return nil
}

// copyPage copies the first messages of a range, and returns the id at which the next page begins.
func (c *copier) copyPage(ctx context.Context, in entry.Range) (next entry.MessageID, err error) {
	began := time.Now()
	page, err := c.from.Moves.Messages(ctx, c.queue.ID, in, pageSize)
	if err != nil {
		return 0, err
	}
	for _, m := range page {
		if err := c.add(m); err != nil {
			return 0, fmt.Errorf("message %d can't be read: %w", m.ID, err)
		}
		if len(c.ops) < submitBytes {
			continue
		}
		if err := c.submit(ctx); err != nil {
			return 0, err
		}
	}
	if len(page) < pageSize {
		return in.Last + 1, nil
	}
	if c.rests {
		err = base.Sleep(ctx, min(time.Since(began), maxRest))
	}
	return page[len(page)-1].ID + 1, err
}

// add appends the op for one message, unless the message has left meanwhile.
//
// The old group may still deliver the message to a link, whose destination recognizes a repeat by the group and the
// session of the message's entry. So the copy gets those as its origin.
func (c *copier) add(m queue.Message) error {
	origin, err := c.originOf(m)
	var content entry.Content
	if err == nil {
		content, err = c.bodies.Content(c.queue.Group, m.Ref)
	}
	if errors.Is(err, log.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	content.Origin = cmp.Or(content.Origin, origin)
	if c.ops == nil {
		c.ops = raftgroup.TakeOps()
	}
	properties := entry.WithOrigin(content.Field(), content.Origin)
	size := entry.ContentSize(len(content.Exchange), len(content.RoutingKey), len(properties), len(content.Body))
	c.ops = queue.AppendCopy(c.ops, c.queue.ID, c.epoch, m.ID, size)
	c.ops = append(entry.AppendContentHead(c.ops, content.Exchange, content.RoutingKey, properties), content.Body...)
	return nil
}

// originOf returns a message's origin in the old group, or the zero value if the message has no identity there.
func (c *copier) originOf(m queue.Message) (entry.Origin, error) {
	if c.queue.InMemory() { // An identity from such a group has no session.
		return entry.Origin{Group: c.queue.Group}, nil
	}
	session, err := c.bodies.Session(c.queue.Group, m.Ref)
	if session == 0 {
		return entry.Origin{}, err
	}
	return entry.Origin{Group: c.queue.Group, Session: session}, err
}

// submit sends the collected ops to the new group. It fails if the move has ended, or takes room that is short.
func (c *copier) submit(ctx context.Context) error {
	if len(c.ops) == 0 {
		return nil
	}
	if err := c.awaitInFlight(ctx, maxInFlight-len(c.ops)); err != nil {
		return err
	}
	if now := c.Topology.QueueByID(c.queue.ID); now == nil || (now.Epoch > c.epoch && now.Next == 0) {
		return errOvertaken
	}
	if err := c.checkRoom(c.queue.Group, c.queue.Move.To); err != nil {
		return err
	}
	s := submitted{size: len(c.ops), result: make(chan error, 1)}
	c.inFlight = append(c.inFlight, s)
	c.to.Submit(&gateway.Submission{Ops: c.ops, NoTimeout: true, Here: true, Done: func(o raftgroup.Outcome) { s.result <- o.Err }})
	c.ops = nil
	return nil
}

// awaitInFlight waits until at most the given bytes are in flight.
func (c *copier) awaitInFlight(ctx context.Context, most int) error {
	bytes := 0
	for _, s := range c.inFlight {
		bytes += s.size
	}
	for len(c.inFlight) > 0 && bytes > most {
		select {
		case err := <-c.inFlight[0].result:
			if err != nil {
				return err
			}
		case <-time.After(gateway.CallTimeout):
			return fmt.Errorf("group %d has stored nothing for %v", c.queue.Move.To, gateway.CallTimeout)
		case <-ctx.Done():
			return ctx.Err()
		}
		bytes -= c.inFlight[0].size
		c.inFlight = c.inFlight[1:]
	}
	return nil
}

// discard frees the copied contents, unless the queue has taken them. If this op is lost, registry.Reconciler does it.
func (c *copier) discard() {
	c.to.Submit(&gateway.Submission{Ops: queue.AppendVacate(raftgroup.TakeOps(), c.queue.ID, c.epoch), Here: true})
}
