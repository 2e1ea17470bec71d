package bodies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

const (
	// copyTimeout is how long a broker may take to send the next piece of a backlog.
	copyTimeout = 30 * time.Second
	// copyIdle is how long a backlog stays open for a silent broker. copyStays is the interval of the
	// reader's keep-alives, which it needs because it may read other groups first.
	copyIdle  = 2 * time.Minute
	copyStays = 20 * time.Second
)

var errCopyGone = errors.New("broker: the copy was given up")

// captureElsewhere asks the brokers that have a copy of a group, the leader first.
func (s *Source) captureElsewhere(ctx context.Context, id entry.GroupID, index uint64, selected topology.Selection) (Backlog, error) {
	err := fmt.Errorf("group %d: no broker that has a copy can be reached", id)
	for attempt := range s.Peers.ReachableCopies(id) {
		b := &remoteBacklog{source: s, from: s.chooseBroker(id, attempt), group: id}
		b.context, b.cancel = context.WithCancel(ctx)
		s.mu.Lock()
		s.mu.next++
		b.call = s.mu.next
		s.mu.Unlock()
		var first *gateway.Message
		if first, err = b.ask(gateway.Message{M: index, Text: selected.Vhost, Ops: []byte(selected.Queue)}); err == nil && len(first.Numbers) == 2 {
			b.messages, b.bytes = first.Numbers[0], first.Numbers[1]
			s.Spawn(b.stay)
			return b, nil
		}
		b.Close()
		err = fmt.Errorf("group %d, read from %s: %w", id, b.from, err)
	}
	return nil, err
}

// remoteBacklog reads another broker's copy of a group, a piece at a time.
type remoteBacklog struct {
	source          *Source
	context         context.Context
	cancel          context.CancelFunc
	from            string
	group           entry.GroupID
	call            uint64
	asked           uint64
	messages, bytes uint64
}

func (b *remoteBacklog) Messages() uint64 { return b.messages }
func (b *remoteBacklog) Bytes() uint64    { return b.bytes }

// Next implements Backlog.
func (b *remoteBacklog) Next() ([]byte, error) {
	m, err := b.ask(gateway.Message{})
	switch {
	case err != nil:
		return nil, fmt.Errorf("group %d, read from %s: %w", b.group, b.from, err)
	case len(m.Ops) == 0:
		return nil, io.EOF
	}
	return m.Ops, nil
}

func (b *remoteBacklog) Close() {
	b.tell(gateway.CopyEnds)
	b.cancel()
}

func (b *remoteBacklog) tell(what uint64) {
	b.source.Peers.SendTo(b.from, gateway.ToLeader, &gateway.Message{Kind: gateway.MsgCopy, Group: b.group, Call: b.call, N: what})
}

// stay sends keep-alives to the serving broker until the backlog is closed.
func (b *remoteBacklog) stay() {
	for base.Sleep(b.context, copyStays) == nil && b.source.Context.Err() == nil {
		b.tell(gateway.CopyStays)
	}
}

// ask sends a request and waits for its answer, which comes in pieces.
func (b *remoteBacklog) ask(m gateway.Message) (*gateway.Message, error) {
	b.asked++
	m.Kind, m.Group, m.Call, m.Seq = gateway.MsgCopy, b.group, b.call, b.asked
	answers := make(chan *gateway.Message, 1)
	a := &copyAnswer{from: b.from, seq: m.Seq, whole: answers, progress: make(chan struct{}, 1)}
	b.source.copies.await(b.call, a)
	defer b.source.copies.forget(b.call)
	if !b.source.Peers.SendTo(b.from, gateway.ToLeader, &m) {
		return nil, errLinkBroken
	}
	timer := time.NewTimer(copyTimeout)
	defer timer.Stop()
	for {
		select {
		case answer := <-answers:
			if answer.Code != gateway.ReplyOK {
				return nil, gateway.RemoteError(answer.Text)
			}
			return answer, nil
		case <-a.progress:
			timer.Reset(copyTimeout)
		case <-timer.C:
			return nil, errNoBody
		case <-b.context.Done():
			return nil, context.Cause(b.context)
		}
	}
}

// copies tracks the backlogs that are being transferred between brokers.
type copies struct {
	mu      sync.Mutex
	answers map[uint64]*copyAnswer // pending answers, by gateway.Message.Call
	served  map[servedKey]*served
}

// copyAnswer gathers the pieces of an answer.
type copyAnswer struct {
	from     string
	seq      uint64
	bytes    []byte
	whole    chan<- *gateway.Message // cap 1; nil once it was answered
	progress chan struct{}           // cap 1
}

type servedKey struct {
	to   string
	call uint64
}

// served is a backlog that another broker reads.
type served struct {
	mu      sync.Mutex // held while a request is answered
	backlog Backlog    // nil once it is closed
	idle    *time.Timer
}

func (c *copies) await(call uint64, a *copyAnswer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.answers == nil {
		c.answers = make(map[uint64]*copyAnswer)
	}
	c.answers[call] = a
}

func (c *copies) forget(call uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.answers, call)
}

// ReceiveCopy handles one piece of an answer. m.N is its offset, and m.M is the total size.
func (s *Source) ReceiveCopy(from string, m *gateway.Message) {
	c := &s.copies
	c.mu.Lock()
	defer c.mu.Unlock()
	a := c.answers[m.Call]
	if a == nil || a.from != from || a.seq != m.Seq || a.whole == nil {
		return
	}
	if m.Code == gateway.ReplyOK && m.N != uint64(len(a.bytes)) {
		m = &gateway.Message{Code: gateway.ReplyFailed, Text: errLinkBroken.Error()} // A piece is missing.
	}
	if a.bytes = append(a.bytes, m.Ops...); m.Code == gateway.ReplyOK && uint64(len(a.bytes)) < m.M {
		select {
		case a.progress <- struct{}{}:
		default:
		}
		return
	}
	m.Ops = a.bytes
	a.whole <- m
	a.whole = nil
}

// ServeCopy answers another broker that reads a backlog here. It reads the disk and waits for the
// link on a goroutine of its own.
func (s *Source) ServeCopy(to string, m *gateway.Message) {
	key := servedKey{to, m.Call}
	switch m.N {
	case gateway.CopyEnds:
		s.Spawn(func() { s.copies.end(key) })
		return
	case gateway.CopyStays:
		s.copies.keep(key)
		return
	}
	selected := topology.Selection{Vhost: m.Text, Queue: string(m.Ops)}
	m.Ops = nil // m.Ops is valid only until ServeCopy returns.
	s.Spawn(func() {
		answer, err := s.answerCopy(key, m, selected)
		if err == nil {
			err = s.sendCopy(to, answer)
		}
		if err != nil {
			s.copies.end(key)
			s.Peers.SendTo(to, gateway.ToGateway, &gateway.Message{Kind: gateway.MsgCopied, Group: m.Group, Call: m.Call, Seq: m.Seq, Code: gateway.ReplyFailed, Text: err.Error()})
		}
	})
}

// answerCopy opens a backlog on the first request, and reads its next messages on later ones.
func (s *Source) answerCopy(key servedKey, m *gateway.Message, selected topology.Selection) (*gateway.Message, error) {
	answer := &gateway.Message{Kind: gateway.MsgCopied, Group: m.Group, Call: m.Call, Seq: m.Seq}
	if m.Seq == 1 {
		b, err := s.captureHere(s.Context, m.Group, m.M, selected)
		if err != nil {
			return nil, err
		}
		s.copies.begin(key, b)
		answer.Numbers = []uint64{b.Messages(), b.Bytes()}
		return answer, nil
	}
	s.copies.mu.Lock()
	one := s.copies.served[key]
	s.copies.mu.Unlock()
	if one == nil {
		return nil, errCopyGone
	}
	one.mu.Lock()
	defer one.mu.Unlock()
	if one.backlog == nil {
		return nil, errCopyGone
	}
	s.copies.keep(key)
	encoded, err := one.backlog.Next()
	if errors.Is(err, io.EOF) {
		err = nil
	}
	answer.Ops = append([]byte(nil), encoded...) // Copy, since the next request may arrive during the send.
	return answer, err
}

// sendCopy sends an answer in pieces, as the link has room.
func (s *Source) sendCopy(to string, answer *gateway.Message) error {
	whole := answer.Ops
	for sent := 0; ; {
		piece := *answer
		piece.N, piece.M, piece.Ops = uint64(sent), uint64(len(whole)), whole[sent:min(sent+pieceBytes, len(whole))]
		if err := s.awaitRoom(to, len(piece.Ops)); err != nil {
			return err
		}
		if !s.Peers.SendTo(to, gateway.ToGateway, &piece) {
			return errLinkBroken
		}
		if sent += len(piece.Ops); sent == len(whole) {
			return nil
		}
	}
}

// awaitRoom waits until the link to a broker has room for size more bytes.
func (s *Source) awaitRoom(to string, size int) error {
	for !s.Peers.Room(to, size) {
		if !s.Peers.Trusted(to) || s.Context.Err() != nil {
			return errLinkBroken
		}
		_ = base.Sleep(s.Context, roomPoll)
	}
	return nil
}

func (c *copies) begin(key servedKey, b Backlog) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.served == nil {
		c.served = make(map[servedKey]*served)
	}
	c.served[key] = &served{backlog: b, idle: time.AfterFunc(copyIdle, func() { c.end(key) })}
}

// keep resets a backlog's idle timer.
func (c *copies) keep(key servedKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if one := c.served[key]; one != nil {
		one.idle.Reset(copyIdle)
	}
}

func (c *copies) end(key servedKey) {
	c.mu.Lock()
	one := c.served[key]
	delete(c.served, key)
	c.mu.Unlock()
	if one == nil {
		return
	}
	one.idle.Stop()
	one.mu.Lock()
	defer one.mu.Unlock()
	one.backlog.Close()
	one.backlog = nil
}

// copiesBroken ends the backlog transfers to and from a broker whose link broke.
func (s *Source) copiesBroken(peer string) {
	c := &s.copies
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.answers {
		if a.from == peer && a.whole != nil {
			a.whole <- &gateway.Message{Code: gateway.ReplyFailed, Text: errLinkBroken.Error()}
			a.whole = nil
		}
	}
	for key := range c.served {
		if key.to == peer {
			s.Spawn(func() { c.end(key) })
		}
	}
}
