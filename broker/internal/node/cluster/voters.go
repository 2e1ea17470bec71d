package cluster

import (
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/leaders"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Voters owns the questions to the topology's voters, and this broker's answers as a voter. Package freshness uses
// the answers to check that the asking broker's topology is current: each voter names its last landmark, and the
// asking broker must have applied that entry.
type Voters struct {
	layout    *placement.Layout
	peers     *peers.Table
	lanes     *lanes.Lanes
	elections *leaders.Elections
	broker    interface{ OnVouched(peermsg.Vouch) }
}

// AskToVouch sends a question to a voter of the topology, which may be this broker: see package freshness.
// The question or its answer may get lost.
func (v *Voters) AskToVouch(voter uint64, question peermsg.Vouch) {
	if voter == v.layout.ID() {
		v.vouchFor(v.layout.Self(), question)
	} else {
		v.lanes.Tell(v.layout.Name(voter), question)
	}
}

// ReachesVoter reports whether a raft id belongs to this broker, or to one that is reachable and trusted.
func (v *Voters) ReachesVoter(id uint64) bool {
	return id == v.layout.ID() || v.peers.Trusted(v.layout.Name(id))
}

// vouchFor answers a question. The answer is the same message, with this voter's raft id and last landmark filled
// in. vouchFor neither waits for the topology's loop nor wakes that loop.
func (v *Voters) vouchFor(asker string, answer peermsg.Vouch) {
	_, replica := v.elections.Replica(entry.Topology)
	if replica == nil {
		return
	}
	answer.Voter, answer.Landmark = v.layout.ID(), replica.Node().LastLandmark()
	if asker == v.layout.Self() {
		v.broker.OnVouched(answer)
	} else {
		v.lanes.Tell(asker, peermsg.Vouched(answer))
	}
}
