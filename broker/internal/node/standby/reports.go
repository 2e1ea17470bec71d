package standby

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

const (
	// reportInterval is how often a standby tells all other brokers of its state.
	reportInterval = 250 * time.Millisecond
	// briefDrought is how long cuts may fail, as during an election, before the standby reports the cause.
	briefDrought = 5 * time.Second
)

// sendReports sends this standby's state to all reachable brokers of both sites, until ctx ends. It waits for no
// answer, because the next report replaces a lost one.
func (s *Site) sendReports(ctx context.Context) {
	for base.Sleep(ctx, reportInterval) == nil {
		own := s.ownReport()
		report, _ := json.Marshal(question{Report: &own}) // It always encodes.
		for _, name := range s.Layout.BothSites() {
			if s.cluster.Trusted(name) {
				s.cluster.TellSite(name, report)
			}
		}
	}
}

// ownReport returns this standby's state. The standby is catching up until its first cut, during the transfer of a
// checkpoint, and while such a transfer has left a group beyond the cut (Record.Saved).
func (s *Site) ownReport() apitypes.Standby {
	r := s.record.Load()
	own := apitypes.Standby{
		CatchingUp:    r.Cut == nil || len(r.Saved) > 0 || s.transfers.Load() > 0,
		ReachesActive: !s.cluster.LacksMajority(entry.Topology), Alarm: s.cluster.OwnAlarm(), Obstacle: s.obstacle(),
	}
	if r.Cut != nil {
		own.CompleteUpTo = r.Cut.At
	}
	return own
}

// obstacle says why the active site names no cut. It is "" while cuts come, or have failed only briefly.
func (s *Site) obstacle() string {
	for g := range entry.GroupID(s.Layout.Groups() + 1) {
		if s.cluster.LacksMajority(g) {
			return fmt.Sprintf("group %d has no majority", g)
		}
	}
	if d := s.drought.Load(); d.cause != nil && time.Since(d.since) > briefDrought {
		return "a group gives no answer (" + d.cause.Error() + ")"
	}
	return ""
}

// Describe returns what this broker knows of the standby site.
func (s *Site) Describe() apitypes.Sites {
	members := s.Layout.Members()
	v := apitypes.Sites{StandbyRate: members.StandbyRate, LinksStopped: members.LinksStopped}
	for t := members.Takeover; t != nil; t = t.Earlier {
		v.Takeovers = append(v.Takeovers, *DescribeTakeover(t))
	}
	for i := range members.Brokers {
		b := &members.Brokers[i]
		if b.State == memberlist.Standby {
			v.Standbys = append(v.Standbys, s.describe(b.Name))
		}
		if b.Switches && b.State != memberlist.Removed {
			v.Switching = append(v.Switching, b.Name)
		}
	}
	return v
}

// describe returns the named standby's latest report, and adds whether the standby is reachable and how far it
// lags.
func (s *Site) describe(name string) (v apitypes.Standby) {
	isSelf := name == s.Layout.Self()
	if isSelf {
		v = s.ownReport()
	} else if last := s.reports.Get(name); last != nil {
		v = *last
	}
	v.Name, v.Running = name, isSelf || s.cluster.Trusted(name)
	// The cluster's format level can't rise while a standby is unreachable or runs an older release. HoldsBackLevel
	// warns of that if both the cluster and the standby are below this release's level, topology.FormatLevel. An
	// unreachable standby counts as level 0. Only a broker of the active site gives the warning.
	isActive := !s.Layout.StandsBy()
	v.HoldsBackLevel = isActive && max(s.metadata.FormatLevel(), s.cluster.LevelOf(name)) < topology.FormatLevel
	if !v.CompleteUpTo.IsZero() {
		lag := max(s.Clock.Date().Sub(v.CompleteUpTo), 0).Round(time.Millisecond).Seconds()
		v.Lag = &lag
	}
	return v
}

// DescribeTakeover returns a takeover as the API shows it.
func DescribeTakeover(t *entry.Takeover) *apitypes.Takeover {
	v := &apitypes.Takeover{Broker: t.Broker, At: t.At, CompleteUpTo: t.Cut.At, From: t.From, Indexes: make(map[uint32]uint64)}
	for g, position := range t.Cut.Positions {
		v.Indexes[uint32(g)] = position.Index
	}
	for id, g := range t.Groups {
		v.Groups = append(v.Groups, apitypes.TakenGroup{ID: uint32(id), CompleteUpTo: g.CompleteUpTo, Term: g.End.Term, Index: g.End.Index})
	}
	return v
}
