package bodies

import (
	"errors"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/slots"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// pieceBytes is the most body bytes in one message.
	pieceBytes = 512 << 10
	// roomPoll is the polling interval for room on a busy link.
	roomPoll = 2 * time.Millisecond
)

// Serve answers another broker's fetch. It reads the disk and waits for the link on a
// goroutine of its own.
func (s *Source) Serve(to string, m *gateway.Message) {
	s.Spawn(func() {
		select {
		case s.serving <- struct{}{}:
			defer func() { <-s.serving }()
		case <-s.Context.Done():
			return
		}
		if err := s.sendBodies(to, m); err != nil {
			r := &gateway.Message{Kind: gateway.MsgFetched, Group: m.Group, Call: m.Call, Code: gateway.ReplyFailed, Text: err.Error()}
			if errors.Is(err, log.ErrNotFound) {
				r.Code = gateway.ReplyEmpty
			}
			s.Peers.SendTo(to, gateway.ToGateway, r)
		}
	})
}

// sendBodies sends the bodies that a broker asks for, in pieces.
func (s *Source) sendBodies(to string, m *gateway.Message) error {
	if !s.has(m.Group) {
		return errNoCopy
	}
	reader := s.Reader(s.Context, new(slots.Slot))
	var piece []byte
	sent := 0
	send := func() error {
		if err := s.awaitRoom(to, len(piece)); err != nil {
			return err
		}
		if !s.Peers.SendTo(to, gateway.ToGateway, &gateway.Message{Kind: gateway.MsgFetched, Group: m.Group, Call: m.Call, N: uint64(sent), Ops: piece}) {
			return errLinkBroken
		}
		sent += len(piece)
		piece = piece[:0]
		return nil
	}
	for numbers := range slices.Chunk(m.Numbers, 3) {
		if len(numbers) < 3 {
			return gateway.ErrMalformed
		}
		body, err := reader.readLocal(m.Group, entry.Ref{Index: numbers[0], Offset: uint32(numbers[1]), Size: uint32(numbers[2])})
		if err != nil && !s.has(m.Group) {
			return errNoCopy // Another copy may still have the message.
		}
		if err != nil {
			return err
		}
		for len(body) > 0 {
			n := min(len(body), pieceBytes-len(piece))
			piece = append(piece, body[:n]...)
			body = body[n:]
			if len(piece) == pieceBytes {
				if err := send(); err != nil {
					return err
				}
			}
		}
	}
	if len(piece) > 0 {
		return send()
	}
	return nil
}
