package bodies

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
)

const (
	// pieceBytes is the maximum number of body bytes in one piece (one message of a fetch response).
	pieceBytes = 512 << 10
)

// Serve answers another broker's request to fetch message bodies, chunks or an entry. A separate goroutine reads the
// disk and waits until the lane can accept the data.
func (s *Source) Serve(to string, m *gateway.Message) {
	s.Spawn(func() {
		var err error
		if wanted, isEntry := m.EntryRequest(); isEntry {
			err = s.sendEntry(to, m, wanted)
		} else if probe, isProbe := m.ProbeRequest(); isProbe {
			err = s.sendFinding(to, m, probe)
		} else if request, ofStream := m.ChunkRequest(); ofStream {
			err = s.sendRun(to, m, request)
		} else if s.beginServing() {
			defer s.endServing()
			err = s.sendBodies(to, m)
		}
		if err != nil {
			s.Peers.SendTo(to, gateway.ToGateway, gateway.NewFailedPiece(m, err))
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
func (s *Source) sendBodies(to string, m *gateway.Message) error {
	if !s.has(m.Group) {
		return errIncompleteReplica
	}
	reader := s.Reader(s.Context, new(slots.Slot))
	var piece []byte
	sent := 0
	send := func() error {
		err := s.sendPiece(to, gateway.NewPiece(m, sent, 0, piece))
		sent, piece = sent+len(piece), piece[:0]
		return err
	}
	refs, ok := m.Refs()
	if !ok {
		return gateway.ErrMalformed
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
func (s *Source) sendPiece(to string, piece *gateway.Message) error {
	_, _, data := piece.Piece()
	hasRoom := false
	_ = base.Await(s.Context, s.Peers.NextRoom, func() bool {
		hasRoom = s.Peers.HasRoom(to, len(data))
		return hasRoom || !s.Peers.Trusted(to)
	})
	if !hasRoom || !s.Peers.SendTo(to, gateway.ToGateway, piece) {
		return gateway.ErrLaneBroken
	}
	return nil
}
