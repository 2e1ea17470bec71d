package bodies

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// This file exchanges whole entries, with which package damage repairs a log.

var errUncommitted = errors.New("broker: this replica doesn't know yet whether its entry is committed")

// MendWith makes readers call mend for a damaged entry, and lets other brokers fetch entries from the log. mend is
// damage.Mender.Mend. REQUIRES: nothing reads from the Source yet.
func (s *Source) MendWith(l *log.Log, mend func(ctx context.Context, g entry.GroupID, index uint64) error) {
	s.log, s.mend = l, mend
}

// mended returns nil if a read has failed because of damage that is now mended. Otherwise it returns the reader's error.
func (s *Source) mended(ctx context.Context, g entry.GroupID, index uint64, failure error) error {
	if s.mend == nil || !errors.Is(failure, log.ErrDamaged) {
		return failure
	}
	return s.mend(ctx, g, index)
}

// FetchEntry asks a group's other replicas for a good copy of an entry. The term is 0 for a committed entry whose term
// is unknown. If no copy is found, "silence" says why some replica may still have one.
func (s *Source) FetchEntry(ctx context.Context, g entry.GroupID, at entry.Position) (e entry.Entry, found bool, silence error) {
	if s.Peers == nil {
		return e, false, nil
	}
	others, version := s.Peers.OtherReplicas(g)
	for _, from := range others {
		a, err := gateway.Answer{}, gateway.ErrLaneBroken
		if s.Context.Err() == nil && s.Peers.Trusted(from) {
			request := s.Asker.NewRequest(g, groupmsg.EntryRequest{Position: at, Members: version})
			a, err = s.Asker.Ask(ctx, gateway.Question{To: from, Request: request, Patience: runTimeout})
		}
		if err == nil {
			return a.Last.Entry(at.Index, a.Bytes), true, nil
		}
		if !errors.Is(err, log.ErrNotFound) {
			silence = errors.Join(silence, fmt.Errorf("%s: %w", from, err))
		}
	}
	return e, false, silence
}

// sendEntry answers FetchEntry. The error log.ErrNotFound says that this replica will never have a good copy.
func (s *Source) sendEntry(to string, m groupmsg.Message, r groupmsg.EntryRequest) error {
	if s.log == nil {
		return errIncompleteReplica
	}
	if _, version := s.Peers.OtherReplicas(m.Group); version > r.Members {
		return errStaleMembers
	}
	isCommitted := s.log.IsCommitted(m.Group, r.Index) // Asked first, because a new leader may replace the entry.
	e, err := s.log.ReadEntry(m.Group, r.Index, nil)
	if errors.Is(err, log.ErrDamaged) {
		if err = s.log.Correct(m.Group, r.Index); err == nil {
			e, err = s.log.ReadEntry(m.Group, r.Index, nil)
		}
	}
	switch {
	case errors.Is(err, log.ErrDamaged), err == nil && r.Term != 0 && e.Term != r.Term:
		return log.ErrNotFound
	case err != nil:
		return err
	case r.Term == 0 && !isCommitted:
		return errUncommitted
	}
	for from := 0; ; from += pieceBytes {
		end := min(from+pieceBytes, len(e.Payload))
		if err := s.sendPiece(to, m, groupmsg.EntryPiece(e, from, end)); err != nil || end == len(e.Payload) {
			return err
		}
	}
}
