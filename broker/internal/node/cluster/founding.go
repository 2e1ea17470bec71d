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
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A listed broker with an empty log is "founding": it can't know whether its cluster is new, or whether
// it has lost its data. It ignores raft and the electors until the others have accepted it.
//
// A broker accepts only the first data directory that it meets under each name, and sends
// peermsg.Applied only to brokers that it has accepted. So that message is the proof, also from older releases.
// If every founder waits for all others, then each log belongs to a broker that has stored all
// incarnations. While that broker keeps its disk, no set of empty brokers gets its acceptance.

// Founding owns the wait of an empty broker for its acceptance, and any change of its data directory's role.
type Founding struct {
	layout *placement.Layout
	peers  *peers.Table
	lanes  *lanes.Lanes
	data   datadir.Directory
	log    Log
	logger *slog.Logger

	active  atomic.Bool
	changed chan struct{} // holds a token after an acceptance in either direction

	// rewriting is held while the data directory changes its role. That happens once in a broker's run.
	rewriting   longlock.Mutex
	isRewritten bool
}

// Begin makes a listed broker with an empty log wait for End. REQUIRES: Cluster.Start has not
// been called.
func (f *Founding) Begin() {
	own := f.layout
	hasJoined := own.HasReplacementID() || own.JoinedIncarnation(own.Self()) == own.Incarnation()
	f.changed = make(chan struct{}, 1)
	f.active.Store(len(own.Names()) > 1 && !hasJoined && !hasEntries(f.log, entry.Topology))
}

// IsActive reports whether this broker still waits for End.
func (f *Founding) IsActive() bool { return f.active.Load() }

// AcceptanceChanged returns a channel that receives after an acceptance in either direction.
func (f *Founding) AcceptanceChanged() <-chan struct{} { return f.changed }

// End lets this broker vote, once the others' incarnations are on its disk.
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

// acceptedBy records a peermsg.Applied with the given index.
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
// this cluster, as far as this broker knows.
func (f *Founding) Expects(name string, founders []string, identity uint64) bool {
	members := f.layout.Members()
	b := members.Named(name)
	if b == nil || int(b.Number) > len(founders) || !slices.Equal(members.Founders, founders) {
		return false
	}
	known := f.peers.KnownIncarnations()[name]
	if name == f.layout.Self() {
		known = f.layout.Incarnation()
	}
	return known == 0 || known == placement.IncarnationOf(identity)
}

// JoinInstead makes this founding broker a member of an existing cluster. It returns ErrDataLost if it
// succeeds, because the broker must restart.
func (f *Founding) JoinInstead(members *topology.Members) error {
	return f.rewrite(func() error { return datadir.JoinAs(f.data, f.layout.Self(), members, f.layout.Identity()) })
}

// CheckUnused returns an error if this founding broker can't join another cluster. A group with one replica
// needs no other broker's vote, so its log begins at once.
func (f *Founding) CheckUnused() error {
	if hasAnyEntries(f.log, f.layout) {
		return errors.New("a listed broker has a cluster already: to join it, start with an empty data directory, and without --copies")
	}
	return nil
}

// rewrite changes the data directory's role, unless that has happened already. It returns ErrDataLost
// if the role has changed.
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

// AwaitsFirstEntry reports whether this member's topology is still empty. The others may still be
// founding, although this broker reaches them.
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

// CheckFirstMembers compares the topology's first member list with the groups that this broker has opened by its
// flags. A founder that starts late may have groups that the cluster was founded without. The cluster would give
// those other voters, so the broker stores the list, and returns ErrDataLost to start again.
func (f *Founding) CheckFirstMembers(m *topology.Members) error {
	own := f.layout.Members()
	sameVoters := func(a, b topology.Placement) bool { return slices.Equal(a.Founders, b.Founders) }
	if own.Version > 0 || f.lanes.Alone() || slices.EqualFunc(own.Groups, m.Groups[:min(len(own.Groups), len(m.Groups))], sameVoters) {
		return nil
	}
	return f.rewrite(func() error {
		f.logger.Warn("the cluster was founded with fewer groups than this broker's --groups", "given", f.layout.Groups())
		return datadir.WriteMembers(f.data, m)
	})
}
