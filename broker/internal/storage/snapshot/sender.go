package snapshot

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

const (
	// pieceBytes is the target size of a message. A single entry may exceed it.
	pieceBytes = 256 << 10
	// answerTimeout is how long a mirror may take to answer an offer or to make room for a message.
	// installTimeout is how long the mirror may take to install a complete checkpoint.
	answerTimeout  = 30 * time.Second
	installTimeout = 5 * time.Minute
)

// sender holds the leader's state of one checkpoint transfer to a mirror.
type sender struct {
	transfers *Transfers
	replica   *Replica
	group     entry.GroupID
	id        uint64
	term      uint64
	mirror    uint64 // the mirror's raft id
	name      string // the name of the mirror's broker
	isDistant bool
	at        entry.Position
	state     func(io.Writer) error // writes the checkpoint; nil once the checkpoint is sent

	context  context.Context
	cancel   context.CancelCauseFunc
	answers  chan message
	writable chan struct{} // signals that the lane may have room again

	started   time.Time
	bodyBytes uint64 // body bytes sent so far
}

// newSender captures the group's current state. Called on the group's loop.
func newSender(u *Transfers, r *Replica, term, mirror uint64, name string) *sender {
	k := r.checkpoints
	s := &sender{
		transfers: u, replica: r, group: k.Group(), id: base.RandomID(), term: term, mirror: mirror, name: name,
		answers: make(chan message, 1), writable: make(chan struct{}, 1), started: time.Now(),
	}
	s.isDistant = k.Node().Distant().Has(mirror)
	s.at, s.state = k.Capture()
	s.context, s.cancel = context.WithCancelCause(u.Context)
	return s
}

func (s *sender) run() {
	logger := s.transfers.Logger.With("group", s.group, "to", s.name, "at", s.at.String())
	logger.Info("sending a checkpoint to a mirror")
	err := s.transfer()
	s.transfers.removeSender(s)
	s.cancel(nil)
	s.state = nil
	s.replica.loop.Call(func() {
		s.replica.checkpoints.Node().Transfers().Ended(s.mirror)
		// Delay the next transfer even after a success: the mirror's raft response may still be in flight.
		s.replica.retry[s.mirror] = s.replica.loop.Now().Add(transferRetry)
	})
	if err != nil {
		logger.Warn("a mirror did not get its checkpoint", "err", err)
		_ = s.post(kindAbort) // If the abort is lost, the mirror times out waiting for the next message.
		return
	}
	logger.Info("a mirror has its checkpoint", "bodies", s.bodyBytes, "took", time.Since(s.started).Round(time.Millisecond))
}

// transfer runs the leader's side of the protocol.
func (s *sender) transfer() error {
	if err := s.send(kindOffer, appendPosition(nil, s.at)); err != nil {
		return err
	}
	answer, err := s.await(kindAnswer, s.patience())
	if err != nil {
		return err
	}
	needed, commit, err := parseAnswer(answer.rest)
	if err != nil || !needed {
		return err
	}
	state := &stateWriter{sender: s}
	if err := s.state(state); err != nil {
		return err
	}
	if err := state.flush(); err != nil {
		return err
	}
	s.state = nil // Release the captured state, so that the state machine can stop its copy-on-write.
	if err := s.sendEntries(commit); err != nil {
		return err
	}
	end := binary.LittleEndian.AppendUint32(binary.AppendUvarint(nil, state.size), state.sum)
	if err := s.send(kindEnd, end); err != nil {
		return err
	}
	result, err := s.await(kindResult, installTimeout)
	if err == nil && len(result.rest) > 0 {
		err = fmt.Errorf("%w: %s", errTransferAborted, result.rest)
	}
	return err
}

// sendEntries sends the live entries above the given index, up to the checkpoint. The log may
// release an entry meanwhile, because a later entry has removed its messages. Skipping the released
// entry is safe: the later entry is committed and follows the checkpoint, so the mirror applies it
// before the mirror could need the bodies.
func (s *sender) sendEntries(after uint64) (err error) {
	entries := s.replica.checkpoints.Log()
	var piece []byte
	var body []byte
	entries.LiveEntries(s.group, after, s.at.Index, func(index uint64) bool {
		var e log.Entry
		if e, err = entries.ReadEntry(s.group, index, body); errors.Is(err, log.ErrNotFound) {
			err = nil
			return true
		} else if err != nil { // A damaged entry is mended or set aside before a later transfer.
			return false
		}
		body = e.Payload
		if len(piece) > 0 && len(piece)+len(e.Payload) > pieceBytes {
			err = s.send(kindEntries, piece)
			piece = piece[:0]
		}
		piece = append(appendEntryHead(piece, &e), e.Payload...)
		s.bodyBytes += uint64(len(e.Payload))
		return err == nil
	})
	if err == nil && len(piece) > 0 {
		err = s.send(kindEntries, piece)
	}
	return err
}

// send sends a message as soon as the throttle allows it and the lane has room.
func (s *sender) send(kind messageKind, payload []byte) error {
	if err := s.transfers.Throttle.Await(s.context); err != nil {
		return err
	}
	s.transfers.Throttle.Sent(len(payload))
	timeout := time.NewTimer(s.patience())
	defer timeout.Stop()
	for {
		err := s.post(kind, payload)
		if !errors.Is(err, backbone.ErrFull) {
			return err
		}
		select {
		case <-s.writable:
		case <-timeout.C:
			return fmt.Errorf("%w: the connection stayed full for %v", errTransferLost, s.patience())
		case <-s.context.Done():
			return context.Cause(s.context)
		}
	}
}

// post hands a message to the lane.
func (s *sender) post(kind messageKind, payload ...[]byte) error {
	head := appendHead(nil, kind, s.id, s.group)
	return s.transfers.Peers.SendTransfer(s.name, append([][]byte{head}, payload...)...)
}

// await waits for a reply of the given kind from the mirror.
func (s *sender) await(kind messageKind, timeout time.Duration) (message, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		select {
		case m := <-s.answers:
			if m.kind == kindResult && kind != m.kind {
				return m, fmt.Errorf("%w: %s", errTransferAborted, m.rest)
			}
			if m.kind == kind {
				return m, nil
			}
		case <-timer.C:
			return message{}, fmt.Errorf("%w: no answer for %v", errTransferLost, timeout)
		case <-s.context.Done():
			return message{}, context.Cause(s.context)
		}
	}
}

// stateWriter is an io.Writer that sends the checkpoint in pieces.
type stateWriter struct {
	sender *sender
	piece  []byte
	size   uint64
	sum    uint32
}

func (w *stateWriter) Write(b []byte) (int, error) {
	w.size += uint64(len(b))
	w.sum = crc32.Update(w.sum, castagnoli, b)
	w.piece = append(w.piece, b...)
	if len(w.piece) < pieceBytes {
		return len(b), nil
	}
	return len(b), w.flush()
}

func (w *stateWriter) flush() error {
	err := w.sender.send(kindState, w.piece)
	w.piece = w.piece[:0]
	return err
}

// patience returns how long the mirror may take to answer an offer, or to make room. A thin line needs minutes for
// half of a lane's window.
func (s *sender) patience() time.Duration {
	if s.isDistant {
		return installTimeout
	}
	return answerTimeout
}
