package bodies

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// pieceBytes is the maximum number of body bytes in one piece (one message of a fetch response).
	pieceBytes = 512 << 10
)

// Serve answers another broker's request for message bodies, chunks, an entry or a backlog. It returns false for any
// other message. A separate goroutine reads the disk and waits until the lane can accept the data.
func (s *Source) Serve(to string, m groupmsg.Message) bool {
	switch request := m.Body.(type) {
	case groupmsg.BodyRequest:
		s.answerLater(to, m, func() error { return s.sendBodies(to, m, request.Refs) })
	case groupmsg.ChunkRequest:
		s.answerLater(to, m, func() error { return s.sendRun(to, m, request) })
	case groupmsg.ProbeRequest:
		s.answerLater(to, m, func() error { return s.sendFinding(to, m, request) })
	case groupmsg.EntryRequest:
		s.answerLater(to, m, func() error { return s.sendEntry(to, m, request) })
	case groupmsg.CopyRequest:
		s.serveCopy(to, m, request)
	default:
		return false
	}
	return true
}

// answerLater calls send on a goroutine of its own, and tells the asking broker if that fails.
func (s *Source) answerLater(to string, m groupmsg.Message, send func() error) {
	s.Spawn(func() {
		if err := send(); err != nil {
			s.Peers.SendTo(to, gateway.ToGateway, m.Failure(err))
		}
	})
}

// beginServing waits until fewer than maxFetches requests are served. It returns false if the broker stops.
func (s *Source) beginServing() bool {
	select {
	case s.serving <- struct{}{}:
		return true
	case <-s.Context.Done():
		return false
	}
}

func (s *Source) endServing() { <-s.serving }

// sendBodies sends the bodies that a broker asks for, in pieces.
func (s *Source) sendBodies(to string, m groupmsg.Message, refs []entry.Ref) error {
	if !s.beginServing() {
		return nil // The broker stops.
	}
	defer s.endServing()
	if !s.has(m.Group) {
		return errIncompleteReplica
	}
	reader := s.Reader(s.Context, new(slots.Slot))
	var piece []byte
	sent := 0
	send := func() error {
		err := s.sendPiece(to, m, groupmsg.Piece{Offset: sent, Data: piece})
		sent, piece = sent+len(piece), piece[:0]
		return err
	}
	for _, ref := range refs {
		body, err := reader.readLocal(m.Group, ref)
		if err != nil && !s.has(m.Group) {
			return errIncompleteReplica // Another replica may still have the message.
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

// sendPiece sends a piece of an answer, once the lane has room for the piece.
func (s *Source) sendPiece(to string, request groupmsg.Message, piece groupmsg.Piece) error {
	hasRoom := false
	_ = base.Await(s.Context, s.Peers.NextRoom, func() bool {
		hasRoom = s.Peers.HasRoom(to, len(piece.Data))
		return hasRoom || !s.Peers.Trusted(to)
	})
	if !hasRoom || !s.Peers.SendTo(to, gateway.ToGateway, request.Answer(piece)) {
		return gateway.ErrLaneBroken
	}
	return nil
}
