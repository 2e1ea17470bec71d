package streamserver

import (
	"context"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// Clients use one connection for many streams, so the reader must not wait for one stream's election. It
// postpones such a request. A refusal would be simpler, but the clients for JavaScript and Rust never retry.

const (
	// leaderWait is below the 10 s after which the clients for Java, Go and .NET give a request up.
	leaderWait = 8 * time.Second
	// maxPostponed bounds the memory of a connection's postponed requests, in bytes. Beyond it, the reader waits.
	maxPostponed = 64 << 10
	// These are estimates of the memory that a request and a property need besides their frame.
	requestBytes, propertyBytes = 256, 64
)

// postponed holds the requests that wait for a leader, oldest first. None of them aliases its frame.
type postponed struct {
	requests []waitingRequest
	bytes    int
	watched  map[entry.GroupID]context.CancelFunc // ends the wait for each group's leader
}

type waitingRequest struct {
	proto.Request
	bytes int
	since time.Time
}

func (p *postponed) take() []waitingRequest {
	requests := p.requests
	p.requests, p.bytes = nil, 0
	return requests
}

func (p *postponed) stop() {
	for _, cancel := range p.watched {
		cancel()
	}
}

// channelOf returns the number of the channel that a request names, or 0.
func channelOf(r *proto.Request) int {
	switch r.Key {
	case proto.DeclarePublisher, proto.Publish, proto.DeletePublisher:
		return firstPublisher + int(r.ID)
	case proto.Subscribe, proto.Credit, proto.Unsubscribe:
		return firstSubscription + int(r.ID)
	}
	return 0
}

// opensChannelOf reports whether r names a publisher or a subscription that a postponed request will open.
func (p *postponed) opensChannelOf(r *proto.Request) bool {
	number := channelOf(r)
	return number != 0 && slices.ContainsFunc(p.requests, func(w waitingRequest) bool { return channelOf(&w.Request) == number })
}

// dispatch handles or postpones c.request, whose frame has the given size.
func (c *connection) dispatch(ctx context.Context, size int) {
	r := &c.request
	waits := c.mustWait(r)
	size += requestBytes + propertyBytes*len(r.Properties)
	switch {
	case c.postponed.opensChannelOf(r), waits && c.postponed.bytes+size > maxPostponed:
		for _, w := range c.postponed.take() {
			c.withRequest(w.Request, func() { c.handle(ctx) })
		}
		c.handle(ctx)
	case waits:
		c.postpone(ctx, waitingRequest{*r, size, time.Now()})
	default:
		c.handle(ctx)
	}
}

// mustWait reports whether a request needs a leader that may come soon, or follows such a request for its stream.
func (c *connection) mustWait(r *proto.Request) bool {
	switch r.Key {
	case proto.DeclarePublisher, proto.Subscribe, proto.QuerySequence, proto.QueryOffset, proto.Stats:
	default:
		return false
	}
	if slices.ContainsFunc(c.postponed.requests, func(w waitingRequest) bool { return w.Stream == r.Stream }) {
		return true
	}
	q := c.Catalog().Queue(r.Stream)
	return q != nil && q.IsStream() && c.AwaitsLeader(q.Group)
}

func (c *connection) postpone(ctx context.Context, w waitingRequest) {
	p := &c.postponed
	p.requests = append(p.requests, w)
	p.bytes += w.bytes
	q := c.Catalog().Queue(w.Stream)
	if q == nil { // The stream was deleted just now.
		c.later(func() { c.resume(ctx) })
		return
	}
	if p.watched[q.Group] != nil {
		return // An older request waits for the same leader.
	}
	waiting, cancel := context.WithDeadline(ctx, w.since.Add(leaderWait))
	base.Put(&p.watched, q.Group, cancel)
	go func() {
		defer cancel()
		c.AwaitLeader(waiting, q.Group)
		c.later(func() {
			delete(p.watched, q.Group)
			c.resume(ctx)
		})
	}()
}

// resume answers the postponed requests whose wait is over.
func (c *connection) resume(ctx context.Context) {
	for _, w := range c.postponed.take() {
		switch {
		case !c.mustWait(&w.Request):
			c.withRequest(w.Request, func() { c.handle(ctx) })
		case time.Since(w.since) >= leaderWait, ctx.Err() != nil:
			c.withRequest(w.Request, c.refuseWithoutLeader)
		default:
			c.postpone(ctx, w)
		}
	}
}

func (c *connection) refuseWithoutLeader() {
	c.refuseForNow(amqp.InternalError("stream '%s' has had no leader for %v", c.request.Stream, leaderWait))
}

// refuseForNow ends a request that may succeed later. Two queries get no failure code: see queries.go.
func (c *connection) refuseForNow(err error) {
	if key := c.request.Key; key == proto.QuerySequence || key == proto.QueryOffset {
		c.closeUnanswered(err)
	} else {
		c.answer(c.explain(err))
	}
}

// withRequest calls f while r is the connection's request.
func (c *connection) withRequest(r proto.Request, f func()) {
	current := c.request
	c.request = r
	f()
	c.request = current
}
