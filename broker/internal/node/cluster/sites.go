package cluster

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Sites owns the traffic between the active site and its standby: the flow control, and the questions of package standby.
type Sites struct {
	base.Runtime
	layout   *placement.Layout
	peers    *peers.Table
	lanes    *lanes.Lanes
	statuses *peers.Statuses
	asker    *gateway.Asker
	answer   func(from string, question []byte) []byte // Config.AnswerSite
	standby  Standby                                   // may be nil

	progress base.Signal // see NextProgress
}

// line tells the backbone whether a peer is a standby, and how many bytes per second a standby may be sent. It
// implements backbone.Config.Line.
func (s *Sites) line(peer string) backbone.Line {
	return backbone.Line{IsDistant: s.layout.IsStandby(peer), Rate: s.layout.Members().StandbyRate}
}

// HasRoom reports whether a leader may send more entries now to the standby with the given raft id. It implements
// replicate.Config.HasRoom. Entries may fill only half of the replication lane's flow control window, so that the
// heartbeats of all groups still get through.
func (s *Sites) HasRoom(id uint64) bool {
	return s.lanes.Backbone().Writable(backbone.Replication, s.peers.BrokerOf(id), lanes.Window/2)
}

// isFullStandby reports whether this broker is a standby with a disk alarm. A standby's alarm blocks no publisher,
// so entries would keep arriving until the disk is full. The standby drops the entries instead, because it needs
// free space to be promoted. It takes them again once that will free its disk.
func (s *Sites) isFullStandby() bool {
	if s.standby != nil && s.standby.IsRelieving() {
		return false
	}
	return s.layout.StandsBy() && s.statuses.OwnAlarm().Has(apitypes.DiskAlarm)
}

// NextProgress returns a channel that is closed when a replica of this standby has stored or applied more.
func (s *Sites) NextProgress() <-chan struct{} { return s.progress.Next() }

// AskSite passes a question to Config.AnswerSite of a broker, which may be this one.
func (s *Sites) AskSite(ctx context.Context, to string, question []byte) ([]byte, error) {
	if to == s.layout.Self() {
		return s.answer(to, question), nil
	}
	return s.asker.AskWith(ctx, to, func(call uint64) bool {
		return s.lanes.Tell(to, peermsg.SiteQuestion{Call: call, Payload: question})
	})
}

// TellSite sends a question to another broker, and ignores the answer. The question may get lost.
func (s *Sites) TellSite(to string, question []byte) {
	s.lanes.Tell(to, peermsg.SiteQuestion{Payload: question})
}

func (s *Sites) answerSite(from string, m peermsg.SiteQuestion) {
	if s.answer == nil || !s.peers.Trusted(from) {
		return
	}
	question := slices.Clone(m.Payload)
	s.Spawn(func() { s.lanes.Tell(from, peermsg.Answer{Call: m.Call, Payload: s.answer(from, question)}) })
}
