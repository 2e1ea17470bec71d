package bodies

import (
	"context"
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
)

var errStaleMembers = errors.New("broker: the broker that asks has an outdated list of members")

// ProbeReplicas implements streamfiles.Config.Probe. It also asks the brokers that are giving up their replica.
func (s *Source) ProbeReplicas(ctx context.Context, g entry.GroupID, p chunks.Probe) (found []chunks.Finding, silence error) {
	if group := s.Groups.Get(g); group == nil || !group.Replica.MayUseFormats() {
		return nil, streamfiles.ErrNoProbes
	}
	if s.Peers == nil {
		return nil, nil
	}
	others, version := s.Peers.OtherReplicas(g)
	for _, from := range others {
		finding, err := s.probe(ctx, from, g, groupmsg.ProbeRequest{Probe: p, Members: version})
		if err != nil {
			silence = errors.Join(silence, fmt.Errorf("%s: %w", from, err))
			continue
		}
		found = append(found, finding)
		if len(finding.Data) > 0 {
			break
		}
	}
	return found, silence
}

func (s *Source) probe(ctx context.Context, from string, g entry.GroupID, r groupmsg.ProbeRequest) (chunks.Finding, error) {
	if s.Context.Err() != nil || !s.Peers.Trusted(from) {
		return chunks.Finding{}, gateway.ErrLaneBroken
	}
	a, err := s.Asker.Ask(ctx, gateway.Question{To: from, Request: s.Asker.NewRequest(g, r), Patience: runTimeout})
	if err != nil {
		return chunks.Finding{}, err
	}
	if r.Stripe > 0 {
		return chunks.Finding{Remains: a.Bytes}, nil
	}
	if gap, isGap := a.Last.Gap(r.At); isGap {
		return chunks.Finding{Gap: gap}, nil
	}
	data, err := streamfiles.Verified(a.Bytes)
	if err == nil && chunks.Chunk(data).First() != r.At.Offset {
		return chunks.Finding{}, groupmsg.ErrMalformed
	}
	return chunks.Finding{Data: data}, err
}

// sendFinding answers another broker's probe. That broker must know all replicas that this one knows, because
// it may accept a gap once those that it knows have answered.
func (s *Source) sendFinding(to string, m groupmsg.Message, r groupmsg.ProbeRequest) error {
	group := s.Groups.Get(m.Group)
	if group == nil || group.Streams() == nil {
		return errIncompleteReplica
	}
	if _, version := s.Peers.OtherReplicas(m.Group); version > r.Members {
		return errStaleMembers
	}
	if !s.beginServing() {
		return gateway.ErrLaneBroken
	}
	defer s.endServing()
	found, err := group.Streams().Probe(r.Probe)
	if err != nil {
		return err
	}
	if r.Stripe > 0 {
		return s.sendPieces(to, m, chunks.Run{Data: found.Remains})
	}
	if len(found.Data) == 0 {
		return s.sendPiece(to, m, groupmsg.GapPiece(found.Gap))
	}
	return s.sendPieces(to, m, chunks.Run{Place: r.At.Place, Data: found.Data})
}

// gapError is a reader's error at messages that no running replica has.
type gapError struct {
	Next uint64 // the offset after these messages
}

func (e *gapError) Error() string {
	return fmt.Sprintf("the stream has a gap before offset %d", e.Next)
}

// NextOffset returns the offset at which a reader can continue.
func (e *gapError) NextOffset() uint64 { return e.Next }
