package cluster

import (
	"errors"
	"fmt"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peermsg"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// ErrDataLost stops a broker that learns that it has lost its data. The program restarts a broker that ends with
// this error.
var ErrDataLost = errors.New("broker: this broker has lost its data, and restarts as a new member")

// Replacements owns the messages that detect and replace a broker that has lost its data, which may be
// this broker. The package comment lists the steps.
//
// A broker announces its incarnation, which identifies its data directory. Another broker that remembers a different
// incarnation under that name calls the broker "wiped", and tells it so. The wiped broker has forgotten its votes and
// acks, so it restarts under a new raft id, as a "replacement". Replace then lets that replacement in.
type Replacements struct {
	base.Runtime
	layout   *placement.Layout
	peers    *peers.Table
	lanes    *lanes.Lanes
	statuses *peers.Statuses
	founding *Founding
	data     datadir.Directory
	log      Log
	broker   interface{ Fail(error) }
}

// notifyWiped tells brokers that they have lost their data.
func (r *Replacements) notifyWiped() {
	for name, incarnation := range r.peers.ToNotify() {
		r.lanes.Tell(name, peermsg.Wiped{
			Incarnation: incarnation, Replicas: r.layout.Replicas(), Groups: r.layout.Groups(), Members: datadir.EncodeMembers(r.layout.Members()),
		})
	}
}

// receiveWiped handles peermsg.Wiped, which says that the sender remembers this broker with a different data directory.
// This broker then restarts as a replacement, unless its log has entries: only an operator may discard those.
func (r *Replacements) receiveWiped(from string, m peermsg.Wiped) {
	members, err := datadir.DecodeMembers(m.Members)
	// An empty directory has a founder's first raft id too, until it becomes a replacement.
	if err == nil && r.layout.IsAbandonedBy(members) && hasEntries(r.log, entry.Topology) {
		r.broker.Fail(placement.ErrAbandoned)
		return
	}
	if r.isOutdated(m) {
		return
	}
	if err == nil && r.refuseOtherCluster(from, members) {
		return
	}
	switch {
	case r.hasData():
		r.Logger.Error("this broker is kept out because another broker knows it with different data: start it with its original data directory, or an empty one",
			"reported by", from, "data", r.data.Path)
	case err != nil:
		r.broker.Fail(err)
	default:
		r.restartAsReplacement(from, m, members)
	}
}

// hasData reports whether the log has entries that another broker has sent, or that a client may have caused. A group
// that this broker founds alone writes at once, but gets no queue before the topology has entries.
func (r *Replacements) hasData() bool {
	for id := range entry.GroupID(r.layout.Groups() + 1) {
		if hasEntries(r.log, id) && !r.layout.FoundsAlone(id) {
			return true
		}
	}
	return false
}

// isOutdated reports whether a peermsg.Wiped doesn't concern this broker as it is now.
func (r *Replacements) isOutdated(m peermsg.Wiped) bool {
	if r.layout.HasReplacementID() || m.Incarnation != r.layout.Incarnation() {
		return true
	}
	// If this broker has joined with its current data, the sender has not yet learned that the earlier broker of this
	// name was removed.
	return r.layout.JoinedIncarnation(r.layout.Self()) == m.Incarnation
}

// restartAsReplacement stores the sender's member list or, before format level 1, its numbers of replicas and groups.
// It then stops the broker.
func (r *Replacements) restartAsReplacement(from string, m peermsg.Wiped, members *memberlist.Members) {
	err := r.founding.rewrite(func() error { return datadir.BecomeReplacement(r.data, r.layout, members, m.Replicas, m.Groups) })
	if errors.Is(err, ErrDataLost) { // The rewrite has succeeded, and this error restarts the broker.
		r.Logger.Warn("this broker has lost its data", "reported by", from)
	}
	r.broker.Fail(err)
}

// AwaitsReplace reports whether this broker is a replacement that has received nothing yet.
func (r *Replacements) AwaitsReplace() bool {
	return r.layout.HasReplacementID() && !hasEntries(r.log, entry.Topology)
}

// WarnIfNotMember logs a warning if this broker is a replacement that is not admitted yet.
// Called before the groups' loops run.
func (r *Replacements) WarnIfNotMember() {
	if r.AwaitsReplace() && !r.layout.Members().Named(r.layout.Self()).IsAbandoned() {
		r.Logger.Warn("this broker has lost its data, and waits until it is let in as a new member",
			"command", "mirrormq replace "+r.layout.Self()+" --api URL of another broker",
			"if a group has lost its majority", "mirrormq recover")
	}
}

// Replace tells all living brokers to accept a replacement for the named broker.
func (r *Replacements) Replace(name string, replacement uint64) {
	r.Logger.Warn("replacing a broker that has lost its data", "broker", name, "replacement id", replacement)
	for _, other := range r.peers.Living() {
		if other == r.layout.Self() {
			r.peers.ApproveReplacement(name, replacement)
		} else {
			r.lanes.Tell(other, peermsg.Replace{Broker: name, Incarnation: replacement})
		}
	}
}

// refuseOtherCluster compares the member list in a peermsg.Wiped with this broker's, and reports whether the sender
// belongs to another cluster. If so, this broker treats the sender like a broker that has lost its data. As a
// result, notifyWiped sends it a peermsg.Wiped with this broker's member list, from which the sender detects the
// two clusters too. A broker with an empty topology has no cluster yet, and refuses no sender.
//
// A cluster gets its id with its first member list. Until then, its id counts as 0.
func (r *Replacements) refuseOtherCluster(name string, members *memberlist.Members) bool {
	own, other := r.layout.Members().Cluster, uint64(0)
	if members != nil {
		other = members.Cluster
	}
	if own == other || !hasEntries(r.log, entry.Topology) {
		return false
	}
	if r.peers.MarkForeign(name) {
		r.Logger.Error(peers.OtherClusterText,
			"broker", name, "its cluster", fmt.Sprintf("%016x", other), "this cluster", fmt.Sprintf("%016x", own))
		r.statuses.ApplyAlarms() // The sender's alarm no longer blocks publishers.
	}
	return true
}
