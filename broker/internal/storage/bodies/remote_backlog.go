package bodies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// copyTimeout is how long a broker may take to send the next piece of a backlog.
	copyTimeout = 30 * time.Second
	// copyIdle is how long a backlog stays open if the broker that reads it sends nothing. That broker
	// may read other groups' backlogs first, so it sends keep-alives in the meantime.
	copyIdle          = 2 * time.Minute
	keepAliveInterval = 20 * time.Second
)

var errBacklogClosed = errors.New("broker: the backlog was closed")

// captureElsewhere requests a group's backlog from the brokers that have a replica of the group. It
// asks the leader first.
func (s *Source) captureElsewhere(ctx context.Context, id entry.GroupID, r groupmsg.CopyRequest) (Backlog, error) {
	err := fmt.Errorf("group %d: no broker that has a replica can be reached", id)
	for attempt := range s.Peers.ReachableReplicas(id) {
		b := &remoteBacklog{source: s, from: s.chooseBroker(id, attempt), group: id, call: s.Asker.NextCall()}
		b.context, b.cancel = context.WithCancel(ctx)
		var first gateway.Answer
		if first, err = b.ask(r); err == nil {
			b.size, err = first.Last.BacklogSize()
		}
		if err == nil {
			s.Spawn(b.keepAlive)
			return b, nil
		}
		b.Close()
		err = fmt.Errorf("group %d, read from %s: %w", id, b.from, err)
	}
	return nil, err
}

// remoteBacklog reads another broker's replica of a group, a piece at a time.
type remoteBacklog struct {
	source  *Source
	context context.Context
	cancel  context.CancelFunc
	from    string
	group   entry.GroupID
	call    uint64
	asked   uint64
	size    groupmsg.BacklogSize
}

func (b *remoteBacklog) Size() groupmsg.BacklogSize { return b.size }

// Complete implements Backlog.
func (b *remoteBacklog) Complete(ctx context.Context) error {
	index, err := b.source.commitBarrier(ctx, b.group)
	if err != nil {
		return err
	}
	a, err := b.ask(groupmsg.CopyRequest{Complete: true, Index: index})
	if err == nil {
		b.size, err = a.Last.BacklogSize()
	}
	if err != nil {
		return fmt.Errorf("group %d, read from %s: %w", b.group, b.from, err)
	}
	return nil
}

// Next implements Backlog.
func (b *remoteBacklog) Next() ([]byte, error) {
	a, err := b.ask(groupmsg.CopyRequest{})
	switch {
	case err != nil:
		return nil, fmt.Errorf("group %d, read from %s: %w", b.group, b.from, err)
	case len(a.Bytes) == 0:
		return nil, io.EOF
	}
	return a.Bytes, nil
}

func (b *remoteBacklog) Close() {
	b.send(groupmsg.CopyRequest{Close: true})
	b.cancel()
}

func (b *remoteBacklog) message(r groupmsg.CopyRequest) groupmsg.Message {
	return groupmsg.Message{Group: b.group, Call: b.call, Body: r}
}

func (b *remoteBacklog) send(r groupmsg.CopyRequest) {
	b.source.Peers.SendTo(b.from, gateway.ToLeader, b.message(r))
}

// keepAlive sends keep-alives to the serving broker until the backlog is closed.
func (b *remoteBacklog) keepAlive() {
	for base.Sleep(b.context, keepAliveInterval) == nil && b.source.Context.Err() == nil {
		b.send(groupmsg.CopyRequest{KeepAlive: true})
	}
}

// ask numbers a request, sends it and waits for its answer.
func (b *remoteBacklog) ask(r groupmsg.CopyRequest) (gateway.Answer, error) {
	b.asked++
	r.Seq = b.asked
	return b.source.Asker.Ask(b.context, gateway.Question{To: b.from, Request: b.message(r), Patience: copyTimeout})
}

type servedKey struct {
	to   string
	call uint64
}

// served is a local backlog that another broker is reading.
type served struct {
	mu      sync.Mutex    // held while a request is answered
	backlog *localBacklog // nil once the backlog is closed
	idle    *time.Timer
}

// serveCopy answers a request from another broker that is reading a local backlog. A separate
// goroutine reads from the disk, and waits until the lane to that broker has room for the answer.
func (s *Source) serveCopy(to string, m groupmsg.Message, r groupmsg.CopyRequest) {
	key := servedKey{to, m.Call}
	switch {
	case r.Close:
		s.Spawn(func() { s.closeServed(key) })
	case r.KeepAlive:
		s.touchServed(key)
	default:
		s.Spawn(func() {
			if err := s.answerCopy(key, m, r); err != nil {
				s.closeServed(key)
				s.Peers.SendTo(to, gateway.ToGateway, m.Failure(err))
			}
		})
	}
}

// answerCopy opens a backlog on the first request. On later requests it sends the backlog's next
// messages.
func (s *Source) answerCopy(key servedKey, m groupmsg.Message, r groupmsg.CopyRequest) error {
	if r.Seq == 1 {
		b, err := s.captureHere(s.Context, m.Group, r)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.mu.served[key] = &served{backlog: b, idle: time.AfterFunc(copyIdle, func() { s.closeServed(key) })}
		s.mu.Unlock()
		return s.sendPiece(key.to, m, groupmsg.SizePiece(b.Size()))
	}
	if r.Complete {
		var size groupmsg.BacklogSize
		err := s.useServed(key, func(b *localBacklog) error {
			err := b.completeAt(s.Context, r.Index)
			size = b.Size()
			return err
		})
		if err != nil {
			return err
		}
		return s.sendPiece(key.to, m, groupmsg.SizePiece(size))
	}
	whole, err := s.readServed(key)
	if errors.Is(err, io.EOF) {
		s.closeServed(key) // The reader's Close has no answer, so the next backup could overtake it.
	} else if err != nil {
		return err
	}
	for sent := 0; ; sent += pieceBytes {
		end := min(sent+pieceBytes, len(whole))
		piece := groupmsg.Piece{Offset: sent, Total: len(whole), Data: whole[sent:end]}
		if err := s.sendPiece(key.to, m, piece); err != nil || end == len(whole) {
			return err
		}
	}
}

// readServed returns a backlog's next messages, or io.EOF.
func (s *Source) readServed(key servedKey) (piece []byte, err error) {
	err = s.useServed(key, func(b *localBacklog) error {
		encoded, err := b.Next()
		piece = slices.Clone(encoded) // Copy, since the next request may reuse the buffer during the send.
		return err
	})
	return piece, err
}

// useServed calls f with an open backlog, which nothing else uses meanwhile.
func (s *Source) useServed(key servedKey, f func(*localBacklog) error) error {
	one := s.touchServed(key)
	if one == nil {
		return errBacklogClosed
	}
	one.mu.Lock()
	defer one.mu.Unlock()
	if one.backlog == nil {
		return errBacklogClosed
	}
	return f(one.backlog)
}

// touchServed resets a backlog's idle timer. It returns nil if the backlog is closed.
func (s *Source) touchServed(key servedKey) *served {
	s.mu.Lock()
	defer s.mu.Unlock()
	one := s.mu.served[key]
	if one != nil {
		one.idle.Reset(copyIdle)
	}
	return one
}

func (s *Source) closeServed(key servedKey) {
	s.mu.Lock()
	one := s.mu.served[key]
	delete(s.mu.served, key)
	s.mu.Unlock()
	if one == nil {
		return
	}
	one.idle.Stop()
	one.mu.Lock()
	defer one.mu.Unlock()
	one.backlog.Close()
	one.backlog = nil
}

// LaneBroken closes the local backlogs that another broker is reading.
func (s *Source) LaneBroken(peer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.mu.served {
		if key.to == peer {
			s.Spawn(func() { s.closeServed(key) })
		}
	}
}
