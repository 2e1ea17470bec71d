package snapshot

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/replicate"
)

const (
	// messageTimeout is how long a leader may be silent during a transfer.
	messageTimeout = time.Minute
	// maxLogWrites bounds a transfer's pending log writes, because all other writes to the log have to
	// wait behind them.
	maxLogWrites = 4
)

var errLogChanged = errors.New("broker: a leader may have overwritten the entries that the checkpoint needs")

// receiver is an incoming transfer. Entries go to the log as they arrive, but the group does not
// use them until the checkpoint is installed. The checkpoint goes to a temporary file.
type receiver struct {
	transfers *Transfers
	replica   *Replica
	group     entry.GroupID
	from      string
	id        uint64
	at        entry.Position

	context context.Context
	cancel  context.CancelCauseFunc
	done    chan struct{}
	wake    chan struct{}
	mu      struct {
		sync.Mutex
		inbox []message // the lane's flow-control window limits its total size
		ended bool
	}

	refilled  uint64        // see Standby
	keepsLog  bool          // the answer has declined all bodies, because the hidden end of the log has them
	file      *stateFile    // nil until an offer is accepted
	logWrites chan struct{} // semaphore: one element per pending log write
}

func newReceiver(u *Transfers, r *Replica, from string, id uint64, at entry.Position) *receiver {
	s := &receiver{
		transfers: u, replica: r, group: r.checkpoints.Group(), from: from, id: id, at: at,
		done: make(chan struct{}), wake: make(chan struct{}, 1), logWrites: make(chan struct{}, maxLogWrites),
	}
	s.context, s.cancel = context.WithCancelCause(u.Context)
	return s
}

// push enqueues a message. It returns false if the transfer has ended.
func (s *receiver) push(m message) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.ended {
		return false
	}
	s.mu.inbox = append(s.mu.inbox, m)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return true
}

// next waits for the next messages.
func (s *receiver) next() ([]message, error) {
	timer := time.NewTimer(messageTimeout)
	defer timer.Stop()
	for {
		if err := context.Cause(s.context); err != nil {
			return nil, err
		}
		s.mu.Lock()
		inbox := s.mu.inbox
		s.mu.inbox = nil
		s.mu.Unlock()
		if len(inbox) > 0 {
			return inbox, nil
		}
		select {
		case <-s.wake:
		case <-timer.C:
			return nil, fmt.Errorf("%w: nothing was received for %v", errTransferLost, messageTimeout)
		case <-s.context.Done():
		}
	}
}

// run waits for the group's earlier transfer to end, then receives this transfer.
func (s *receiver) run(earlier *receiver) {
	defer close(s.done)
	if earlier != nil {
		<-earlier.done
	}
	logger := s.transfers.Logger.With("group", s.group, "from", s.from, "at", s.at.String())
	started := time.Now()
	installed, err := s.receive()
	s.release()
	var result []byte
	if err != nil {
		logger.Warn("receiving a checkpoint failed", "err", err)
		result = append(result, err.Error()...)
	} else if installed {
		logger.Info("caught up to a checkpoint", "state", s.file.size, "took", time.Since(started).Round(time.Millisecond))
	}
	s.reply(kindResult, result)
}

// release frees the transfer's resources.
func (s *receiver) release() {
	s.transfers.removeReceiver(s)
	s.cancel(nil)
	s.mu.Lock()
	inbox := s.mu.inbox
	s.mu.inbox, s.mu.ended = nil, true
	s.mu.Unlock()
	for _, m := range inbox {
		s.transfers.consumed(s.from, m)
	}
	for range maxLogWrites {
		s.logWrites <- struct{}{} // Wait for all pending writes.
	}
	if s.file != nil {
		s.file.remove()
	}
}

// receive handles messages until the transfer ends.
func (s *receiver) receive() (installed bool, err error) {
	if standby := s.transfers.Standby; standby != nil {
		if s.refilled, err = standby.BeginCatchUp(s.context, s.group); err != nil {
			return false, err
		}
		defer standby.EndCatchUp()
	}
	for {
		inbox, err := s.next()
		if err != nil {
			return false, err
		}
		for i, m := range inbox {
			over, err := s.handle(m)
			if err != nil || over {
				for _, left := range inbox[i+1:] {
					s.transfers.consumed(s.from, left)
				}
				return over && m.kind == kindEnd, err
			}
		}
	}
}

// handle processes one message and ensures that Transfers.consumed is called for it.
func (s *receiver) handle(m message) (over bool, err error) {
	if m.kind == kindEntries {
		return false, s.writeEntries(m)
	}
	defer s.transfers.consumed(s.from, m)
	switch m.kind {
	case kindOffer:
		needed, err := s.answerOffer()
		return !needed, err
	case kindState:
		if s.file == nil {
			return false, fmt.Errorf("%w: the checkpoint's data arrived before the offer", errMalformed)
		}
		return false, s.file.write(m.rest)
	case kindEnd:
		return true, s.complete(m.rest)
	default:
		return true, errTransferAborted
	}
}

// answerOffer asks raft whether this mirror needs the offered checkpoint, and sends the answer to
// the leader. The answer also carries the commit index in the mirror's log. The leader skips the
// message bodies up to that index, because the mirror has applied those entries and still has every
// entry that is in use.
//
// A mirror that hides a damaged end of its log may have the offered position there. The checkpoint then continues that
// log, so the mirror asks for no bodies. The leader may be unable to send them: it can have the same damage, and needs
// this mirror to commit the loss.
func (s *receiver) answerOffer() (needed bool, err error) {
	type outcome struct {
		needed, keepsLog bool
		err              error
	}
	k := s.replica.checkpoints
	o, err := raftgroup.Ask(s.context, s.replica.loop, func() outcome {
		needed, err := k.Node().Offer(s.at)
		term, missing := k.Log().Term(s.group, s.at.Index)
		keepsLog := k.Node().Hides() && missing == nil && term == s.at.Term
		s.replica.loop.Wake()
		return outcome{needed, keepsLog, err}
	})
	if err = errors.Join(err, o.err); err != nil {
		return false, err
	}
	answer := []byte{0}
	if o.needed {
		answer[0] = 1
		if s.file, err = newStateFile(s.transfers.Files, s.transfers.Data); err != nil {
			return false, err
		}
	}
	state, _ := k.Log().HardState(s.group)
	_, last, _ := k.Log().Bounds(s.group)
	committed := min(max(state.Commit, k.Log().Floor(s.group).Index), last.Index)
	if s.keepsLog = o.keepsLog; s.keepsLog {
		committed = s.at.Index
	}
	s.reply(kindAnswer, binary.AppendUvarint(answer, max(committed, s.refilled)))
	return o.needed, nil
}

// writeEntries hands entries to the log. It frees their space in the lane's flow-control window only
// when they are on disk, so that the leader sends no faster than the disk writes.
func (s *receiver) writeEntries(m message) error {
	entries, err := parseEntries(m.rest)
	if err != nil {
		s.transfers.consumed(s.from, m)
		return err
	}
	s.logWrites <- struct{}{}
	s.replica.checkpoints.Log().Refill(s.group, entries, func(err error) {
		<-s.logWrites
		if err != nil {
			s.cancel(err)
		}
		s.transfers.consumed(s.from, m)
	})
	return nil
}

// complete installs the checkpoint once all of it has arrived.
func (s *receiver) complete(end []byte) error {
	size, sum, err := parseEnd(end)
	if err != nil {
		return err
	}
	if s.file == nil {
		return fmt.Errorf("%w: the end message arrived before the offer", errMalformed)
	}
	if size != s.file.size || sum != s.file.sum {
		return fmt.Errorf("%w: the checkpoint has %d bytes, sum %x; received %d bytes, sum %x", errMalformed, size, sum, s.file.size, s.file.sum)
	}
	for range maxLogWrites { // Wait until every body is on disk.
		s.logWrites <- struct{}{}
	}
	for range maxLogWrites {
		<-s.logWrites
	}
	if err := context.Cause(s.context); err != nil {
		return err
	}
	content, err := s.file.content()
	if err != nil {
		return err
	}
	head, state, err := raftgroup.ReadHead(content)
	if err != nil {
		return err
	}
	adopt, err := s.replica.checkpoints.State().Restore(s.at, state)
	if err == nil {
		_, err = io.Copy(io.Discard, content) // The checksum is verified at EOF.
	}
	if err != nil {
		return err
	}
	return s.install(head, adopt)
}

// install installs the checkpoint, first in memory and then in the log.
func (s *receiver) install(head raftgroup.Head, adopt func()) error {
	type outcome struct {
		adopted bool
		err     error
	}
	written := make(chan struct{})
	ticker := time.NewTicker(raftgroup.TickInterval)
	defer ticker.Stop()
	for {
		// Ignore cancellation: once the group's loop has the request, the loop may adopt the checkpoint.
		o, err := raftgroup.Ask(context.WithoutCancel(s.context), s.replica.loop, func() outcome {
			if s.keepsLog && !s.replica.checkpoints.Node().Hides() {
				return outcome{err: errLogChanged}
			}
			adopted, err := s.replica.checkpoints.Install(s.replica.loop, s.at, head, adopt, written)
			return outcome{adopted, err}
		})
		switch {
		case err != nil:
			return err
		case errors.Is(o.err, replicate.ErrInstalling):
		case o.err != nil || !o.adopted:
			return o.err
		default:
			return s.persist(written)
		}
		select {
		case <-ticker.C:
		case <-s.context.Done():
			return context.Cause(s.context)
		}
	}
}

// persist writes the checkpoint to the log. If a crash interrupts the write, the group restarts in
// the state that it had before the transfer.
func (s *receiver) persist(written chan struct{}) error {
	k := s.replica.checkpoints
	content, err := s.file.content()
	if err == nil {
		err = k.Log().Checkpoint(s.group, s.at, func(w io.Writer) error {
			_, err := io.Copy(w, content)
			return err
		})
	}
	close(written)
	s.replica.loop.Call(func() {
		k.Installed(s.at, int64(s.file.size), err)
		s.replica.loop.Wake()
	})
	return err
}

// reply sends an answer to the leader. While the lane is full, reply retries for as long as the
// leader waits for the answer. Any other failure breaks the lane, and a broken lane also ends the
// transfer at the leader.
func (s *receiver) reply(kind messageKind, payload []byte) {
	head := appendHead(nil, kind, s.id, s.group)
	waits, cancel := context.WithTimeout(s.transfers.Context, installTimeout)
	defer cancel()
	_ = base.Await(waits, s.transfers.Peers.NextRoom, func() bool {
		return !errors.Is(s.transfers.Peers.SendTransfer(s.from, head, payload), backbone.ErrFull)
	})
}
