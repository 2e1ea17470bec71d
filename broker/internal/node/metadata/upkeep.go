package metadata

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// alignInterval is how often the topology's leader checks whether the recorded member list is up to
// date.
const alignInterval = time.Second

// upkeep owns the changes that the topology's leader proposes by itself: the next member list, and the next format
// level. The topology's loop calls its methods on every broker; loop.Term is 0 unless this broker leads.
type upkeep struct {
	loop      *raftgroup.Loop
	isAlone   func() bool // reports whether this broker is standalone
	peers     *peers.Table
	announced func() placement.Announced
	layout    *placement.Layout
	gateways  *base.Table[entry.GroupID, *gateway.Client]
	logger    *slog.Logger
	// aligned is the time at which alignMembers last checked the member list.
	aligned time.Time
	// proposing is true while a submission made by propose is in flight.
	proposing atomic.Bool
}

// alignSoon lets the next call of alignMembers check the list, without waiting for alignInterval.
func (u *upkeep) alignSoon() { u.aligned = time.Time{} }

// alignMembers proposes the next update of the member list, or the next rebalancing step, if this
// broker leads the topology.
func (u *upkeep) alignMembers(s *topology.State, node *replicate.Node) {
	if u.loop.Term() == 0 || u.proposing.Load() {
		return
	}
	now := u.loop.Now()
	if now.Sub(u.aligned) < alignInterval {
		return
	}
	u.aligned = now
	var raft replicate.Members
	if node != nil {
		raft = node.Members()
	}
	var told placement.Announced
	if !u.isAlone() {
		told = u.announced()
	}
	known := s.Members()
	// Align updates the list to match raft's configuration and the brokers' announcements. It returns nil if the
	// list matches both already.
	next := u.layout.Align(known, raft, told)
	if next != nil {
		// Record whether the operator or the cluster chooses the number of groups.
		next.GroupsBy = u.layout.GroupsChooser(known, next)
	}
	// Rebalance only if the list is up to date, and every removed broker has left the topology's raft group.
	if next == nil && !u.isAlone() && !placement.HasRemovedMember(known, raft) {
		next = placement.Rebalance(known, u.peers.Reaches, u.peers.Lost)
	}
	if next != nil {
		u.propose(topology.AppendPutMembers(appendKeptName(raftgroup.TakeOps(), s, next), next), func() {
			u.logger.Debug("the members have changed in the topology", "version", next.Version)
		})
	}
}

// raiseFormatLevel proposes the highest format level that all brokers can read, unless an operator holds the level. It
// does nothing unless this broker leads the topology. A leader has applied all earlier entries, and so knows of a hold.
func (u *upkeep) raiseFormatLevel(s *topology.State) {
	// This release writes the levels from topology.LowestLevel up to topology.FormatLevel.
	if u.loop.Term() == 0 || s.FormatLevel() >= topology.FormatLevel || u.proposing.Load() {
		return
	}
	level := topology.NextFormatLevel(s, u.peers.FormatLevel())
	if level <= s.FormatLevel() || level < topology.LowestLevel {
		return
	}
	u.propose(topology.AppendRaiseFormatLevel(raftgroup.TakeOps(), level), func() {
		u.logger.Debug("all brokers read newer formats, which are written from now on", "level", level)
	})
}

// propose submits ops on behalf of the topology's leader, and runs the callback once they are applied.
// Only one such submission is in flight at a time.
func (u *upkeep) propose(ops []byte, done func()) {
	u.proposing.Store(true)
	// Submit through the gateway, whose session numbers its own submissions. A submission made directly to the loop
	// has no session. The topology would drop it as a duplicate if an earlier leader had used the same sequence
	// number.
	u.gateways.Get(entry.Topology).Submit(&gateway.Submission{
		Ops: ops,
		Done: func(o raftgroup.Outcome) {
			u.proposing.Store(false)
			if o.Err == nil {
				done()
			}
		},
	})
}
