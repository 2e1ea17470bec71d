package bodies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/log"
)

// answer collects the pieces in which another broker answers a fetch or a request for a backlog.
// Source.mu guards the struct until the answer is complete or has failed.
type answer struct {
	from    string
	request *gateway.Message
	size    int // Invariant: len(bytes) <= size
	bytes   []byte
	last    *gateway.Message // the latest piece
	done    bool
	err     error
	// progress is signalled when a piece arrives or the answer ends.
	progress chan struct{}
}

// ask sends a request and waits for its whole answer. The caller passes the answer's size in bytes,
// or 0 if the pieces carry the size. The timeout bounds the wait for each piece.
func (s *Source) ask(ctx context.Context, to string, request *gateway.Message, size int, timeout time.Duration) (*answer, error) {
	a := &answer{from: to, request: request, size: size, bytes: make([]byte, 0, size), progress: make(chan struct{}, 1)}
	s.mu.Lock()
	s.mu.answers[request.Call] = a
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		delete(s.mu.answers, request.Call)
		s.mu.Unlock()
	}()
	if !s.Peers.SendTo(to, gateway.ToLeader, request) {
		return nil, errLinkBroken
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case <-a.progress:
			timer.Reset(timeout)
		case <-timer.C:
			return nil, errNoBody
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
		s.mu.Lock()
		done := a.done
		s.mu.Unlock()
		if done {
			return a, a.err
		}
	}
}

// Receive handles a piece of another broker's answer: a MsgFetched or MsgCopied.
func (s *Source) Receive(from string, m *gateway.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.mu.answers[m.Call]
	if a == nil || a.from != from || a.done || !m.Answers(a.request) {
		return
	}
	offset, total, data := m.Piece()
	a.size = cmp.Or(a.size, total)
	switch err := m.Err(); {
	case errors.Is(err, gateway.ErrNoMessage):
		a.signal(true, fmt.Errorf("%s: %w", from, log.ErrNotFound))
	case err != nil:
		a.signal(true, err)
	case offset != len(a.bytes) || len(data) > a.size-offset:
		a.signal(true, errLinkBroken) // A piece is missing.
	default:
		a.bytes, a.last = append(a.bytes, data...), m
		a.signal(len(a.bytes) == a.size, nil)
	}
}

// signal wakes the goroutine that waits in ask. REQUIRES: Source.mu is held, and a.done is false.
func (a *answer) signal(done bool, err error) {
	a.done, a.err = done, err
	select {
	case a.progress <- struct{}{}:
	default:
	}
}

// LinkBroken fails the pending requests to a broker, since their answers may be lost. It also
// closes the local backlogs that the other broker is reading.
func (s *Source) LinkBroken(peer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key := range s.mu.served {
		if key.to == peer {
			s.Spawn(func() { s.closeServed(key) })
		}
	}
	for _, a := range s.mu.answers {
		if a.from == peer && !a.done {
			a.signal(true, errLinkBroken)
		}
	}
}

// sendPiece sends a piece of an answer, once the link has room for the piece.
func (s *Source) sendPiece(to string, piece *gateway.Message) error {
	_, _, data := piece.Piece()
	for !s.Peers.Room(to, len(data)) {
		if !s.Peers.Trusted(to) || s.Context.Err() != nil {
			return errLinkBroken
		}
		_ = base.Sleep(s.Context, roomPoll)
	}
	if !s.Peers.SendTo(to, gateway.ToGateway, piece) {
		return errLinkBroken
	}
	return nil
}
