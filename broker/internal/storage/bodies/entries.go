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

// Fetched holds the other replicas' copies of an entry: a good one, or else those that have sound parts.
type Fetched struct {
	Good    *entry.Entry
	Damaged []DamagedCopy
}

// DamagedCopy is what another replica has left at an entry's index. It may be of another term.
type DamagedCopy struct {
	log.Remains
	IsCommitted bool
}

// FetchEntry asks a group's other replicas for a good copy of an entry. The term is 0 for a committed entry whose term
// is unknown. If no copy is found, "silence" says why some replica may still have one.
func (s *Source) FetchEntry(ctx context.Context, g entry.GroupID, at entry.Position) (found Fetched, silence error) {
	if s.Peers == nil {
		return Fetched{}, nil
	}
	others, version := s.Peers.OtherReplicas(g)
	for _, from := range others {
		a, err := gateway.Answer{}, gateway.ErrLaneBroken
		if s.Context.Err() == nil && s.Peers.Trusted(from) {
			request := s.Asker.NewRequest(g, groupmsg.EntryRequest{Position: at, Members: version})
			a, err = s.Asker.Ask(ctx, gateway.Question{To: from, Request: request, Patience: runTimeout})
		}
		if err != nil {
			if !errors.Is(err, log.ErrNotFound) {
				silence = errors.Join(silence, fmt.Errorf("%s: %w", from, err))
			}
			continue
		}
		e, state := a.Last.Entry(at.Index, a.Bytes)
		if !state.IsDamaged {
			return Fetched{Good: &e}, nil
		}
		if remains, ok := log.UnpackRemains(e); ok {
			found.Damaged = append(found.Damaged, DamagedCopy{remains, state.IsCommitted})
		}
	}
	return found, silence
}

// sendEntry answers FetchEntry. The error log.ErrNotFound says that this replica will never have a part of the entry.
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
	case errors.Is(err, log.ErrDamaged):
		return s.sendRemains(to, m, r.Index, isCommitted)
	case err != nil:
		return err
	case r.Term != 0 && e.Term != r.Term:
		return log.ErrNotFound
	case r.Term == 0 && !isCommitted:
		return errUncommitted
	}
	return s.sendEntryPieces(to, m, e, groupmsg.EntryState{})
}

func (s *Source) sendRemains(to string, m groupmsg.Message, index uint64, isCommitted bool) error {
	remains, err := s.log.Remains(m.Group, index)
	if err != nil {
		return err
	}
	packed := remains.Pack()
	if len(packed.Payload) == 0 {
		return log.ErrNotFound
	}
	return s.sendEntryPieces(to, m, packed, groupmsg.EntryState{IsDamaged: true, IsCommitted: isCommitted})
}

func (s *Source) sendEntryPieces(to string, m groupmsg.Message, e entry.Entry, state groupmsg.EntryState) error {
	for from := 0; ; from += pieceBytes {
		end := min(from+pieceBytes, len(e.Payload))
		if err := s.sendPiece(to, m, groupmsg.EntryPiece(e, state, from, end)); err != nil || end == len(e.Payload) {
			return err
		}
	}
}
