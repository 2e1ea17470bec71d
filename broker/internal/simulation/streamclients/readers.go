package streamclients

import (
	"errors"
	"net/http"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// loneReader reads one stream, and starts each subscription in another way.
type loneReader struct {
	stream   *ledger.Queue
	bookmark *bookmark
	next     uint64 // after the last message that it has read
	end      uint64 // after the newest message that it has ever read
}

func readAlone(a *stage.Actor) {
	stream := stage.Pick(a, a.Streams)
	r := &loneReader{stream: stream, bookmark: newBookmark(stream.Name, a.Name, false)}
	attend(a, stream.Name, r.readOn)
}

func (r *loneReader) readOn(c *conn) error {
	s := &subscription{conn: c, stream: r.stream, bookmark: r.bookmark, unstoredAfter: r.end}
	at, err := r.chooseStart(s)
	if err != nil {
		return err
	}
	err = s.run(at, nil)
	r.next = s.next
	if s.hasChunk {
		r.end = max(r.end, s.next)
	}
	return err
}

func (r *loneReader) chooseStart(s *subscription) (proto.Offset, error) {
	next := r.next
	switch s.a.IntN(8) {
	case 0:
		s.begin(0, true)
		return proto.Offset{Kind: proto.AtFirst}, nil
	case 1, 2:
		s.begin(r.end, false)
		return proto.Offset{Kind: proto.AtNext}, nil
	case 3:
		next = uint64(s.a.IntN(int(r.end) + 10)) // It may lie within a chunk, or in the future.
	case 4, 5:
		var err error
		if next, err = r.bookmark.query(s.conn); err != nil {
			return proto.Offset{}, err
		}
		if next > 0 {
			s.a.Reach(resumedAtStored)
		}
	}
	s.begin(next, true)
	return streamtest.At(next), nil
}

// superStream has the first shared stream as its second partition. So the younger of two consumers takes
// that stream from the older one.
const superStream = "stream.super"

func prepareSuperStream(a *stage.Actor) error {
	const idle = superStream + "-0"
	bind := func(stream string, order int) error {
		binding := stage.Object{"routing_key": stream, "arguments": stage.Object{"x-stream-partition-order": order}}
		return a.Prepare(http.MethodPost, "bindings/%2F/e/"+superStream+"/q/"+stream, binding)
	}
	return errors.Join(
		a.Prepare(http.MethodPut, "exchanges/%2F/"+superStream, stage.Object{"type": "direct", "durable": true}),
		a.Declare(idle, stage.Object{"x-queue-type": "stream"}),
		bind(idle, 0),
		bind(a.Streams[0].Name, 1),
	)
}

// group is what the single active consumers with one name share. It is safe for concurrent use.
type group struct {
	stream     *ledger.Queue
	bookmark   *bookmark
	properties map[string]string

	mu      sync.Mutex
	members []*stage.Actor
	active  *subscription // the one that has started last, until it stops
}

func newGroup(a *stage.Actor) *group {
	g := &group{stream: a.Streams[0], properties: streamtest.Words("single-active-consumer=true name=group")}
	g.bookmark = newBookmark(g.stream.Name, "group", true)
	if a.Chance(2) {
		g.properties["super-stream"] = superStream
	}
	return g
}

func (g *group) join(a *stage.Actor) {
	g.mu.Lock()
	g.members = append(g.members, a)
	g.mu.Unlock()
	attend(a, g.stream.Name, func(c *conn) error {
		s := &subscription{conn: c, stream: g.stream, bookmark: g.bookmark, group: g}
		defer g.stop(s)
		return s.run(proto.Offset{Kind: proto.AtNext}, g.properties)
	})
}

// start records that a member gets its turn. Only a fault can keep the former one from knowing that.
func (g *group) start(s *subscription) {
	g.mu.Lock()
	defer g.mu.Unlock()
	former := g.active
	g.active = s
	switch {
	case former == nil, former.broken.Load():
	case s.a.Faults() > 0:
		s.a.Reach(replacedUnawares)
	default:
		s.a.Failf("has become active beside %s", former.a.Name)
	}
}

func (g *group) stop(s *subscription) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.active == s {
		g.active = nil
	}
}

// progress counts a delivery for all members. So the run fails only if none of them gets a turn.
func (g *group) progress() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, a := range g.members {
		a.Progress()
	}
}
