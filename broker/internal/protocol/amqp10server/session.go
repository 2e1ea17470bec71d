package amqp10server

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// session is a client's session. The reader owns it, except for the fields out and unsettled.
type session struct {
	conn    *connection
	channel uint16
	links   map[uint32]*link
	ended   bool // the broker has sent end, and waits for the client's

	// The ids of the next transfer from the client, and of the first one that no window may have allowed.
	nextIncoming, incomingLimit uint32
	grant                       grant
	publishes                   bool // the client has attached a link on which it publishes
	windowClosed                bool // the last announced window is 0, because of an alarm

	out       output
	unsettled unsettled
}

// begin handles the client's begin.
func (c *connection) begin() {
	f := &c.frame.Fields
	s := &session{conn: c, channel: c.frame.Channel, links: make(map[uint32]*link)}
	s.nextIncoming = f[beginNextOutgoingID].Or(0)
	s.incomingLimit = s.nextIncoming + window
	s.grant.farthest = s.nextIncoming
	room := s.grant.renew(s.nextIncoming, c.windowBytes())
	s.out = output{
		session:  s,
		limit:    min(f[beginIncomingWindow].Or(0), math.MaxInt32),
		incoming: s.nextIncoming,
		window:   room,
	}
	c.sessions[s.channel] = s
	c.sendFrame(s.frame(nil, amqp10.Begin).Ushort(s.channel).Uint(0).Uint(room).Uint(math.MaxInt32).Uint(maxLinks - 1).EndFrame())
}

func (s *session) frame(dst []byte, performative uint64) amqp10.Builder {
	return amqp10.NewFrame(dst, amqp10.FrameAMQP, s.channel, performative)
}

// handle handles a frame. With an error it returns the link that the frame is about, or nil.
func (s *session) handle(ctx context.Context, f *amqp10.Frame) (*link, error) {
	switch {
	case f.Descriptor == amqp10.End:
		s.end(ctx, nil)
		s.conn.sessions[s.channel] = nil
	case s.ended:
	case f.Descriptor == amqp10.Transfer:
		return s.transfer(ctx, f)
	case f.Descriptor == amqp10.Disposition:
		return nil, s.dispose(&f.Fields)
	case f.Descriptor == amqp10.Flow:
		return s.flow(&f.Fields)
	case f.Descriptor == amqp10.Attach:
		return s.attach(ctx, &f.Fields)
	case f.Descriptor == amqp10.Detach:
		l, err := s.link(f.Fields[detachHandle])
		if err == nil {
			l.releaseUnsettled()
			l.detach(ctx, nil, f.Fields[detachClosed].IsTrue())
			delete(s.links, l.handle)
		}
		return nil, err
	default:
		return nil, faultf(ofConnection, "not-implemented", "the performative %#x is not expected", f.Descriptor)
	}
	return nil, nil
}

func (s *session) link(handle amqp10.Value) (*link, error) {
	if l := s.links[handle.Or(maxLinks)]; l != nil {
		return l, nil
	}
	return nil, faultf(ofSession, "session:unattached-handle", "no link has the handle %d", handle.Uint())
}

// report ends what a fault concerns. The link may be nil.
func (s *session) report(ctx context.Context, l *link, f *fault) {
	if f.scope == ofConnection {
		s.conn.close(f)
		return
	}
	s.conn.AwaitConfirms() // The client gets the outcomes of its earlier messages.
	if f.scope == ofLink && l != nil {
		s.conn.Log.Info("link closed", "channel", s.channel, "link", l.name, "err", f)
		l.detach(ctx, f, true)
	} else {
		s.conn.Log.Info("session ended", "channel", s.channel, "err", f)
		s.end(ctx, f)
	}
}

// end closes all links, and sends end, unless the broker has done so.
func (s *session) end(ctx context.Context, f *fault) {
	if s.ended {
		return
	}
	s.ended = true
	if s.publishes {
		s.conn.publishers--
	}
	s.release(ctx, slices.Collect(maps.Values(s.links))...)
	s.links = nil
	s.conn.inOrder(0, func(dst []byte) []byte {
		s.out.dropBacklog(nil)
		return s.frame(dst, amqp10.End).Encoded(f.encoded()).EndFrame()
	})
}

// dropParts forgets the messages that have partly arrived.
func (s *session) dropParts() {
	for _, l := range s.links {
		l.resetMessage()
	}
}

// mustCloseWindow reports whether an alarm stops the session. The client may still consume on it.
func (s *session) mustCloseWindow() bool { return s.publishes && s.conn.alarmed.Load() }

// sendFlow announces a new window, and new credit for a link on which the client sends. The link may be nil.
func (s *session) sendFlow(l *link) {
	incoming := s.nextIncoming
	var room uint32
	s.windowClosed = s.mustCloseWindow()
	if !s.windowClosed {
		room = s.grant.renew(incoming, s.conn.windowBytes())
		s.incomingLimit = incoming + window
	}
	var count uint32
	if l != nil {
		count = l.count
		l.credit = window
	}
	s.conn.inOrder(0, func(dst []byte) []byte {
		s.out.incoming, s.out.window = incoming, room
		flow := s.out.beginFlow(dst)
		if l != nil {
			flow = flow.Uint(l.handle).Uint(count).Uint(window)
		}
		return flow.EndFrame()
	})
}

// flow handles the client's flow.
func (s *session) flow(f *amqp10.Fields) (*link, error) {
	limit := f[flowNextIncomingID].Or(0) + min(f[flowIncomingWindow].Or(0), math.MaxInt32)
	echo := f[flowEcho].IsTrue()
	s.conn.inOrder(0, func(dst []byte) []byte { return s.out.setLimit(dst, limit) })
	if f[flowHandle].Kind == amqp10.Null {
		if echo {
			s.sendFlow(nil)
		}
		return nil, nil
	}
	l, err := s.link(f[flowHandle])
	count, credit := f[flowDeliveryCount].Or(0), f[flowLinkCredit].Or(0)
	drain := f[flowDrain].IsTrue()
	switch {
	case err != nil || l.detached:
	case l.consumes && l.manages:
		l.creditResponses(count, credit, drain, echo)
	case l.consumes:
		l.SetCredit(count, credit, drain, echo)
	case echo || f[flowDeliveryCount].Or(l.count) != l.count: // A sender may give up its credit by advancing its count.
		l.count = f[flowDeliveryCount].Or(l.count)
		s.sendFlow(l)
	}
	return l, err
}
