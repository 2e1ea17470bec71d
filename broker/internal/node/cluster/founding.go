package cluster

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/peers"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A broker that is listed in --cluster and has an empty log is "founding". It can't know whether its cluster is
// new, or whether it has lost its data. If two of three brokers lost their disks and voted at once, they would
// found a second, empty cluster. These steps prevent that:
//
//  1. A founding broker ignores raft and election messages.
//  2. Each broker stores the first data directory that it meets under each name, and accepts no other.
//  3. A broker sends its progress report, peermsg.Applied, only to brokers that it has accepted. So that message
//     proves the acceptance. Older releases do the same.
//  4. The founding broker votes once the others have sent it that message.
//
// A founder is one of the listed brokers. If every founder waits for all others, then any broker that has log
// entries has met, and stored, the original data directories of all founders. So a single broker that keeps its
// disk can refuse any number of brokers that come back empty.

// Founding owns an empty broker's wait for its acceptance. It also rewrites the data directory if the broker
// turns out to belong to a cluster that exists.
type Founding struct {
	layout *placement.Layout
	peers  *peers.Table
	lanes  *lanes.Lanes
	data   datadir.Directory
	log    Log
	logger *slog.Logger

	active  atomic.Bool   // see IsActive
	changed chan struct{} // holds a token after this broker has accepted another, or was accepted

	// rewriting is held during the method rewrite, and guards isRewritten.
	rewriting   longlock.Mutex
	isRewritten bool
}

// Begin decides whether this broker is founding. It is founding if other brokers are listed, its topology's log is
// empty, and it has neither joined a cluster nor become a replacement. It then doesn't vote until End is called.
// REQUIRES: Cluster.Start has not been called.
func (f *Founding) Begin() {
	own := f.layout
	// JoinedIncarnation is the data directory with which a broker has joined, according to the member list.
	hasJoined := own.HasReplacementID() || own.JoinedIncarnation(own.Self()) == own.Incarnation()
	f.changed = make(chan struct{}, 1)
	f.active.Store(len(own.Names()) > 1 && !hasJoined && !hasEntries(f.log, entry.Topology))
}

// IsActive reports whether this broker is still founding.
func (f *Founding) IsActive() bool { return f.active.Load() }

// AcceptanceChanged returns a channel that receives after this broker has accepted another broker, or was accepted
// by one.
func (f *Founding) AcceptanceChanged() <-chan struct{} { return f.changed }

// End stores the other brokers' incarnations on disk, and then lets this broker vote. It returns ErrDataLost if the
// data directory was rewritten meanwhile, because the broker must then restart.
func (f *Founding) End() error {
	f.rewriting.Lock()
	defer f.rewriting.Unlock()
	if f.isRewritten {
		return ErrDataLost
	}
	if err := f.peers.Store(); err != nil {
		return err
	}
	f.active.Store(false)
	return nil
}

// acceptedBy records that the named broker has accepted this one. The second argument is that broker's
// applied index in the topology's log.
func (f *Founding) acceptedBy(name string, applied uint64) {
	if !f.IsActive() {
		return
	}
	f.peers.AcceptedBy(name, applied)
	f.wake()
}

func (f *Founding) wake() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// Expects reports whether a broker with the given list of founders and data directory is a founder of
// this cluster, as far as this broker knows. The argument identity is the id of that data directory.
func (f *Founding) Expects(name string, founders []string, identity uint64) bool {
	members := f.layout.Members()
	b := members.Named(name)
	// The founders have the lowest broker numbers, so a higher number means that the broker joined later.
	if b == nil || int(b.Number) > len(founders) || !slices.Equal(members.Founders, founders) {
		return false
	}
	known := f.peers.KnownIncarnations()[name]
	if name == f.layout.Self() {
		known = f.layout.Incarnation()
	}
	return known == 0 || known == placement.IncarnationOf(identity) // 0: no data directory is known for this name yet.
}

// JoinInstead makes this founding broker a member of an existing cluster. It returns ErrDataLost if it
// succeeds, because the broker must restart.
func (f *Founding) JoinInstead(members *memberlist.Members) error {
	return f.rewrite(func() error { return datadir.JoinAs(f.data, f.layout.Self(), members, f.layout.Identity()) })
}

// CheckUnused returns an error if this founding broker has log entries, and so can't join another cluster. That
// happens if a group has only one replica: such a group needs no other vote, and writes at once.
func (f *Founding) CheckUnused() error {
	if hasAnyEntries(f.log, f.layout) {
		return errors.New("a listed broker has a cluster already: to join it, start with an empty data directory, and without --copies")
	}
	return nil
}

// rewrite runs a callback that ties the data directory to an existing cluster. After one callback has succeeded,
// rewrite runs no further ones. Success is reported as ErrDataLost, because that error makes the broker restart
// with the new files.
func (f *Founding) rewrite(write func() error) error {
	f.rewriting.Lock()
	defer f.rewriting.Unlock()
	if !f.isRewritten {
		if err := write(); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
		f.isRewritten = true
	}
	return ErrDataLost
}

// AwaitsFirstEntry reports whether this broker is in a cluster, and its topology's log is still empty. In that
// state, even the brokers that it reaches may still be founding, and so may not vote yet.
func (f *Founding) AwaitsFirstEntry() bool {
	return !f.lanes.Alone() && !hasEntries(f.log, entry.Topology)
}

func hasEntries(log Log, g entry.GroupID) bool {
	_, last, _ := log.Bounds(g)
	return last.Index > 0
}

func hasAnyEntries(log Log, layout *placement.Layout) bool {
	for id := range layout.Groups() + 1 {
		if hasEntries(log, entry.GroupID(id)) {
			return true
		}
	}
	return false
}

// CheckFirstMembers checks this broker's groups against the topology's first member list.
//
// A founder that starts late opens as many groups as its flags say. The cluster may have been founded with
// fewer. If the cluster added those groups later, it would choose other voters than this broker has assumed. So
// the broker stores the cluster's list, and returns ErrDataLost to restart with it.
func (f *Founding) CheckFirstMembers(m *memberlist.Members) error {
	own := f.layout.Members()
	// A group's Founders are the voters with which its log begins.
	sameVoters := func(a, b memberlist.Placement) bool { return slices.Equal(a.Founders, b.Founders) }
	if own.Version > 0 || f.lanes.Alone() {
		return nil // The groups come from a member list already, or there is no other founder.
	}
	// The cluster may have more groups than this broker has opened, but not fewer.
	if slices.EqualFunc(own.Groups, m.Groups[:min(len(own.Groups), len(m.Groups))], sameVoters) {
		return nil
	}
	return f.rewrite(func() error {
		f.logger.Warn("the cluster was founded with fewer groups than this broker's --groups", "given", f.layout.Groups())
		return datadir.WriteMembers(f.data, m)
	})
}
