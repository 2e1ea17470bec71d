package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/backbone"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A listed broker with an empty log is "founding": it can't know whether its cluster is new, or whether
// it has lost its data. It ignores raft and the electors until the others have accepted it.
//
// A broker accepts only the first data directory that it meets under each name (peersFile), and sends
// MsgApplied only to brokers that it has accepted. So that message is the proof, also from older releases.
// If every founder waits for all others, then each log belongs to a broker that has stored all
// incarnations. While that broker keeps its disk, no set of empty brokers gets its acceptance.

// founding is the state of a broker that waits to be accepted.
type founding struct {
	active  atomic.Bool
	changed chan struct{} // holds a token after an acceptance in either direction

	// rewriting is held while the data directory changes its role. That happens once in a broker's run.
	rewriting   longlock.Mutex
	isRewritten bool
}

// Acceptance sorts the other listed brokers by what a founding broker knows of them.
type Acceptance struct {
	// Agreed brokers have accepted this one, and it has accepted them. Missing lists all others.
	Agreed, Missing []string
	// Away lists the missing brokers that are not connected.
	Away []string
	// IsDoubted is true if a connected broker has not accepted this one, or is a replacement. Only a cluster
	// that exists has replacements.
	IsDoubted bool
	// IsExpected is true if a broker with data has accepted this one. So the cluster exists already.
	IsExpected bool
}

// BeginFounding makes a listed broker with an empty log wait for EndFounding. REQUIRES: Start has not
// been called.
func (c *Cluster) BeginFounding() {
	own := c.Layout
	hasJoined := own.replaced || own.joinedIncarnation(own.self) == own.incarnation()
	c.founding.changed = make(chan struct{}, 1)
	c.founding.active.Store(len(own.Names()) > 1 && !hasJoined && !c.hasEntries(entry.Topology))
}

// IsFounding reports whether this broker still waits for EndFounding.
func (c *Cluster) IsFounding() bool { return c.founding.active.Load() }

// AcceptanceChanged returns a channel that receives after an acceptance in either direction.
func (c *Cluster) AcceptanceChanged() <-chan struct{} { return c.founding.changed }

// EndFounding lets this broker vote, once the others' incarnations are on its disk.
func (c *Cluster) EndFounding() error {
	c.founding.rewriting.Lock()
	defer c.founding.rewriting.Unlock()
	if c.founding.isRewritten {
		return ErrDataLost
	}
	if err := c.peers.store(); err != nil {
		return err
	}
	c.founding.active.Store(false)
	return nil
}

// acceptedBy records a MsgApplied with the given index.
func (c *Cluster) acceptedBy(name string, applied uint64) {
	if !c.IsFounding() {
		return
	}
	c.peers.mu.Lock()
	defer c.peers.mu.Unlock()
	if p := c.peers.mu.byName[name]; p != nil {
		// A peer that this broker has met with other data may have accepted it while both were empty.
		wasReplaced := p.state == peerWiped && c.peers.mu.incarnations[name] != 0
		p.accepts, p.hasData = true, applied > 0 && !wasReplaced
	}
	c.founding.wake()
}

func (f *founding) wake() {
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// Acceptance returns what this founding broker knows of the others.
func (c *Cluster) Acceptance() (a Acceptance) {
	for _, name := range c.Layout.Names() {
		if name == c.Layout.self {
			continue
		}
		p := c.peers.get(name)
		a.IsExpected = a.IsExpected || (p.accepts && p.hasData)
		a.IsDoubted = a.IsDoubted || (!p.accepts && p.state != peerAway) || IsReplacement(p.incarnation)
		if p.accepts && p.state == peerTrusted {
			a.Agreed = append(a.Agreed, name)
			continue
		}
		a.Missing = append(a.Missing, name)
		if p.state == peerAway {
			a.Away = append(a.Away, name)
		}
	}
	return a
}

// AskConnected puts a question to all brokers that have connected to this one, also to unknown ones.
func (c *Cluster) AskConnected(ctx context.Context, q backbone.Question) error {
	return c.backbone().AskConnected(ctx, q)
}

// Expects reports whether a broker with the given list of founders and data directory is a founder of
// this cluster, as far as this broker knows.
func (c *Cluster) Expects(name string, founders []string, identity uint64) bool {
	members, b := c.member(name)
	if b == nil || int(b.Number) > len(founders) || !slices.Equal(members.Founders, founders) {
		return false
	}
	known := c.peers.knownIncarnations()[name]
	if name == c.Layout.self {
		known = c.Layout.incarnation()
	}
	return known == 0 || known == identity&identityMask
}

// JoinInstead makes this founding broker a member of an existing cluster. It returns ErrDataLost if it
// succeeds, because the broker must restart.
func (c *Cluster) JoinInstead(members *topology.Members) error {
	return c.rewrite(func() error { return JoinAs(c.Data, c.Layout.self, members, c.Layout.identity) })
}

// CheckUnused returns an error if this founding broker can't join another cluster. A group with one replica
// needs no other broker's vote, so its log begins at once.
func (c *Cluster) CheckUnused() error {
	if c.hasAnyEntries() {
		return errors.New("a listed broker has a cluster already: to join it, start with an empty data directory, and without --copies")
	}
	return nil
}

// rewrite changes the data directory's role, unless that has happened already. It returns ErrDataLost
// if the role has changed.
func (c *Cluster) rewrite(write func() error) error {
	c.founding.rewriting.Lock()
	defer c.founding.rewriting.Unlock()
	if !c.founding.isRewritten {
		if err := write(); err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
		c.founding.isRewritten = true
	}
	return ErrDataLost
}

// AwaitsFirstEntry reports whether this member's topology is still empty. The others may still be
// founding, although this broker reaches them.
func (c *Cluster) AwaitsFirstEntry() bool { return !c.Alone() && !c.hasEntries(entry.Topology) }

func (c *Cluster) hasEntries(g entry.GroupID) bool {
	_, last, _ := c.Log.Bounds(g)
	return last.Index > 0
}

func (c *Cluster) hasAnyEntries() bool {
	for id := range c.Layout.Groups() + 1 {
		if c.hasEntries(entry.GroupID(id)) {
			return true
		}
	}
	return false
}
